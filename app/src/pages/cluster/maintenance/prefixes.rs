//! The key prefixes with the largest size and the most writes.

use super::has_alarm;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, panel_head};
use crate::components::forms::Button;
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::{CORRUPT, ClusterView};
use quorate_domain::keys::{KeyUsage, PrefixUsage};

const COLUMNS: [Column; 4] =
    [Column::text("Prefix"), Column::number("Keys"), Column::number("Size"), Column::number("Writes")];
/// The largest in-use database size that is scanned automatically. A scan reads every value, so a larger database is
/// scanned only on request.
const MAX_AUTO_SCAN_BYTES: u64 = 64 << 20;

pub(super) fn panel(view: &ClusterSignal) -> AnyView {
    let (id, automatic) = view.with_untracked(|v| (StoredValue::new(v.id.clone()), scans_automatically(v)));
    let (usage, task) = (RwSignal::new(None::<KeyUsage>), RequestTask::new());
    let scan = Callback::new(move |()| task.load(usage, move || rpc::maintenance::get_key_usage(id.get_value())));
    Effect::new(move |_| {
        if automatic {
            scan.try_run(());
        }
    });
    let table = move |caption: &'static str, select_prefixes: fn(&KeyUsage) -> &[PrefixUsage]| {
        let rows = memo(move || {
            let id = id.get_value();
            usage
                .with(|usage| usage.iter().flat_map(select_prefixes).map(|prefix| row(&id, prefix)).collect::<Vec<_>>())
        });
        view! { <div><h3 class="panel-part">{caption}</h3><DataTable caption=caption columns=&COLUMNS rows=rows/></div> }
            .boxed()
    };
    let has_keys = memo(move || usage.with(|usage| usage.as_ref().is_some_and(|usage| usage.keys.0 > 0)));
    let tables = move || {
        view! {
            <div class="columns">
                {table("Largest prefixes", |usage| usage.largest.as_slice())}
                {table("Most written prefixes", |usage| usage.most_written.as_slice())}
            </div>
        }
        .boxed()
    };
    view! {
        <section class="panel" aria-label="Prefixes">
            {panel_head("Prefixes", view! { <Button label="Scan keys" busy=task.busy on_press=scan/> })}
            <ProblemBox problem=task.problem/>
            <p class="muted" role="status">{move || usage.with(|usage| scan_summary(usage.as_ref()))}</p>
            {move || has_keys.get().then(&tables)}
        </section>
    }
    .boxed()
}

fn scans_automatically(view: &ClusterView) -> bool {
    let status = view.leader_member().and_then(|leader| leader.status.as_ref());
    status.is_some_and(|status| status.db_size_in_use.0 <= MAX_AUTO_SCAN_BYTES) && !has_alarm(view, CORRUPT)
}

fn scan_summary(usage: Option<&KeyUsage>) -> String {
    let Some(usage) = usage else {
        return "A scan reads all keys and values from one member, for up to 30 seconds.".into();
    };
    let scanned = format!("{}, {}", format::plural_grouped(usage.keys.0, "key"), format::bytes(usage.bytes.0));
    let extent = if usage.complete { "Scanned" } else { "Incomplete: the scan timed out after" };
    format!("{extent} {scanned}. Sizes exclude history. Writes are counted since each key was created.")
}

fn row(id: &ClusterId, usage: &PrefixUsage) -> Row {
    let key = usage.prefix.to_string();
    // The key browser shows a folder only if its parents are open too.
    let folders = key.match_indices('/').filter(|(at, _)| *at > 0);
    let open: Vec<String> = folders.map(|(at, _)| format!("open={}", routes::escape(&key[..=at]))).collect();
    let text = if key.is_empty() { "(no folder)".to_owned() } else { usage.prefix.label() };
    let cells = vec![
        Cell::Link { href: format!("{}?{}", routes::cluster_keys(id), open.join("&")), text },
        Cell::count(usage.keys.0),
        Cell::bytes(usage.bytes.0),
        Cell::count(usage.writes.0),
    ];
    // The leading colon keeps the row key non-empty for the empty prefix.
    Row { key: format!(":{key}"), cells }
}
