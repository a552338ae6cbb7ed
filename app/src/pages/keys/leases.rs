//! Leases of a cluster, a page at a time: how long each has, and which keys go with it. Invariant: what is not known of a lease is said to
//! be so; the ids are those of one moment, and each lease is as it was when its page was read.

mod place;
mod revoke;

use super::facts::ttl_words;
use crate::{
    clock::Clock,
    components::{
        button::{Button, Look},
        copy::copy_id,
        empty::empty_state,
        field::Field,
        keyed::keyed,
        load::load,
        problem::ProblemBox,
        task::Task,
    },
    data::{Boxed, Data, memo},
    format,
    pages::{
        cluster::{gone, head as cluster_head, seeded},
        no_such, path_id,
    },
    routes, rpc,
    session::Session,
};
use leptos::{ev, html, prelude::*};
use place::Place;
use quorate_domain::{
    Action, ClusterId, LeaseId, Problem, Timestamp,
    keys::{GrantLease, Key, Lease, LeasePage},
};

/// Seconds that etcd takes at most for a lease.
const TTL_MAX: i64 = 9_000_000_000;

/// A lease, and when it was asked for.
#[derive(Clone, PartialEq)]
struct Asked {
    lease: Lease,
    at: Timestamp,
}

#[derive(Clone, Copy)]
struct Leased {
    cluster: StoredValue<ClusterId>,
    shown: RwSignal<Vec<Asked>>,
    place: RwSignal<Place>,
    clock: Clock,
    revoking: RwSignal<Option<Lease>>,
    task: Task,
    panel: NodeRef<html::Section>,
}

impl Leased {
    fn now(self) -> Timestamp {
        let clock = self.clock;
        untrack(move || clock.now())
    }

    fn put(self, lease: Lease) {
        let at = self.now();
        let _ = self.shown.try_update(|shown| match shown.iter_mut().find(|known| known.lease.id == lease.id) {
            Some(known) => *known = Asked { lease, at },
            None => shown.insert(0, Asked { lease, at }),
        });
    }

    fn drop_one(self, id: LeaseId) {
        let _ = self.shown.try_update(|shown| shown.retain(|known| known.lease.id != id));
        let _ = self.place.try_update(|place| place.all = place.all.saturating_sub(1));
    }

    fn take(self, place: Place, page: LeasePage) {
        let at = self.now();
        let _ = self.place.try_set(place.of(&page));
        let _ = self.shown.try_set(page.leases.into_iter().map(|lease| Asked { lease, at }).collect());
    }

    fn read(self, place: Place) {
        self.task.run(move || {
            let place = place.clone();
            async move {
                let other = self.place.try_with_untracked(|now| now.after() != place.after()) == Some(true);
                let page = rpc::keys::leases(self.cluster.get_value(), place.after()).await?;
                self.take(place, page);
                if let Some(panel) = self.panel.try_get_untracked().flatten().filter(|_| other) {
                    panel.scroll_into_view();
                }
                Ok(())
            }
        });
    }
}

/// The page.
#[component]
pub(crate) fn Leases() -> AnyView {
    let data = Data::keyed(path_id(), |id| async move {
        let id: ClusterId = id.parse().map_err(|_| no_such("cluster"))?;
        let page = rpc::clusters::cluster(id.clone()).await?;
        Ok((page, rpc::keys::leases(id, None).await))
    });
    load(data, |(page, leases)| {
        let id = page.view.id.clone();
        let Some(view) = seeded(page) else { return gone() };
        view! {
            {cluster_head(view)}
            {panel(id, leases.map_err(|error| error.0))}
        }
        .boxed()
    })
}

fn panel(cluster: ClusterId, first: Result<LeasePage, Problem>) -> AnyView {
    let leased = Leased {
        cluster: StoredValue::new(cluster),
        shown: RwSignal::new(Vec::new()),
        place: RwSignal::new(Place::default()),
        clock: Clock::get(),
        revoking: RwSignal::new(None),
        task: Task::new(),
        panel: NodeRef::new(),
    };
    match first {
        Ok(page) => leased.take(Place::default(), page),
        Err(problem) => leased.task.problem.set(Some(problem)),
    }
    let session = Session::get();
    let may = |action| leased.cluster.with_value(|cluster| session.may_in(Some(cluster), action));
    let (write, delete) = (may(Action::WriteKeys), may(Action::DeleteKeys));
    let again = Callback::new(move |()| leased.read(leased.place.get_untracked()));
    let none = move || {
        let nothing = leased.place.with(|place| place.all == 0) && leased.task.problem.with(Option::is_none);
        nothing.then(|| {
            empty_state("No leases", "Keys attached to a lease are deleted when the lease expires.", ().into_any())
        })
    };
    let heading = move || leased.place.with(|place| format::counted(place.all, "lease"));
    let many = memo(move || leased.place.with(|place| place.is_one_of_many()));
    view! {
        <section class="panel" aria-label="Leases" node_ref=leased.panel>
            <div class="panel-head">
                <h2>{move || heading()}</h2>
                <div class="page-actions"><Button label="Refresh" busy=leased.task.busy on_press=again/></div>
            </div>
            <ProblemBox problem=leased.task.problem/>
            <div class="lease-tools">
                {write.then(|| grant(leased))}
                {move || many.get().then(|| find(leased))}
            </div>
            {move || none()}
            <ul class="leases">
                {keyed(
                    move || leased.shown.get(),
                    |asked: &Asked| format!("{} {} {}", asked.lease.id, asked.at.0, asked.lease.keys.len()),
                    move |asked| lease_view(leased, asked, write, delete),
                )}
            </ul>
            {move || many.get().then(|| pages(leased))}
        </section>
        {revoke::revoke(leased)}
    }
    .boxed()
}

/// Where one is, and the ways on and back.
fn pages(leased: Leased) -> AnyView {
    let words = move || leased.place.with(Place::words);
    let first = Signal::derive(move || leased.place.with(Place::is_first));
    let last = Signal::derive(move || leased.place.with(Place::is_last));
    let back = Callback::new(move |()| leased.read(leased.place.with_untracked(Place::back)));
    let forward = Callback::new(move |()| leased.read(leased.place.with_untracked(Place::forward)));
    let busy = leased.task.busy;
    view! {
        <nav class="lease-pages" aria-label="Lease pages">
            <Button label="Previous" busy=busy disabled=first on_press=back/>
            <span class="muted" role="status">{move || words()}</span>
            <Button label="Next" busy=busy disabled=last on_press=forward/>
        </nav>
    }
    .boxed()
}

fn grant(leased: Leased) -> AnyView {
    let seconds = RwSignal::new(String::new());
    let task = Task::new();
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        match ttl(&seconds.get_untracked()) {
            Err(problem) => task.problem.set(Some(problem)),
            Ok(ttl) => task.run(move || async move {
                let lease = rpc::keys::grant_lease(leased.cluster.get_value(), GrantLease { ttl }).await?;
                let _ = seconds.try_set(String::new());
                leased.put(lease);
                let _ = leased.place.try_update(|place| place.all += 1);
                Ok(())
            }),
        }
    };
    view! {
        <form on:submit=submit>
            <div class="watch-tools">
                <Field label="New lease TTL (seconds)" name="ttl" value=seconds error=task.field("ttl")/>
                <Button label="Grant" submit=true busy=task.busy/>
            </div>
            <ProblemBox problem=task.general()/>
        </form>
    }
    .into_any()
}

/// Among many, the one that somebody has the id of.
fn find(leased: Leased) -> AnyView {
    let id = RwSignal::new(String::new());
    let task = Task::new();
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        match lease_id(&id.get_untracked()) {
            Err(problem) => task.problem.set(Some(problem)),
            Ok(wanted) => task.run(move || async move {
                leased.put(rpc::keys::lease(leased.cluster.get_value(), wanted).await?);
                let _ = id.try_set(String::new());
                Ok(())
            }),
        }
    };
    view! {
        <form on:submit=submit>
            <div class="watch-tools">
                <Field label="Lease ID" name="lease" value=id mono=true error=task.field("lease")/>
                <Button label="Find" submit=true busy=task.busy/>
            </div>
            <ProblemBox problem=task.general()/>
        </form>
    }
    .into_any()
}

/// An id as it was typed.
pub(super) fn lease_id(text: &str) -> Result<LeaseId, Problem> {
    text.trim()
        .parse::<LeaseId>()
        .map_err(|_| Problem::field("lease", "Enter a lease ID in hexadecimal or decimal, such as 694d77aa9e38260f"))
}

/// Seconds as they were typed.
fn ttl(text: &str) -> Result<i64, Problem> {
    let seconds = text.trim().parse::<i64>().ok().filter(|seconds| (1..=TTL_MAX).contains(seconds));
    seconds.ok_or_else(|| Problem::field("ttl", "Enter a TTL from 1 to 9000000000 seconds"))
}

/// `27 s left of 30 s`.
fn left_words(asked: &Asked, now: Timestamp) -> String {
    let passed = i64::try_from(now.since(asked.at) / 1000).unwrap_or(i64::MAX);
    match asked.lease.ttl.saturating_sub(passed) {
        left if left > 0 => format!("{} left of {}", ttl_words(left), ttl_words(asked.lease.granted)),
        _ if asked.lease.ttl > 0 => "expires now unless renewed".to_owned(),
        _ => "expired".to_owned(),
    }
}

fn lease_view(leased: Leased, asked: &Asked, write: bool, delete: bool) -> AnyView {
    let id = asked.lease.id;
    let timed = asked.clone();
    let clock = leased.clock;
    let left = memo(move || left_words(&timed, clock.now()));
    let task = Task::new();
    let alive = Callback::new(move |()| {
        task.run(move || async move {
            let lease = rpc::keys::keep_lease_alive(leased.cluster.get_value(), id).await?;
            // Its keys are in the list already, and the answer may have none.
            leased.put(lease);
            Ok(())
        });
    });
    let more = Callback::new(move |()| whole(leased, id, task, false));
    let end = Callback::new(move |()| whole(leased, id, task, true));
    let known = asked.lease.key_count;
    let hidden = known.unwrap_or_default().saturating_sub(asked.lease.keys.len() as u64);
    let more = (hidden > 0).then(|| {
        let label = format!("{} more", format::count(hidden));
        view! { <Button label=label look=Look::Bare busy=task.busy on_press=more/> }
    });
    let attached = known.map_or_else(
        || "attached keys unknown: permission denied for the console's etcd user".to_owned(),
        |known| format!("{} attached", key_words(known)),
    );
    view! {
        <li class="lease">
            <div class="lease-head">
                {copy_id(id.to_string())}
                <span>{move || left.get()}</span>
                <span class="muted">{attached}</span>
                <div class="form-actions">
                    {write.then(|| view! { <Button label="Renew" busy=task.busy on_press=alive/> })}
                    {delete.then(|| view! { <Button label="Revoke…" look=Look::Danger busy=task.busy on_press=end/> })}
                </div>
            </div>
            <ul class="lease-keys">{links(leased, &asked.lease.keys)}</ul>
            {more}
            <ProblemBox problem=task.problem/>
        </li>
    }
    .boxed()
}

fn key_words(count: u64) -> String {
    if count == 0 { "no keys".to_owned() } else { format::counted(count, "key") }
}

fn links(leased: Leased, keys: &[Key]) -> AnyView {
    let link = |key: &Key| {
        let href = leased.cluster.with_value(|cluster| routes::cluster_key(cluster, key));
        view! { <li><a href=href><bdi><code>{key.to_string()}</code></bdi></a></li> }.boxed()
    };
    keys.iter().map(link).collect_view().into_any()
}

/// Asks for a lease with more of its keys; to show them, or before it is revoked.
fn whole(leased: Leased, id: LeaseId, task: Task, revoke: bool) {
    task.run(move || async move {
        let lease = rpc::keys::lease(leased.cluster.get_value(), id).await?;
        if revoke {
            let _ = leased.revoking.try_set(Some(lease));
        } else {
            leased.put(lease);
        }
        Ok(())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_of_a_lease_ticks_down_and_never_below_nothing() {
        let lease = Lease { id: LeaseId(7), ttl: 27, granted: 90, keys: Vec::new(), key_count: Some(0) };
        let mut asked = Asked { lease, at: Timestamp(10_000) };
        assert_eq!(left_words(&asked, Timestamp(12_500)), "25 s left of 1 min 30 s");
        assert_eq!(left_words(&asked, Timestamp(99_000)), "expires now unless renewed");
        asked.lease.ttl = -1;
        assert_eq!(left_words(&asked, Timestamp(10_000)), "expired");
    }

    #[test]
    fn a_ttl_is_a_number_that_etcd_takes_and_an_id_is_one() {
        assert_eq!(ttl(" 60 "), Ok(60));
        for wrong in ["", "0", "-1", "9000000001", "1 min"] {
            assert_eq!(ttl(wrong).expect_err("wrong").fields[0].field, "ttl", "{wrong:?}");
        }
        assert_eq!(lease_id(" 694d "), Ok(LeaseId(0x694d)));
        assert_eq!(lease_id("none").expect_err("wrong").fields[0].field, "lease");
    }
}
