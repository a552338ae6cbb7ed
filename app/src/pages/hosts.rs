//! All hosts: which are ready, which wait for a person? Invariant: what the page says of a host is judged in one place (`rows`); what it
//! is asked for is in the URL (`find`).

mod find;
mod live;
mod many;
mod rows;

pub(crate) use live::{as_shown, live_hosts, reachable_hosts};
pub(crate) use rows::host_state;

use crate::{
    components::{
        button::{Look, link_button},
        empty::empty_state,
        keyed::keyed,
        known_hosts,
        load::load,
        table::DataTable,
        trust,
    },
    data::{Boxed, Data, memo},
    format,
    live::Live,
    pages::page_head,
    routes, rpc,
    rpc::many_hosts::HostsPage,
    session::Session,
};
use find::Asked;
use leptos::prelude::*;
use live::reread;
use quorate_domain::{Action, host::HostSummary};
use rows::{COLUMNS, judge, row};

/// Rows that the page's HTML has; the others follow once it runs in a browser.
const FIRST_ROWS: usize = 60;

/// Keys that are asked about at once: nobody compares a hundred, and each one that is decided makes room for the next.
const CARDS_MAX: usize = 8;

/// The page.
#[component]
pub(crate) fn Hosts() -> AnyView {
    let data = Data::new(rpc::many_hosts::all_hosts);
    view! {
        {page_head("Hosts", add_button().into_any())}
        {load(data, hosts)}
    }
    .boxed()
}

fn add_button() -> Option<AnyView> {
    Session::get().may(Action::ManageHosts).then(|| link_button(Look::Primary, routes::ADD_HOSTS, "Add hosts"))
}

fn hosts(page: HostsPage) -> AnyView {
    let (all, asked, sweep) = (live_hosts(page.hosts), Asked::new(), many::follow(page.sweep));
    let judged = memo(move || all.with(|hosts| judge(hosts)));
    let shown = memo(move || judged.with(|judged| asked.passing(judged)));
    let most = RwSignal::new(FIRST_ROWS);
    Effect::new(move |_| most.set(usize::MAX));
    let live = Live::get();
    let clusters = memo(move || live.names());
    let rows = memo(move || {
        all.with(|all| {
            clusters.with(|clusters| {
                shown.with(|shown| {
                    shown.iter().take(most.get()).map(|judged| row(judged, all, clusters)).collect::<Vec<_>>()
                })
            })
        })
    });
    let groups = memo(move || shown.with(|shown| asked.groups(shown)));
    let left = memo(move || left_words(all.with(Vec::len).saturating_sub(shown.with(Vec::len))));
    let none = memo(move || all.with(Vec::is_empty));
    view! {
        {trust_cards(all, memo(move || {
            shown.with(|shown| shown.iter().map(|judged| &judged.host).filter(|host| trust::waits(host)).cloned().collect())
        }))}
        {move || if none.get() {
            empty_state("No hosts yet", "Add the servers that will run etcd. The console connects to them over SSH.", add_button().into_any())
        } else {
            view! {
                {asked.bar(all, judged)}
                {many::actions(asked, shown, sweep)}
                <DataTable caption="Hosts" columns=&COLUMNS rows=rows groups=groups/>
                <p class="table-none" role="status">{move || left.get()}</p>
            }.boxed()
        }}
    }
    .boxed()
}

/// How many hosts are not in the list.
fn left_words(left: usize) -> Option<String> {
    (left > 0).then(|| format!("{} hidden by the filter.", format::plural(left, "host")))
}

/// The keys that wait for a person, some at a time.
fn trust_cards(all: RwSignal<Vec<HostSummary>>, waiting: Memo<Vec<HostSummary>>) -> AnyView {
    let cards = move || waiting.with(|hosts| hosts.iter().take(CARDS_MAX).cloned().collect::<Vec<_>>());
    let more = memo(move || match waiting.with(Vec::len).saturating_sub(CARDS_MAX) {
        0 => None,
        n => Some(format!(
            "Verification is pending for another {}, shown after you verify these.",
            format::plural(n, "host")
        )),
    });
    let some_wait = memo(move || waiting.with(|hosts| !hosts.is_empty()));
    let card = move |host: &HostSummary| {
        let id = host.id.clone();
        trust::trust_card(host, Callback::new(move |()| reread(all, vec![id.clone()])))
    };
    view! {
        {move || some_wait.get().then(|| view! { <div class="many">{known_hosts::paste_button()}</div> }.boxed())}
        <div class="trust-list" aria-live="polite">
            {keyed(cards, as_shown, card)}
            <p class="table-none">{move || more.get()}</p>
        </div>
    }
    .boxed()
}
