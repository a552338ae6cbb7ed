//! The whole file: its division against the quota, its growth, and the effect of a reclaim.

use super::{SpacePage, Subject};
use crate::clock::Clock;
use crate::components::display::{Tone, stacked_bar, text_note, time};
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::{BoxedView, memo};
use crate::session::Session;
use crate::{format, kinds, routes};
use leptos::prelude::*;
use quorate_domain::Timestamp;
use quorate_domain::clusters::space::frees_enough;
use quorate_domain::keys::space::{DatabaseSpace, SpaceGrowth, SpaceSource};
use quorate_domain::operations::OperationKind;

/// The classes of the segments that the bars of the table share.
pub(super) const CURRENT: &str = "space-current";
pub(super) const HISTORY: &str = "space-history";

/// A report without its table.
#[derive(Clone, PartialEq)]
struct Totals {
    source: SpaceSource,
    database: DatabaseSpace,
    quota: Option<u64>,
    /// The time of the older result, and the change since then.
    growth: Option<(Timestamp, SpaceGrowth)>,
}

pub(super) fn panel(page: SpacePage) -> AnyView {
    let totals = memo(move || {
        page.with_report(|space, report| Totals {
            source: report.source.clone(),
            database: report.database.clone(),
            quota: space.quota_bytes.map(|quota| quota.0),
            growth: report.since.as_ref().map(|since| since.at).zip(report.growth),
        })
    });
    // Only the newest result can describe the present database.
    let live_bytes = move || {
        let is_newest = page.location.with(|location| location.snapshot.is_none());
        page.live_bytes.map(|bytes| bytes.get()).filter(|&bytes| is_newest && bytes > 0)
    };
    let clock = Clock::get();
    let growth = memo(move || Some(totals.get()?.growth_text(clock.now())));
    let outdated = memo(move || totals.get()?.outdated_text(live_bytes()?));
    let offers_reclaim =
        memo(move || totals.get().zip(live_bytes()).is_some_and(|(totals, bytes)| totals.is_worth_reclaiming(bytes)));
    let reclaim = reclaim_path(page);
    let reclaim_button = move || {
        let path = reclaim.clone().filter(|_| offers_reclaim.get())?;
        Some(link_button(ButtonVariant::Primary, path, "Reclaim space"))
    };
    view! {
        <section class="panel space-file" aria-label="Database file">
            {move || totals.get().map(|totals| totals.figures(page.is_cluster))}
            {move || outdated.get().map(|text| text_note(Tone::Info, text))}
            <p>{move || growth.get()}</p>
            <div class="space-line">
                <p>{move || totals.get().map(|totals| totals.reclaim_text())}</p>
                {move || reclaim_button()}
            </div>
        </section>
    }
    .boxed()
}

fn reclaim_path(page: SpacePage) -> Option<String> {
    let Subject::Cluster(id) = page.subject.get_value() else { return None };
    let kind = OperationKind::ReclaimSpace;
    Session::get().can_in(Some(&id), kind.permission()).then(|| kinds::path(&id, kind, None))
}

/// `+610 MiB`, `-2 KiB` or `0 B`.
pub(super) fn signed_bytes(change: i64) -> String {
    let sign = match change {
        0 => "",
        1.. => "+",
        _ => "-",
    };
    format!("{sign}{}", format::bytes(change.unsigned_abs()))
}

impl Totals {
    fn figures(&self, is_cluster: bool) -> AnyView {
        let (database, size) = (&self.database, self.database.file_bytes.0);
        let parts = [
            ("Current data", CURRENT, database.usage.current_bytes.0),
            ("History", HISTORY, database.usage.history_bytes.0),
            ("Overhead", "space-overhead", database.overhead_bytes.0),
            ("Free", "space-free", database.free_bytes.0),
        ];
        let bar = stacked_bar(&parts.map(|(_, class, bytes)| (class, bytes)), size.max(self.quota.unwrap_or(0)));
        let entry = |(label, class, bytes): (&str, &'static str, u64)| {
            let text = format!("{label} {}", format::bytes(bytes));
            view! { <li><span class=class></span>{text}</li> }.boxed()
        };
        let legend: Vec<AnyView> = parts.into_iter().map(entry).collect();
        let title = match self.quota {
            Some(quota) => format!("{} of the {} quota", format::bytes(size), format::bytes(quota)),
            None => format::bytes(size),
        };
        // The heading of a snapshot's page already has its source.
        let source = is_cluster.then(|| self.source_line());
        view! {
            <div class="space-line"><h2>{title}</h2>{source}</div>
            {bar}
            <ul class="space-legend">{legend}</ul>
        }
        .boxed()
    }

    fn source_line(&self) -> AnyView {
        let origin = match self.source.snapshot.as_ref().map(routes::snapshot) {
            Some(href) => view! { <a href=href>"Snapshot"</a> }.boxed(),
            None => "Analysis of the cluster".into_any(),
        };
        let revision = format!(" · rev {}", format::count(self.database.revision.0));
        view! { <p class="muted">{origin}" · "{time::ago(self.source.at)}{revision}</p> }.boxed()
    }

    fn growth_text(&self, now: Timestamp) -> String {
        let Some((since, growth)) = self.growth else {
            return "Growth is unknown, because there is no older snapshot of the same data.".to_owned();
        };
        let mut text = format!(
            "Growth in {}: current data {}, history {}, file {}.",
            format::age(self.source.at.since(since).max(1000)),
            signed_bytes(growth.current_bytes),
            signed_bytes(growth.history_bytes),
            signed_bytes(growth.file_bytes),
        );
        let age = now.since(self.source.at) / 1000;
        if let Some(left @ 1..) = growth.seconds_until_full.map(|seconds| seconds.0.saturating_sub(age)) {
            let left = format::age(left.saturating_mul(1000));
            text.push_str(&format!(" At this rate, the database is full in about {left}."));
        }
        text
    }

    fn reclaim_text(&self) -> String {
        let left = self.database.reclaimed_bytes.0;
        let advice = match self.quota {
            Some(quota) if !frees_enough(self.database.file_bytes.0, left, quota, true) => {
                " That is not safely below the quota. Delete data or raise the quota."
            }
            _ => "",
        };
        format!("A reclaim would leave about {}.{advice}", format::bytes(left))
    }

    /// Whether a reclaim frees a significant amount, and the file has not shrunk since the result.
    fn is_worth_reclaiming(&self, live_bytes: u64) -> bool {
        let (size, significant) = (self.database.file_bytes.0, self.significant_bytes(live_bytes));
        size.saturating_sub(self.database.reclaimed_bytes.0) >= significant && size < live_bytes + significant
    }

    fn outdated_text(&self, live_bytes: u64) -> Option<String> {
        (live_bytes.abs_diff(self.database.file_bytes.0) >= self.significant_bytes(live_bytes))
            .then(|| format!("This result is out of date. The database is now {}.", format::bytes(live_bytes)))
    }

    /// A tenth of the file, and at least a hundredth of the quota.
    fn significant_bytes(&self, file_bytes: u64) -> u64 {
        (file_bytes / 10).max(self.quota.map_or(1 << 20, |quota| quota / 100))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    const MIB: u64 = 1 << 20;
    const DAY: i64 = 86_400_000;

    fn totals(file: u64, reclaimed: u64) -> Totals {
        let (file_bytes, reclaimed_bytes) = (JsonU64(file * MIB), JsonU64(reclaimed * MIB));
        Totals {
            source: SpaceSource { snapshot: None, at: Timestamp(7 * DAY) },
            database: DatabaseSpace { file_bytes, reclaimed_bytes, ..DatabaseSpace::default() },
            quota: Some(2048 * MIB),
            growth: None,
        }
    }

    #[test]
    fn reclaim_is_offered_only_while_it_frees_a_significant_amount() {
        assert!(totals(2000, 1100).is_worth_reclaiming(2000 * MIB));
        assert!(!totals(2000, 1100).is_worth_reclaiming(1300 * MIB), "already reclaimed");
        assert!(!totals(1000, 990).is_worth_reclaiming(2000 * MIB), "the growth may be current data");
        assert!(!totals(10, 1).is_worth_reclaiming(10 * MIB), "negligible for the quota");
    }

    #[test]
    fn reclaim_text_says_when_a_reclaim_is_not_enough() {
        assert_eq!(totals(2048, 1024).reclaim_text(), "A reclaim would leave about 1 GiB.");
        assert!(totals(2048, 2000).reclaim_text().ends_with("Delete data or raise the quota."));
    }

    #[test]
    fn result_is_out_of_date_when_the_file_has_changed_significantly() {
        assert_eq!(totals(2000, 1000).outdated_text(2040 * MIB), None);
        assert!(totals(2000, 1000).outdated_text(1024 * MIB).is_some_and(|text| text.ends_with("now 1 GiB.")));
    }

    #[test]
    fn forecast_counts_from_now_and_ends_when_its_time_has_passed() {
        let seconds_until_full = Some(JsonU64(4 * 86_400));
        let growth = SpaceGrowth { current_bytes: 2048, history_bytes: -1024, file_bytes: 0, seconds_until_full };
        let totals = Totals { growth: Some((Timestamp(0), growth)), ..totals(1000, 900) };
        let change = "Growth in 7 d: current data +2 KiB, history -1 KiB, file 0 B.";
        let forecast = "At this rate, the database is full in about 3 d.";
        assert_eq!(totals.growth_text(Timestamp(8 * DAY)), format!("{change} {forecast}"));
        assert_eq!(totals.growth_text(Timestamp(12 * DAY)), change);
    }
}
