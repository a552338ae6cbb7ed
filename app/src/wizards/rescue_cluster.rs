//! The wizard of the kind `rescue_cluster`: whether a majority can come back by itself, what is left, and from what the cluster begins
//! again. Invariant: what the console reads of the survivors decides what can be chosen, and is read again for as long as the page is
//! open, without taking anything away that somebody types or has focus; a host that is not reached is gone on without only after a person
//! ticked it, with the typed name in the review.

mod away;
mod left;
mod ways;

use super::restoring::BumpFields;
use crate::{
    clock::{Clock, browser_now, pause},
    components::{
        button::{Button, Look, link_button},
        field::Field,
        icon::Icon,
        load::load,
        problem::ProblemBox,
        table::DataTable,
        task::Task,
        time,
    },
    data::{Boxed, memo},
    error::AppError,
    pages::page_head,
    routes, rpc,
    wizards::{ask, asked, cluster_of_path, form_end, request, stages},
};
use leptos::{ev, prelude::*, task::spawn_local};
use quorate_domain::{
    ClusterId, HostId, SnapshotId, Timestamp,
    cluster::ClusterView,
    operation::OperationKind,
    plan::{PlanRequest, PlanView},
    problem::FieldError,
    snapshots::{RescueParams, RescueWay, Survivors},
};
use std::time::Duration;
use ways::{News, way_value};

/// How long nothing is read after a look, at least; and how many times as long as the look took, because the end of each log is read.
const REST: Duration = Duration::from_secs(5);
const REST_TIMES: u32 = 3;

/// The page.
#[component]
pub(crate) fn RescueCluster() -> AnyView {
    let wanted = asked("snapshot").parse::<SnapshotId>().ok();
    view! {
        {page_head("Recover cluster", ().into_any())}
        {load(cluster_of_path(), move |view| Rescue::new(&view, wanted.clone()).view())}
    }
    .boxed()
}

/// What was found and chosen.
#[derive(Clone, Copy)]
struct Rescue {
    cluster: StoredValue<ClusterId>,
    name: StoredValue<String>,
    found: RwSignal<Option<Survivors>>,
    /// When that was read.
    read_at: RwSignal<Option<Timestamp>>,
    /// A look that somebody asked for, and what is wrong with looking.
    looking: Task,
    /// Looks that began: one that somebody asked for may overtake one that the page began by itself.
    begun: StoredValue<u32>,
    clock: Clock,
    /// A way out, as [`way_value`] writes it.
    way: RwSignal<String>,
    /// A snapshot that is to be a way, whose ever it is.
    wanted: RwSignal<Option<SnapshotId>>,
    file: ways::File,
    /// Hosts that a person says are off or cut off.
    unfenced: RwSignal<Vec<HostId>>,
    /// Hosts without the disk of their data that a person goes on without.
    left_out: RwSignal<Vec<HostId>>,
    bump: BumpFields,
    token: RwSignal<String>,
    task: Task,
    plan: RwSignal<Option<PlanView>>,
}

impl Rescue {
    fn new(view: &ClusterView, wanted: Option<SnapshotId>) -> Self {
        let rescue = Self {
            cluster: StoredValue::new(view.id.clone()),
            name: StoredValue::new(view.name.clone()),
            found: RwSignal::new(None),
            read_at: RwSignal::new(None),
            looking: Task::new(),
            begun: StoredValue::new(0),
            clock: Clock::get(),
            way: RwSignal::new(String::new()),
            wanted: RwSignal::new(wanted),
            file: ways::File::new(),
            unfenced: RwSignal::new(Vec::new()),
            left_out: RwSignal::new(Vec::new()),
            bump: BumpFields::new("reckoned"),
            token: RwSignal::new(String::new()),
            task: Task::new(),
            plan: RwSignal::new(None),
        };
        // In the browser only: a page that is rendered on the server never asks a host.
        Effect::new(move |first: Option<()>| {
            if first.is_none() {
                spawn_local(rescue.watch());
            }
        });
        rescue
    }

    /// Looks again and again while the page is open: members may come back by themselves, and then there is nothing to rescue.
    async fn watch(self) {
        while let Some(busy) = self.looking.busy.try_get_untracked() {
            let begun = browser_now();
            // What somebody asked for just now is as good.
            if !busy {
                let problem = self.read().await.err().map(|AppError(problem)| problem);
                let _ = self.looking.problem.try_set(problem);
            }
            let took = Duration::from_millis(u64::try_from(browser_now() - begun).unwrap_or_default());
            pause(REST.max(took * REST_TIMES)).await;
            while document().hidden() {
                pause(REST).await;
            }
        }
    }

    /// Reads what is left, now.
    fn look(self) {
        self.looking.run(move || self.read());
    }

    /// Takes in what is left; the answer to an older look than the newest says nothing any more, and would choose another way.
    async fn read(self) -> Result<(), AppError> {
        let this = self.begun.try_update_value(|begun| {
            *begun += 1;
            *begun
        });
        let (found, wanted) = loop {
            let (Some(cluster), Some(wanted)) = (self.cluster.try_get_value(), self.wanted.try_get_untracked()) else {
                return Ok(());
            };
            let found = rpc::clusters::survivors(cluster, wanted.clone()).await;
            if self.begun.try_get_value() != this {
                return Ok(());
            }
            // Another snapshot was asked for meanwhile.
            if self.wanted.try_get_untracked().as_ref() == Some(&wanted) {
                break (found?, wanted);
            }
        };
        let wanted = wanted.map(|snapshot| way_value(&RescueWay::Snapshot { snapshot }));
        let before = self.found.try_with_untracked(|found| found.as_ref().map(|found| found.ways.clone()));
        let news = News { before: before.flatten().unwrap_or_default(), now: &found.ways, wanted };
        if let Some(way) = self.way.try_with_untracked(|way| news.chosen(way)).flatten() {
            let _ = self.way.try_set(way);
        }
        let _ = self.read_at.try_set(Some(untrack(|| self.clock.now())));
        let _ = self.found.try_set(Some(found));
        Ok(())
    }

    /// What somebody reads of the newest look; told again only when it is another.
    fn of<T: PartialEq + Default + Send + Sync + 'static>(self, of: fn(&Survivors) -> T) -> Memo<T> {
        memo(move || self.found.with(|found| found.as_ref().map(of).unwrap_or_default()))
    }

    fn view(self) -> AnyView {
        let again = Callback::new(move |()| self.look());
        let there = memo(move || self.found.with(Option::is_some));
        let body = move || {
            if there.get() {
                return stages(self.plan, "Recover", move || self.form(again));
            }
            if self.looking.problem.with(Option::is_some) {
                return view! { <Button label="Refresh" look=Look::Primary busy=self.looking.busy on_press=again/> }
                    .into_any();
            }
            view! {
                <p class="muted" role="status" aria-busy="true">"Checking the members and reading their data directories…"</p>
                <progress aria-label="Checking members"></progress>
            }
            .into_any()
        };
        view! {
            <ProblemBox problem=self.looking.problem/>
            {move || there.get().then(|| self.majority())}
            {move || body()}
            {self.file.dialog(self)}
        }
        .boxed()
    }

    fn form(self, again: Callback<()>) -> AnyView {
        let submit = move |event: ev::SubmitEvent| {
            event.prevent_default();
            ask(self.task, self.request(), self.plan);
        };
        let looking = self.looking.busy;
        let token = self.task.field("token");
        let others = self.of(|found| found.membership.warnings().collect::<Vec<String>>());
        let other_voter =
            |text: String| view! { <div class="note tone-risk">{Icon::Risk.view()}<p>{text}</p></div> }.boxed();
        let read = move || self.read_at.get().map(time::ago);
        view! {
            <form class="form wizard" on:submit=submit>
                {ways::panel(self)}
                <section class="panel" aria-label="Surviving data">
                    <div class="panel-head">
                        <h2>"Surviving data"</h2>
                        <Button label="Refresh" busy=looking on_press=again/>
                    </div>
                    <p class="muted">"Read from each data directory "{move || read()}" and refreshed automatically. Members are sorted by last WAL entry, then by applied \
                     index, most recent first. Nothing was changed."</p>
                    <DataTable caption="Surviving members" columns=&left::COLUMNS rows=self.of(left::rows)/>
                    {move || others.get().into_iter().map(other_voter).collect_view()}
                </section>
                {away::panel(self)}
                {away::without_disk(self)}
                {self.bump.view(self.task)}
                <details class="panel">
                    <summary><h2>"Advanced"</h2><span class="muted">"new cluster token"</span></summary>
                    <Field label="Cluster token" name="token" mono=true value=self.token error=token hint="Generated if empty. A new token prevents old members from rejoining."/>
                </details>
                {form_end(self.task)}
            </form>
        }
        .boxed()
    }

    fn request(self) -> Result<PlanRequest, Vec<FieldError>> {
        let Some(found) = self.found.get_untracked() else { return Err(Vec::new()) };
        let mut wrong = Vec::new();
        let way = found.ways.iter().find(|out| way_value(&out.way) == *self.way.read_untracked());
        if way.is_none() {
            wrong.push(FieldError { field: "way".into(), message: "Select a recovery source".into() });
        }
        let unfenced = away::said(&found.members, &self.unfenced.read_untracked());
        let unfenced = unfenced.map_err(|error| wrong.push(error)).ok();
        let bump = self.bump.bump().map_err(|error| wrong.push(error)).ok();
        let (Some(way), Some(unfenced), Some(bump)) = (way, unfenced, bump) else { return Err(wrong) };
        let (way, token) = (Some(way.way.clone()), self.token.read_untracked().trim().to_owned());
        let (cluster, left_out) =
            (self.cluster.get_value(), away::left_out(&found.members, &self.left_out.read_untracked()));
        request(OperationKind::RescueCluster, &RescueParams { cluster, way, unfenced, left_out, bump, token })
    }

    /// Whether it needs a rescue at all; also beside the plan, for as long as nothing was begun.
    fn majority(self) -> AnyView {
        let comes_back = self.of(|found| found.comes_back.clone());
        let note = move || match comes_back.get() {
            Some(words) => {
                let page = self.cluster.with_value(routes::cluster);
                view! {
                    <div class="note tone-info">
                        {Icon::Info.view()}
                        <div>
                            <p class="note-title">"Quorum can be restored without data loss"</p>
                            <p>{words}"."</p>
                            <p>"Quorum recovery would discard writes committed by the missing members, so it is \
                             not allowed while a majority can be restarted."</p>
                            {link_button(Look::Plain, page, "View cluster")}
                        </div>
                    </div>
                }
                .boxed()
            }
            None => view! {
                <div class="note tone-bad">
                    {Icon::Bad.view()}
                    <div>
                        <p class="note-title">"The reachable members cannot form a quorum"</p>
                        <p>"If you can repair a failed host with its disk intact, do that instead: no data is \
                         lost, and this page updates when the host is back. Quorum recovery creates a new \
                         cluster from the surviving data."</p>
                    </div>
                </div>
            }
            .boxed(),
        };
        view! { <div class="wizard-note" role="status">{move || note()}</div> }.boxed()
    }
}
