//! The key figures at the top of the overview. Each links to the tab with its details.
//!
//! The browser requests the metrics after the page has loaded, so that rendering never waits for the history file.

use super::findings::Findings;
use crate::clock::{Clock, sleep};
use crate::components::display::{Cell, Tone};
use crate::data::{BoxedView, memo};
use crate::live::{ClusterSignal, LiveStore};
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::clusters::{ClusterView, Reachability, Scheme};
use quorate_domain::monitoring::figures::{OverviewFigures, RECENT_MINUTES};
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::{Action, ClusterId, Timestamp};
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The age after which the metrics of the last response are no longer shown.
const MAX_METRICS_AGE_MILLIS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq)]
struct TileValue {
    /// `None` if there is no data.
    value: Option<String>,
    note: Cell,
}

impl TileValue {
    fn new(value: impl Into<String>, note: impl Into<String>) -> Self {
        Self { value: Some(value.into()), note: Cell::Text(note.into()) }
    }

    fn no_data(reason: impl Into<String>) -> Self {
        Self { value: None, note: Cell::Text(reason.into()) }
    }

    /// Shows the note as a warning if `has_finding` is true. Tiles rely on findings instead of their own limits,
    /// because findings use the thresholds that are configured for the cluster.
    fn warn_if(self, has_finding: bool) -> Self {
        match self.note {
            Cell::Text(text) if has_finding => Self { value: self.value, note: Cell::badge(Tone::Risk, text) },
            note => Self { value: self.value, note },
        }
    }
}

pub(super) fn panel(cluster: ClusterSignal) -> AnyView {
    let (id, scheme) = cluster.with_untracked(|view| (view.id.clone(), view.scheme));
    let (latest, clock, live) = (RwSignal::new(None::<OverviewFigures>), Clock::get(), LiveStore::get());
    let (poll_id, backup_id, findings) = (id.clone(), id.clone(), Findings::get());
    Effect::new(move |_| spawn_local(poll_figures(poll_id.clone(), live, latest)));
    let metric = move |figure: fn(&OverviewFigures) -> TileValue| match latest.get() {
        Some(figures) if clock.now().since(figures.taken_at) <= MAX_METRICS_AGE_MILLIS => figure(&figures),
        Some(_) => TileValue::no_data("Not updated"),
        None => TileValue::no_data("Not loaded yet"),
    };
    let size = memo(move || cluster.with(database_size_tile));
    let rate = memo(move || metric(request_rate_tile));
    let fsync = memo(move || metric(fsync_latency_tile).warn_if(findings.has(FindingCode::SlowFsync)));
    let backup = memo(move || last_backup_tile(live.backups().get(&backup_id).as_ref(), clock.now()));
    let expiry = memo(move || {
        let figure = certificate_expiry_tile(latest.get().and_then(|figures| figures.next_expiry), scheme, clock.now());
        figure.warn_if(findings.has(FindingCode::CertificateExpiry))
    });
    let sparkline = move |index: usize| {
        let path = move || latest.with(|figures| Some(figures.as_ref()?.sparklines[index].clone()));
        let svg = view! { <svg class="sparkline" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true"><path d=path></path></svg> };
        Some(svg.boxed())
    };
    let may_view_backups = Session::get().can_in(Some(&id), Action::ViewSnapshots);
    view! {
        <ul class="figures" aria-label="Key figures">
            {tile_view("Database size", routes::cluster_maintenance(&id), size, sparkline(0))}
            {tile_view("Request rate", routes::cluster_metrics(&id), rate, sparkline(1))}
            {tile_view("WAL fsync p99", routes::cluster_metrics(&id), fsync, sparkline(2))}
            {may_view_backups.then(|| tile_view("Last backup", routes::cluster_backups(&id), backup, None))}
            {tile_view("Next certificate expiry", routes::cluster_security(&id), expiry, None)}
        </ul>
    }
    .boxed()
}

async fn poll_figures(id: ClusterId, live: LiveStore, latest: RwSignal<Option<OverviewFigures>>) {
    // The first request does not wait for the event stream to connect.
    let mut first = true;
    while latest.try_with_untracked(|_| ()).is_some() {
        if (first || !(live.is_offline() || document().hidden()))
            && let Ok(figures) = rpc::overview::cluster_figures(id.clone()).await
        {
            let _ = latest.try_set(Some(figures));
        }
        first = false;
        sleep(REFRESH_INTERVAL).await;
    }
}

/// Only the link's content is rendered again, so that an update does not take the keyboard focus away.
fn tile_view(label: &'static str, href: String, figure: Memo<TileValue>, sparkline: Option<AnyView>) -> AnyView {
    let value = move || {
        let value = figure.get().value;
        let class = if value.is_some() { "figure-value" } else { "figure-value muted" };
        let text = value.unwrap_or_else(|| "No data".to_owned());
        view! { <span class=class>{text}</span> }.boxed()
    };
    view! {
        <li>
            <a class="figure" href=href>
                <span class="figure-label">{label}</span>
                {move || value()}
                {sparkline}
                <span class="figure-note">{move || figure.get().note.view()}</span>
            </a>
        </li>
    }
    .boxed()
}

/// The largest database of the reachable members, because the first member to reach the quota stops all writes.
fn database_size_tile(view: &ClusterView) -> TileValue {
    let reachable = view.members.iter().filter(|member| member.reachability == Reachability::Answering);
    let Some(size) = reachable.filter_map(|member| member.status.as_ref()).map(|status| status.db_size.0).max() else {
        return TileValue::no_data("No member is reachable");
    };
    let Some(quota) = view.quota.map(|quota| quota.0).filter(|quota| *quota > 0) else {
        return TileValue::new(format::bytes(size), "Quota unknown");
    };
    let percent = match size.saturating_mul(100) / quota {
        0 => "Less than 1".to_owned(),
        percent => percent.to_string(),
    };
    let text = format!("{percent}% of the {} quota", format::bytes(quota));
    TileValue { value: Some(format::bytes(size)), note: Cell::Meter { value: size, max: quota, text } }
}

fn no_samples_tile() -> TileValue {
    TileValue::no_data(format!("No samples in the last {RECENT_MINUTES} min"))
}

fn request_rate_tile(figures: &OverviewFigures) -> TileValue {
    let Some(tenths) = figures.requests_per_ten_seconds else { return no_samples_tile() };
    let rate = match tenths {
        0..100 => format!("{}.{}", tenths / 10, tenths % 10),
        _ => format::count(u64::from(tenths / 10)),
    };
    TileValue::new(format!("{rate}/s"), "All members")
}

fn fsync_latency_tile(figures: &OverviewFigures) -> TileValue {
    let Some((member, micros)) = &figures.slowest_fsync else { return no_samples_tile() };
    TileValue::new(format::latency(*micros), format!("Slowest: {member}"))
}

fn last_backup_tile(health: Option<&BackupHealth>, now: Timestamp) -> TileValue {
    let Some(health) = health else { return TileValue::no_data("Not loaded yet") };
    let note = if health.overdue_since.is_some() {
        Cell::badge(Tone::Bad, "Overdue")
    } else if !health.problem.is_empty() {
        Cell::badge(Tone::Bad, "Latest attempt failed")
    } else if health.scheduled {
        Cell::Text("Scheduled".into())
    } else {
        Cell::badge(Tone::Risk, "Not scheduled")
    };
    TileValue { value: Some(health.last_good.map_or_else(|| "None".to_owned(), |at| format::ago(now.since(at)))), note }
}

fn certificate_expiry_tile(next: Option<(String, Timestamp)>, scheme: Scheme, now: Timestamp) -> TileValue {
    match next {
        Some((label, at)) if at < now => {
            TileValue { value: Some("Expired".into()), note: Cell::badge(Tone::Bad, label) }
        }
        Some((label, at)) => TileValue::new(format::until(at.since(now)), label),
        None if scheme == Scheme::Http => TileValue::new("None", "No TLS"),
        None => TileValue::no_data("No certificate read yet"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    const DAY: i64 = 86_400_000;

    #[test]
    fn database_size_ignores_unreachable_members() {
        let figure = database_size_tile(&sample::view("demo", 3, 2));
        assert_eq!(figure.value.as_deref(), Some("18 MiB"));
        assert_eq!(figure.note.search_text(), "Less than 1% of the 2 GiB quota");
        assert_eq!(database_size_tile(&sample::view("demo", 3, 0)), TileValue::no_data("No member is reachable"));
        let no_quota = ClusterView { quota: None, ..sample::view("demo", 3, 3) };
        assert_eq!(database_size_tile(&no_quota), TileValue::new("18 MiB", "Quota unknown"));
    }

    #[test]
    fn request_rate_is_zero_for_an_idle_cluster_and_absent_without_samples() {
        let rate = |requests_per_ten_seconds| {
            request_rate_tile(&OverviewFigures {
                sparklines: Default::default(),
                requests_per_ten_seconds,
                ..OverviewFigures::new(Timestamp(0), &[], None)
            })
            .value
        };
        assert_eq!(rate(None), None);
        assert_eq!(rate(Some(0)).as_deref(), Some("0.0/s"));
        assert_eq!(rate(Some(35)).as_deref(), Some("3.5/s"));
        assert_eq!(rate(Some(12_345)).as_deref(), Some("1\u{202f}234/s"));
    }

    #[test]
    fn overdue_backup_shows_its_age_and_an_overdue_badge() {
        let (last_good, overdue_since) = (Some(Timestamp(0)), Some(Timestamp(DAY)));
        let health = BackupHealth { last_good, overdue_since, scheduled: true, ..BackupHealth::default() };
        let figure = last_backup_tile(Some(&health), Timestamp(3 * DAY));
        assert_eq!((figure.value.as_deref(), figure.note), (Some("3 d ago"), Cell::badge(Tone::Bad, "Overdue")));
    }

    #[test]
    fn certificate_expiry_distinguishes_missing_data_from_no_tls() {
        let now = Timestamp(DAY);
        let expiry = |at| certificate_expiry_tile(Some(("CA".into(), Timestamp(at))), Scheme::Https, now);
        assert_eq!(expiry(31 * DAY), TileValue::new("in 30 d", "CA"));
        assert_eq!(expiry(0).warn_if(true).note, Cell::badge(Tone::Bad, "CA"));
        assert_eq!(certificate_expiry_tile(None, Scheme::Https, now).value, None);
        assert_eq!(certificate_expiry_tile(None, Scheme::Http, now), TileValue::new("None", "No TLS"));
    }
}
