//! All clusters: does anything need me? Invariant: worst first, in words; a silent member is named with its age; what somebody
//! silenced comes after what nobody did, and is shown all the same.

mod filter;
mod rows;

pub(crate) use rows::{health_cell, revision, versions};

use crate::{
    clock::{Clock, pause},
    components::{
        badge::{Tone, badge},
        button::{Look, link_button},
        empty::empty_state,
        load::load,
        search::of_query,
        spark::{Spark, sparks},
        table::DataTable,
        time,
    },
    data::{Boxed, Data, memo},
    format,
    live::{Link, Live, stale_since},
    pages::{backups::standing, page_head},
    routes, rpc,
    session::Session,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Action, ClusterId, HostId, Timestamp,
    cluster::{ClusterView, HealthLevel, Reachability},
    fleet::{Filter, SavedFilter, searched},
};
use std::{cmp::Reverse, sync::Arc, time::Duration};

/// How often trends are read again: a step of them is two minutes.
const TRENDS_AGAIN: Duration = Duration::from_secs(60);

/// Rows that the page's HTML has, worst first; the others follow once it runs in a browser.
const FIRST_ROWS: usize = 60;

/// Lines of what needs a person; where more do, something is wrong that is no single cluster's.
const LINES_MAX: usize = 20;

/// Worst first, then by name; a silenced one is no worse than one that is not seen yet.
fn worst_first(views: &mut Vec<ClusterView>) {
    let weight = |view: &ClusterView| {
        let level = view.health().level;
        Reverse(if view.health_silenced(view.taken_at) { level.min(HealthLevel::Unknown) } else { level })
    };
    let mut weighed: Vec<(Reverse<HealthLevel>, ClusterView)> =
        views.drain(..).map(|view| (weight(&view), view)).collect();
    crate::order::sort_by(&mut weighed, |(a, x), (b, y)| a.cmp(b).then_with(|| x.name.cmp(&y.name)));
    views.extend(weighed.into_iter().map(|(_, view)| view));
}

/// One line of what needs a person.
#[derive(Clone, Debug, PartialEq)]
struct Attention {
    href: String,
    name: String,
    said: Vec<(Tone, String)>,
    silent: Vec<(String, Timestamp)>,
    /// Somebody works there, and said so.
    silenced: bool,
}

/// Clusters that are not well first, then those whose backups are not.
fn attention(views: &[ClusterView], alarms: impl Fn(&ClusterId) -> Vec<(Tone, String)>) -> Vec<Attention> {
    let mut all = Vec::new();
    for view in views {
        let health = view.health();
        if !matches!(health.level, HealthLevel::AtRisk | HealthLevel::NoQuorum) {
            continue;
        }
        let silent = view.members.iter().filter_map(|member| match &member.reachability {
            Reachability::Unreachable { since, .. } => Some((member.name.clone(), *since)),
            Reachability::Answering => None,
        });
        all.push(Attention {
            href: routes::cluster(&view.id),
            name: view.name.clone(),
            said: vec![(rows::health_tone(view), health.text)],
            silent: silent.collect(),
            silenced: view.health_silenced(view.taken_at),
        });
    }
    for view in views {
        let said = alarms(&view.id);
        if !said.is_empty() {
            all.push(Attention {
                href: routes::cluster_backups(&view.id),
                name: view.name.clone(),
                said,
                silent: Vec::new(),
                silenced: view.silenced(view.taken_at),
            });
        }
    }
    all
}

/// The page.
#[component]
pub(crate) fn Fleet() -> AnyView {
    let data = Data::new(rpc::fleet::whole_fleet);
    let install = Session::get().may(Action::RunDangerous);
    let actions = move || {
        install.then(|| {
            [
                link_button(Look::Plain, routes::ADOPT, "Adopt"),
                link_button(Look::Primary, routes::INSTALL, "Install a cluster"),
            ]
            .collect_view()
        })
    };
    view! {
        {page_head("Clusters", actions().into_any())}
        {load(data, |page| {
            let live = Live::get();
            live.seed(page.views, true);
            live.backups().seed(page.backups);
            fleet(page.hosts, page.filters)
        })}
    }
    .boxed()
}

fn fleet(hosts: Vec<(HostId, String)>, filters: Vec<SavedFilter>) -> AnyView {
    let live = Live::get();
    // The stream updates the views. Only a reload finds clusters that were forgotten while it was closed.
    let reload = move || {
        spawn_local(async move {
            if let Ok(views) = rpc::clusters::fleet().await {
                live.seed(views, true);
            }
        });
    };
    live.keep_current(reload, drop);
    let (clock, wanted, trends) = (Clock::get(), of_query("q"), follow_trends(live));
    let sorted = memo(move || {
        let mut views = live.clusters();
        worst_first(&mut views);
        views
    });
    let most = RwSignal::new(FIRST_ROWS);
    Effect::new(move |_| most.set(usize::MAX));
    let rows = memo(move || {
        let (now, off) = (clock.now(), live.link() == Link::Off);
        let filter = wanted.with(|wanted| Filter::parse(wanted));
        let passes =
            |view: &&ClusterView| filter.is_empty() || filter.matches(&view.notes.labels, &searched(view, now, &hosts));
        let row = |view: &ClusterView| {
            let stale = if off { None } else { stale_since(view.taken_at, now, view.tick_millis) };
            let backup = standing::cell(live.backups().of(&view.id).as_ref(), now);
            let drawn =
                trends.with(|all| all.iter().find(|(id, _)| *id == view.id).map(|(_, drawn)| Arc::clone(drawn)));
            rows::row(view, stale, now, backup, drawn)
        };
        sorted.with(|views| views.iter().filter(passes).take(most.get()).map(row).collect::<Vec<_>>())
    });
    let none = memo(move || sorted.with(Vec::is_empty));
    let left = memo(move || {
        let left = sorted.with(Vec::len).saturating_sub(rows.with(Vec::len));
        left_words(left, wanted.with(|wanted| !wanted.trim().is_empty()))
    });
    let needs = memo(move || {
        let alarms = |id: &ClusterId| {
            live.backups().of(id).map(|health| standing::alarms(&health, clock.now())).unwrap_or_default()
        };
        sorted.with(|views| attention(views, alarms))
    });
    let panel = move |silenced: bool| {
        needs.with(|needs| {
            let mine: Vec<&Attention> = needs.iter().filter(|a| a.silenced == silenced).collect();
            (!mine.is_empty()).then(|| attention_panel(&mine, silenced))
        })
    };
    view! {
        <div aria-live="polite">{move || panel(false)}{move || panel(true)}</div>
        {move || if none.get() {
            nothing_yet()
        } else {
            view! {
                {filter::bar(wanted, filters.clone())}
                <DataTable caption="Clusters" columns=&rows::COLUMNS rows=rows/>
                <p class="table-none" role="status">{move || left.get()}</p>
            }.boxed()
        }}
    }
    .boxed()
}

/// How many clusters are not in the list, and why.
fn left_words(left: usize, filtered: bool) -> Option<String> {
    let many = format::plural(left, "cluster");
    match (left, filtered) {
        (0, _) => None,
        (_, true) => Some(format!("{many} hidden by the filter.")),
        (_, false) => Some(format!("{many} not shown. Use the filter to find them.")),
    }
}

type Trends = RwSignal<Vec<(ClusterId, Arc<[Spark]>)>>;

/// The last hour of every cluster, read once the page runs in a browser and again while it is live: it is no part of the page's HTML,
/// which would be several times as long by it.
fn follow_trends(live: Live) -> Trends {
    let trends: Trends = RwSignal::new(Vec::new());
    Effect::new(move |first: Option<()>| {
        if first.is_some() {
            return;
        }
        spawn_local(async move {
            while trends.try_with_untracked(|_| ()).is_some() {
                if let Ok(all) = rpc::fleet::trends().await {
                    let drawn = all.into_iter().map(|(id, trend)| (id, Arc::from(sparks(&trend)))).collect();
                    let _ = trends.try_set(drawn);
                }
                pause(TRENDS_AGAIN).await;
                while live.try_quiet() == Some(true) {
                    pause(TRENDS_AGAIN).await;
                }
            }
        });
    });
    trends
}

fn attention_panel(needs: &[&Attention], silenced: bool) -> AnyView {
    let more = needs.len().saturating_sub(LINES_MAX);
    let lines = needs
        .iter()
        .take(LINES_MAX)
        .map(|a| {
            let silent = a.silent.iter().map(|(name, since)| {
                view! { <span class="attention-silent">{name.clone()}" unreachable for "{time::elapsed(*since)}</span> }
                    .boxed()
            });
            let tone = |tone: &Tone| if silenced { Tone::Quiet } else { *tone };
            let said = a.said.iter().map(|(weight, text)| badge(tone(weight), text.clone()));
            view! {
                <li class="attention-line">
                    <a href=a.href.clone()>{a.name.clone()}</a>
                    {said.collect_view()}
                    {silent.collect_view()}
                </li>
            }
            .boxed()
        })
        .collect_view();
    let (class, title) = if silenced {
        ("attention attention-quiet", "Silenced by a maintenance window")
    } else {
        ("attention", "Needs attention")
    };
    let more = (more > 0).then(|| view! { <p>{format!("And {more} more, in the list below.")}</p> }.boxed());
    view! { <section class=class aria-label=title><h2>{title}</h2><ul>{lines}</ul>{more}</section> }.boxed()
}

fn nothing_yet() -> AnyView {
    let session = Session::get();
    let action = if session.may(Action::ManageHosts) {
        view! {
            <div class="form-actions">
                {link_button(Look::Primary, routes::INSTALL, "Install a cluster")}
                {link_button(Look::Plain, routes::ADD_HOSTS, "Add hosts")}
            </div>
        }
        .boxed()
    } else {
        ().into_any()
    };
    empty_state("No clusters yet", "Add your servers as hosts, then install etcd on three of them.", action)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{components::table::Cell, sample};

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    fn silenced(view: ClusterView) -> ClusterView {
        ClusterView { notes: sample::notes(NOW), ..view }
    }

    #[test]
    fn what_has_no_quorum_comes_before_what_is_at_risk() {
        let mut views = vec![
            sample::view("b", 3, 3),
            sample::view("a", 3, 3),
            sample::view("risk", 3, 2),
            sample::view("dead", 3, 1),
        ];
        worst_first(&mut views);
        assert_eq!(views.iter().map(|v| v.name.as_str()).collect::<Vec<_>>(), ["dead", "risk", "a", "b"]);
    }

    #[test]
    fn attention_names_the_silent_and_leaves_the_healthy_out() {
        let lines = attention(&[sample::view("fine", 3, 3), sample::view("risk", 3, 2)], |_| Vec::new());
        assert_eq!(lines.len(), 1);
        assert_eq!(lines[0].silent, [("lab3".to_owned(), Timestamp(1_700_000_000_000))]);
        assert!(lines[0].said[0].1.starts_with("At risk: 2 of 3"));
    }

    #[test]
    fn a_host_that_is_not_fenced_is_an_alarm_that_no_maintenance_silences() {
        let unfenced = ClusterView { unfenced: vec!["lab2".into(), "lab3".into()], ..sample::view("rescued", 1, 1) };
        let line = attention(&[silenced(unfenced.clone())], |_| Vec::new()).remove(0);
        let words = "Not fenced: lab2, lab3; 1 of 1 voters, can lose 0".to_owned();
        assert_eq!((line.said, line.silenced), (vec![(Tone::Bad, words.clone())], false));
        assert_eq!(health_cell(&silenced(unfenced), None, NOW), Cell::Badge { tone: Tone::Bad, text: words });
        let lost = ClusterView { unfenced: vec!["lab4".into()], ..sample::view("again", 3, 1) };
        assert!(lost.health().text.ends_with("; not fenced: lab4"), "{}", lost.health().text);
    }

    #[test]
    fn backups_that_are_not_as_they_should_be_come_after_clusters_that_are_not() {
        let overdue = |_: &ClusterId| vec![(Tone::Bad, "Snapshot overdue".to_owned())];
        let lines = attention(&[sample::view("fine", 3, 3), sample::view("risk", 3, 2)], overdue);
        let said: Vec<(&str, bool)> = lines.iter().map(|a| (a.name.as_str(), a.href.ends_with("/backups"))).collect();
        assert_eq!(said, [("risk", false), ("fine", true), ("risk", true)]);
    }

    #[test]
    fn what_is_not_in_the_list_is_counted() {
        assert_eq!(left_words(0, true), None);
        assert_eq!(left_words(1, true).as_deref(), Some("1 cluster hidden by the filter."));
        assert_eq!(left_words(140, false).as_deref(), Some("140 clusters not shown. Use the filter to find them."));
    }

    #[test]
    fn what_somebody_silenced_is_shown_after_what_nobody_did() {
        let mut views = vec![silenced(sample::view("dead", 3, 1)), sample::view("a", 3, 3), sample::view("risk", 3, 2)];
        worst_first(&mut views);
        assert_eq!(views.iter().map(|v| v.name.as_str()).collect::<Vec<_>>(), ["risk", "dead", "a"]);
        let lines = attention(&views, |_| Vec::new());
        let said: Vec<(&str, bool)> = lines.iter().map(|a| (a.name.as_str(), a.silenced)).collect();
        assert_eq!(said, [("risk", false), ("dead", true)]);
        views.iter_mut().for_each(|view| view.taken_at = NOW.plus_millis(3_600_000));
        assert!(attention(&views, |_| Vec::new()).iter().all(|a| !a.silenced), "when it is over");
    }
}
