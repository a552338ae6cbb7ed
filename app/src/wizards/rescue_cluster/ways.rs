//! From what a lost cluster can begin again: what is left of it, its snapshots, and any other one that somebody brings or names.
//! Invariant: each way says what it loses, and one that is not open why; a list that is read again and again is made anew only where
//! there are other ways in it.

use super::Rescue;
use crate::{
    components::{
        button::Button,
        field::Select,
        problem::ProblemBox,
        radio::{Radio, radios},
        task::Task,
    },
    data::{Boxed, memo},
    format,
    pages::backups::{Of, upload_dialog},
    rpc,
    session::Session,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Action,
    snapshots::{RescueWay, Snapshot, SnapshotState, Vault, WayOut},
};

/// So many snapshots are in sight; older ones are looked for by whoever needs them.
const IN_SIGHT: usize = 3;

/// A way out as the value of a choice.
pub(super) fn way_value(way: &RescueWay) -> String {
    match way {
        RescueWay::Survivor { host } => format!("survivor {host}"),
        RescueWay::Database { host } => format!("database {host}"),
        RescueWay::Snapshot { snapshot } => format!("snapshot {snapshot}"),
    }
}

/// What a way is called.
fn way_name(out: &WayOut) -> String {
    match out.way {
        RescueWay::Survivor { .. } => format!("Database and WAL of {}", out.from),
        RescueWay::Database { .. } => format!("Database of {} without WAL", out.from),
        RescueWay::Snapshot { .. } => format!("Snapshot {}", out.from),
    }
}

/// The ways before and after a look.
pub(super) struct News<'a> {
    pub(super) before: Vec<WayOut>,
    pub(super) now: &'a [WayOut],
    /// One that somebody asked for.
    pub(super) wanted: Option<String>,
}

impl News<'_> {
    /// What is chosen from now on, instead of `way`: what was asked for once it is there, and what loses least of what is open where the
    /// chosen one is not any more. None where it stays.
    pub(super) fn chosen(&self, way: &str) -> Option<String> {
        let open = |way: &str| self.now.iter().any(|out| out.refused.is_empty() && way_value(&out.way) == way);
        let new = |way: &&String| self.before.iter().all(|out| way_value(&out.way) != **way);
        if let Some(wanted) = self.wanted.as_ref().filter(new).filter(|wanted| open(wanted)) {
            return Some(wanted.clone());
        }
        let best = || self.now.iter().find(|out| out.refused.is_empty()).map(|out| way_value(&out.way));
        (!open(way)).then(|| best().unwrap_or_default())
    }
}

/// A way as far as it makes the list anew.
#[derive(Clone, Debug, PartialEq)]
struct Line {
    value: String,
    name: String,
    refused: String,
    best: bool,
}

/// The lines that are in sight, and older snapshots.
fn lines(ways: &[WayOut]) -> (Vec<Line>, Vec<Line>) {
    let (mut shown, mut older, mut snapshots) = (Vec::new(), Vec::new(), 0);
    for (number, out) in ways.iter().enumerate() {
        let best = number == 0 && out.refused.is_empty();
        let line = Line { value: way_value(&out.way), name: way_name(out), refused: out.refused.clone(), best };
        snapshots += usize::from(matches!(out.way, RescueWay::Snapshot { .. }));
        if snapshots > IN_SIGHT && matches!(out.way, RescueWay::Snapshot { .. }) {
            older.push(line);
        } else {
            shown.push(line);
        }
    }
    (shown, older)
}

/// The recommended option with its data loss, followed by the other options in a collapsed section.
pub(super) fn panel(rescue: Rescue) -> AnyView {
    let ways = rescue.of(|found| found.ways.clone());
    let listed = memo(move || ways.with(|ways| lines(ways)));
    let needed = rescue.of(|found| found.comes_back.is_none());
    let radio = move |line: &Line| {
        let value = line.value.clone();
        let loses = memo(move || {
            ways.with(|ways| {
                ways.iter().find(|out| way_value(&out.way) == value).map(|out| out.loses.clone()).unwrap_or_default()
            })
        });
        let refused = (!line.refused.is_empty()).then(|| format!("Unavailable: {}", line.refused));
        let (best, other) = (line.best, !line.best);
        let mark = move || (best && needed.get()).then_some(" · recommended");
        let name = view! { <bdi>{line.name.clone()}</bdi>{move || mark()} }.into_any();
        let note = view! {
            <p class:muted=other>{best.then(|| view! { <strong>"Data loss: "</strong> })}{move || loses.get()}</p>
            {refused.map(|words| view! { <p>{words}</p> })}
        }
        .into_any();
        Radio { value: line.value.clone(), name, note, refused: !line.refused.is_empty() }
    };
    let recommended = move || {
        let (shown, older) = listed.get();
        let none = shown.iter().chain(&older).all(|line| !line.refused.is_empty()).then(|| {
            view! { <p>"No surviving data is usable and there is no good snapshot. Upload a snapshot, or select one from another cluster."</p> }
                .boxed()
        });
        let best: Vec<Radio> = shown.iter().filter(|line| line.best).map(radio).collect();
        let best = radios("Recommended recovery option", "way", rescue.way, best, rescue.task.field("way"));
        view! { {none}{best} }.into_any()
    };
    let alternatives = move || {
        let (shown, older) = listed.get();
        let chosen = rescue.way.with_untracked(|way| older.iter().any(|line| line.value == *way));
        let older = (!older.is_empty()).then(|| {
            let many = format::plural(older.len(), "older snapshot");
            let lines =
                radios("Older snapshots", "way", rescue.way, older.iter().map(radio).collect(), Signal::stored(None));
            view! { <details open=chosen><summary>{many}</summary>{lines}</details> }.boxed()
        });
        let shown: Vec<Radio> = shown.iter().filter(|line| !line.best).map(radio).collect();
        let shown = radios("Alternative sources", "way", rescue.way, shown, Signal::stored(None));
        view! { {shown}{older} }.into_any()
    };
    // The other options are expanded if one of them is selected, or if no option can be recommended.
    let expanded = memo(move || {
        let way = rescue.way.get();
        listed.with(|(shown, _)| !shown.iter().any(|line| line.best && line.value == way))
    });
    view! {
        <section class="panel" aria-label="Recovery source">
            <h2>"Recovery source"</h2>
            {move || recommended()}
            <details open=move || expanded.get()>
                <summary>"Other recovery options"</summary>
                {move || alternatives()}
                {others(rescue)}
            </details>
            <p class="muted">"All surviving data is copied first. Only the copy is opened, in an isolated temporary etcd."</p>
        </section>
    }
    .boxed()
}

/// A file that somebody brings. Its dialog stands outside of the wizard's form, which would be sent by what is typed there.
#[derive(Clone, Copy)]
pub(super) struct File {
    open: RwSignal<bool>,
    vaults: RwSignal<Vec<Vault>>,
    task: Task,
}

impl File {
    pub(super) fn new() -> Self {
        Self { open: RwSignal::new(false), vaults: RwSignal::new(Vec::new()), task: Task::new() }
    }

    fn button(self) -> AnyView {
        let press = Callback::new(move |()| {
            self.task.run(move || async move {
                let _ = self.vaults.try_set(rpc::vaults::vaults().await?);
                let _ = self.open.try_set(true);
                Ok(())
            });
        });
        view! { <Button label="Upload a snapshot…" busy=self.task.busy on_press=press/> }.into_any()
    }

    pub(super) fn dialog(self, rescue: Rescue) -> AnyView {
        let kept = Callback::new(move |snapshot: Snapshot| {
            rescue.wanted.set(Some(snapshot.id));
            rescue.look();
        });
        view! {
            <ProblemBox problem=self.task.problem/>
            {upload_dialog(self.open, Of::One(rescue.cluster.get_value()), self.vaults, kept)}
        }
        .into_any()
    }
}

/// Ways that are none of this cluster's: a file, and snapshots of others.
fn others(rescue: Rescue) -> AnyView {
    let (all, value) = (RwSignal::new(Vec::new()), RwSignal::new(String::new()));
    Effect::new(move |first: Option<()>| {
        if first.is_none() {
            spawn_local(async move {
                let good = rpc::snapshots::list_snapshots(None, Some(SnapshotState::Good), None).await;
                let own = rescue.cluster.try_get_value();
                let other = |snapshot: &Snapshot| snapshot.cluster != own && snapshot.unusable().is_none();
                let option = |snapshot: Snapshot| (snapshot.id.to_string(), snapshot.name);
                let _ = all.try_set(good.unwrap_or_default().into_iter().filter(other).map(option).collect());
            });
        }
    });
    Effect::new(move |before: Option<String>| {
        let id = value.get();
        if before.is_some_and(|before| before != id) {
            rescue.wanted.set(id.parse().ok());
            rescue.look();
        }
        id
    });
    let select = move || {
        let mut options: Vec<(String, String)> = all.get();
        (!options.is_empty()).then(|| {
            options.insert(0, (String::new(), "None".to_owned()));
            view! { <Select label="Snapshot from another or unknown cluster" name="other_snapshot" value=value options=options/> }
        })
    };
    let may = rescue.cluster.with_value(|id| Session::get().may_in(Some(id), Action::ManageSnapshots));
    let file = may.then(|| rescue.file.button());
    view! {
        {move || select()}
        <div class="form-actions">{file}</div>
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{HostId, SnapshotId};

    fn host(n: u8) -> RescueWay {
        RescueWay::Survivor { host: HostId::from_random([n; 10]) }
    }

    fn snapshot(n: u8) -> RescueWay {
        RescueWay::Snapshot { snapshot: SnapshotId::from_random([n; 10]) }
    }

    fn out(way: RescueWay, refused: &str) -> WayOut {
        WayOut { way, from: "lab1".into(), loses: "nothing".into(), refused: refused.into() }
    }

    #[test]
    fn what_loses_least_is_chosen_until_somebody_chooses_and_for_as_long_as_it_is_open() {
        let ways = [out(host(1), "a checksum is wrong"), out(host(2), ""), out(snapshot(3), "")];
        let news = |wanted: Option<RescueWay>, before: &[WayOut]| News {
            before: before.to_vec(),
            now: &ways,
            wanted: wanted.as_ref().map(way_value),
        };
        assert_eq!(news(None, &[]).chosen(""), Some(way_value(&host(2))));
        assert_eq!(news(None, &ways).chosen(&way_value(&snapshot(3))), None, "it stays");
        assert_eq!(news(None, &ways).chosen(&way_value(&host(1))), Some(way_value(&host(2))), "not open any more");
        // What was brought is chosen when it comes, and not again after somebody chose another one.
        assert_eq!(news(Some(snapshot(3)), &ways[..2]).chosen(&way_value(&host(2))), Some(way_value(&snapshot(3))));
        assert_eq!(news(Some(snapshot(3)), &ways).chosen(&way_value(&host(2))), None);
        let none = News { before: Vec::new(), now: &ways[..1], wanted: None };
        assert_eq!(none.chosen(""), Some(String::new()));
    }

    #[test]
    fn older_snapshots_are_a_list_of_their_own() {
        let mut ways = vec![out(host(1), "")];
        ways.extend((1..=5).map(|n| out(snapshot(n), "")));
        ways.push(out(host(2), "no data"));
        let (shown, older) = lines(&ways);
        assert_eq!((shown.len(), older.len()), (5, 2));
        assert!(shown[0].best && !shown[1].best && shown[4].refused == "no data");
        assert!(shown[0].name.contains("Database and WAL"));
    }
}
