//! What an import would do, before there is a plan: counts, problems by line, and the keys that differ. Invariant: it is of the file
//! and the mode that are chosen now; an answer to another question is dropped. A file is looked through a part at a time, so that it can
//! be stopped; the import itself needs none of it.

use super::Importing;
use crate::{
    components::{
        badge::Tone,
        button::{Button, Look},
        empty::empty_state,
        icon::Icon,
        key_difference::{asking, difference},
        keyed::keyed,
        problem::ProblemBox,
        task::Task,
    },
    data::{Boxed, memo},
    format, rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    Action, KeyFileId,
    keys::{FilePlace, ImportChange, ImportMode, ImportPreview, ImportWhat, PreviewQuery},
    wide::Wide,
};

/// Problems that are shown.
const PROBLEMS: usize = 100;

/// A preview as it is being read.
#[derive(Clone, Copy)]
pub(super) struct Preview {
    told: RwSignal<Option<ImportPreview>>,
    stopped: RwSignal<bool>,
    task: Task,
    /// Names more keys. It is another task: a choice that is made meanwhile is asked about at once.
    naming: Task,
}

/// What is previewed.
type Wanted = (KeyFileId, ImportMode);

impl Preview {
    /// Nothing was asked.
    pub(super) fn new() -> Self {
        Self { told: RwSignal::new(None), stopped: RwSignal::new(false), task: Task::new(), naming: Task::new() }
    }

    /// Asks about what `importing` has chosen from its beginning; and on and on, as long as something else is chosen meanwhile.
    pub(super) fn ask(self, importing: Importing) {
        self.told.set(None);
        self.go_on(importing);
    }

    fn go_on(self, importing: Importing) {
        self.stopped.set(false);
        self.task.run(move || async move {
            while let (Some((file, mode)), Some(from)) = (importing.wanted(), self.from()) {
                let query = PreviewQuery { mode, from, names: false };
                let told = rpc::keys::preview_import(importing.cluster.get_value(), file.clone(), query).await;
                // Of another choice nothing was told yet: that one begins anew.
                if importing.wanted() != Some((file, mode)) || self.from() != Some(from) {
                    continue;
                }
                let told = told?;
                let more = told.next.is_some();
                let _ = self.told.try_update(|known| add(known.get_or_insert_default(), told));
                if !more || self.stopped.try_get_untracked() != Some(false) {
                    break;
                }
            }
            Ok(())
        });
    }

    /// Where the next question begins; none when the page is gone.
    fn from(self) -> Option<Option<FilePlace>> {
        self.told.try_with_untracked(|told| told.as_ref().and_then(|told| told.next))
    }

    /// Names the next keys that differ.
    fn more(self, importing: Importing, (file, mode): Wanted, from: FilePlace) {
        self.naming.run(move || {
            let file = file.clone();
            async move {
                let query = PreviewQuery { mode, from: Some(from), names: true };
                let next = rpc::keys::preview_import(importing.cluster.get_value(), file.clone(), query).await?;
                if importing.wanted() == Some((file, mode)) {
                    let _ = self.told.try_update(|told| {
                        if let Some(told) = told {
                            name(told, next);
                        }
                    });
                }
                Ok(())
            }
        });
    }

    /// The panel.
    pub(super) fn view(self, importing: Importing) -> AnyView {
        let progress =
            memo(move || self.told.with(|told| told.as_ref().map_or((0, 0), |told| (told.looked.0, told.of.0))));
        let rest = memo(move || self.told.with(|told| told.as_ref().is_some_and(|told| told.next.is_some())));
        let stop = Callback::new(move |()| self.stopped.set(true));
        let go_on = Callback::new(move |()| self.go_on(importing));
        let state = memo(move || (self.task.busy.get(), rest.get()));
        let running = move || {
            match state.get() {
            (true, false) => view! { <p class="muted">"Comparing the file with the cluster…"</p> }.boxed(),
            (true, true) => {
                let (looked, of) = (move || progress.get().0.to_string(), move || progress.get().1.max(1).to_string());
                view! {
                    <div class="compare-run">
                        <progress value={move || looked()} max={move || of()} aria-label="Records checked"></progress>
                        <span class="muted">{move || looked_words(progress.get())}</span>
                        <Button label="Stop" on_press=stop/>
                    </div>
                }
                .boxed()
            }
            (false, true) => view! {
                <div class="compare-run">
                    <span class="muted">{move || looked_words(progress.get())}". You can start the import without finishing the preview."</span>
                    <Button label="Continue" on_press=go_on/>
                </div>
            }
            .boxed(),
            (false, false) => ().into_any(),
        }
        };
        let counts = memo(move || self.told.with(|told| told.as_ref().map(words)));
        let idle = memo(move || self.told.with(|told| told.as_ref().is_some_and(idle)));
        let idle = move || {
            idle.get().then(|| {
                empty_state("No changes", "No keys would be created or overwritten in this mode.", ().into_any())
            })
        };
        let problems =
            memo(move || self.told.with(|told| told.as_ref().map_or_else(Vec::new, |told| told.problems.clone())));
        let wrong = move || problems.with(|problems| (!problems.is_empty()).then(|| problem_list(problems)));
        let items = move || self.told.with(|told| told.as_ref().map_or_else(Vec::new, |told| told.sample.clone()));
        let next = memo(move || self.told.with(|told| told.as_ref().and_then(|told| told.unnamed)));
        let more = Callback::new(move |()| {
            if let (Some(wanted), Some(from)) = (importing.wanted(), next.get_untracked()) {
                self.more(importing, wanted, from);
            }
        });
        let more = move || {
            next.get()
                .map(|_| view! { <Button label="Show more" look=Look::Bare busy=self.naming.busy on_press=more/> })
        };
        let cluster = importing.cluster.get_value();
        let values = Session::get().may_in(Some(&cluster), Action::ReadValues);
        view! {
            <section class="panel" aria-label="Preview">
                <h2>"Preview"</h2>
                <ProblemBox problem=self.task.problem/>
                <p role="status">{move || counts.get()}</p>
                {move || running()}
                {move || wrong()}
                {move || idle()}
                <ul class="differences">
                    {keyed(
                        items,
                        |change: &ImportChange| format!("{} {}", change.what.as_str(), change.key),
                        move |change| line(importing, change, values),
                    )}
                </ul>
                <ProblemBox problem=self.naming.problem/>
                {move || more()}
            </section>
        }
        .boxed()
    }
}

/// Adds what was seen in the next part of the file.
fn add(told: &mut ImportPreview, next: ImportPreview) {
    let ImportPreview { looked, of, adds, changes, same, skipped, problems, sample, unnamed, next, parsed: _ } = next;
    for (sum, more) in [
        (&mut told.looked, looked),
        (&mut told.adds, adds),
        (&mut told.changes, changes),
        (&mut told.same, same),
        (&mut told.skipped, skipped),
    ] {
        sum.0 += more.0;
    }
    told.problems.extend(problems);
    told.problems.truncate(PROBLEMS);
    // After a gap in the names, more of them would hide it.
    if told.unnamed.is_none() {
        told.sample.extend(sample);
        told.unnamed = unnamed;
    }
    (told.of, told.next) = (of, next);
}

/// Adds the names of the next keys, which are counted already.
fn name(told: &mut ImportPreview, next: ImportPreview) {
    told.sample.extend(next.sample);
    told.unnamed = next.next;
}

/// `Looked at 340 000 of 1 000 000 records`.
fn looked_words((looked, of): (u64, u64)) -> String {
    format!("Checked {} of {} records", format::count(looked), format::count(of))
}

fn line(importing: Importing, change: &ImportChange, values: bool) -> AnyView {
    let (tone, words) = match change.what {
        ImportWhat::Add => (Tone::Ok, "create"),
        ImportWhat::Change => (Tone::Risk, "overwrite"),
        ImportWhat::Same => (Tone::Quiet, "unchanged"),
        ImportWhat::Skip => (Tone::Quiet, "skip"),
    };
    let file = importing.wanted().map(|(file, _)| file).filter(|_| values);
    let ask =
        file.map(|file| asking(move |key| rpc::keys::import_diff(importing.cluster.get_value(), file.clone(), key)));
    difference(&change.key, (tone, words), format!("line {}", format::count(change.line.0)), ask)
}

fn problem_list(problems: &[(Wide, String)]) -> AnyView {
    let lines = problems
        .iter()
        .map(|(line, why)| view! { <li>{format!("Line {}: {why}", line.0)}</li> }.boxed())
        .collect_view();
    view! {
        <div class="note tone-bad" role="group" aria-label="Problems">
            {Icon::Bad.view()}
            <div>
                <p class="note-title">"These lines cannot be imported. Fix or remove them, then upload the file again."</p>
                <ul class="import-problems">{lines}</ul>
            </div>
        </div>
    }
    .boxed()
}

/// `3 are made · 2 are replaced · 10 have their value already · 1 stays`.
fn words(told: &ImportPreview) -> String {
    let counts =
        [(told.adds, "to create"), (told.changes, "to overwrite"), (told.skipped, "to skip"), (told.same, "unchanged")];
    counts.map(|(count, words)| format!("{} {words}", format::count(count.0))).join(" · ")
}

/// Nothing is wrong, and nothing would be done.
fn idle(told: &ImportPreview) -> bool {
    told.next.is_none() && told.adds.0 + told.changes.0 == 0 && told.problems.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::keys::Key;

    fn place(skip: u32) -> Option<FilePlace> {
        Some(FilePlace { skip, ..FilePlace::default() })
    }

    fn part(names: &[&str], unnamed: Option<FilePlace>, next: Option<FilePlace>) -> ImportPreview {
        let change = |name: &&str| ImportChange { key: Key::raw(name), what: ImportWhat::Add, line: Wide(1) };
        let sample = names.iter().map(change).collect();
        let (looked, of) = (Wide(1000), Wide(3000));
        ImportPreview { looked, of, adds: Wide(300), sample, unnamed, next, ..ImportPreview::default() }
    }

    #[test]
    fn parts_of_a_file_add_up_and_names_go_on_where_they_ended() {
        let mut told = ImportPreview::default();
        add(&mut told, part(&["a"], None, place(1)));
        add(&mut told, part(&["b"], place(7), place(2)));
        add(&mut told, part(&["z"], None, None));
        assert_eq!((told.looked, told.adds, told.next, told.unnamed), (Wide(3000), Wide(900), None, place(7)));
        assert_eq!(told.sample.len(), 2, "between b and z there are others");
        name(&mut told, part(&["c", "d"], None, place(9)));
        assert_eq!((told.sample.len(), told.unnamed, told.adds), (4, place(9), Wide(900)));
        name(&mut told, part(&["z"], None, None));
        assert_eq!((told.sample.len(), told.unnamed), (5, None));
        let said = words(&told).replace('\u{202f}', " ");
        let counts = "900 to create · 0 to overwrite · 0 to skip · 0 unchanged";
        assert_eq!(said, counts);
        let looked = looked_words((told.looked.0, told.of.0)).replace('\u{202f}', " ");
        assert_eq!(looked, "Checked 3 000 of 3 000 records");
    }

    #[test]
    fn a_file_that_changes_nothing_is_told_from_one_that_is_wrong() {
        let mut told = ImportPreview { skipped: Wide(3), ..ImportPreview::default() };
        assert!(idle(&told));
        told.problems.push((Wide(17), "the key is empty".into()));
        assert!(!idle(&told));
    }
}
