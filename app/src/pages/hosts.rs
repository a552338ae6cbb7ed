//! The host list: which hosts are ready, and which need attention.
//!
//! The `rows` module evaluates each host's state. The `filter` module stores the filter in the URL.

pub(crate) mod add_hosts;
mod bulk_actions;
mod filter;
pub(crate) mod host;
pub(crate) mod host_cas;
pub(crate) mod host_edit;
pub(crate) mod install_key;
mod live;
mod rows;
pub(crate) mod ssh_keys;

pub(crate) use live::{live_hosts, reachable_hosts, render_key};
pub(crate) use rows::host_state;

use crate::components::display::{DataTable, empty_state_with_action};
use crate::components::forms::{ButtonVariant, link_button};
use crate::components::hosts::{known_hosts, trust};
use crate::components::{keyed, load};
use crate::data::{BoxedView, PageData, memo};
use crate::live::LiveStore;
use crate::pages::page_head;
use crate::rpc::bulk_hosts::HostsPage;
use crate::session::Session;
use crate::{format, routes, rpc};
use filter::HostListParams;
use leptos::prelude::*;
use live::reload_hosts;
use quorate_domain::Action;
use quorate_domain::hosts::HostSummary;
use rows::{COLUMNS, evaluate_hosts, row};

/// The number of rows rendered on the server. The browser adds the rest after hydration.
const MAX_SERVER_RENDERED_ROWS: usize = 60;

/// The maximum number of host key verification cards shown at once. Verifying a host reveals the next card.
const MAX_TRUST_CARDS: usize = 8;

#[component]
pub(crate) fn Hosts() -> AnyView {
    let data = PageData::new(rpc::bulk_hosts::all_hosts);
    let clean_up = Session::get()
        .can(Action::RunDangerous)
        .then(|| link_button(ButtonVariant::Plain, routes::CLEANUP, "Clean up…"));
    view! {
        {page_head("Hosts", (clean_up, add_button(ButtonVariant::Plain)).into_any())}
        {load(data, hosts)}
    }
    .boxed()
}

fn add_button(variant: ButtonVariant) -> Option<AnyView> {
    Session::get().can(Action::ManageHosts).then(|| link_button(variant, routes::ADD_HOSTS, "Add hosts"))
}

fn hosts(page: HostsPage) -> AnyView {
    let (all_hosts, params, sweep) =
        (live_hosts(page.hosts), HostListParams::new(), bulk_actions::live_check_progress(page.sweep));
    let evaluated = memo(move || all_hosts.with(|hosts| evaluate_hosts(hosts)));
    let visible = memo(move || evaluated.with(|evaluated| params.matching_hosts(evaluated)));
    let row_limit = RwSignal::new(MAX_SERVER_RENDERED_ROWS);
    Effect::new(move |_| row_limit.set(usize::MAX));
    let live = LiveStore::get();
    let clusters = memo(move || live.cluster_names());
    let rows = memo(move || {
        all_hosts.with(|all_hosts| {
            clusters.with(|clusters| {
                visible.with(|visible| {
                    visible
                        .iter()
                        .take(row_limit.get())
                        .map(|evaluated| row(evaluated, all_hosts, clusters))
                        .collect::<Vec<_>>()
                })
            })
        })
    });
    let groups = memo(move || visible.with(|visible| params.groups(visible)));
    let hidden_note = memo(move || hidden_count_text(all_hosts.with(Vec::len).saturating_sub(visible.with(Vec::len))));
    let can_install = Session::get().can(Action::RunDangerous);
    let unused = memo(move || {
        let is_unused =
            |host: &&HostSummary| host.cluster.is_none() && host.operation.is_none() && host.facts.is_some();
        all_hosts.with(|hosts| hosts.iter().filter(is_unused).count())
    });
    let is_settled = memo(move || all_hosts.with(|hosts| !hosts.iter().any(trust::needs_verification)));
    let is_empty = memo(move || all_hosts.with(Vec::is_empty));
    view! {
        {trust_cards(all_hosts, memo(move || {
            visible.with(|visible| visible.iter().map(|evaluated| &evaluated.host).filter(|host| trust::needs_verification(host)).cloned().collect())
        }))}
        {move || (can_install && unused.get() > 0).then(|| next_step(unused.get(), is_settled.get()))}
        {move || if is_empty.get() {
            empty_state_with_action("No hosts yet", "Add the servers that will run etcd. The console connects to them over SSH.", add_button(ButtonVariant::Primary).into_any())
        } else {
            view! {
                {params.filter_bar(all_hosts, evaluated)}
                {bulk_actions::actions(params, visible, sweep)}
                <DataTable caption="Hosts" columns=&COLUMNS rows=rows groups=groups/>
                <p class="table-none" role="status">{move || hidden_note.get()}</p>
            }.boxed()
        }}
    }
    .boxed()
}

/// Reports how many hosts the filter hides.
fn hidden_count_text(hidden: usize) -> Option<String> {
    (hidden > 0).then(|| format!("{} hidden by the filter.", format::plural(hidden, "host")))
}

/// The cards of host keys that await verification, a few at a time.
fn trust_cards(all_hosts: RwSignal<Vec<HostSummary>>, pending: Memo<Vec<HostSummary>>) -> AnyView {
    let cards = move || pending.with(|hosts| hosts.iter().take(MAX_TRUST_CARDS).cloned().collect::<Vec<_>>());
    let overflow_note = memo(move || match pending.with(Vec::len).saturating_sub(MAX_TRUST_CARDS) {
        0 => None,
        n => Some(format!(
            "Verification is pending for another {}, shown after you verify these.",
            format::plural(n, "host")
        )),
    });
    let has_pending = memo(move || pending.with(|hosts| !hosts.is_empty()));
    let card = move |host: &HostSummary| {
        let id = host.id.clone();
        trust::trust_card(host, Callback::new(move |()| reload_hosts(all_hosts, vec![id.clone()])))
    };
    view! {
        {move || has_pending.get().then(|| view! { <div class="many">{known_hosts::verify_hosts_button()}</div> }.boxed())}
        <div class="trust-list" aria-live="polite">
            {keyed(cards, render_key, card)}
            <p class="table-none">{move || overflow_note.get()}</p>
        </div>
    }
    .boxed()
}

/// Host keys that await verification come first.
fn next_step(unused_hosts: usize, is_primary: bool) -> AnyView {
    let variant = if is_primary { ButtonVariant::Primary } else { ButtonVariant::Plain };
    view! {
        <div class="next-step">
            <p>{format!("{} without a cluster", format::plural(unused_hosts, "host"))}</p>
            {link_button(variant, routes::INSTALL, "Install a cluster")}
            {link_button(ButtonVariant::Bare, routes::ADOPT, "Adopt a running cluster")}
        </div>
    }
    .boxed()
}
