//! Measuring values. Invariant: sizes are known only where they were seen, and it is said when that was; a scan reads values in
//! pieces, can be stopped between them, and asks before it reads very many.

use super::{browser::Browser, reading::Reading};
use crate::{
    components::{
        button::{Button, Look},
        problem::ProblemBox,
        task::Task,
        time,
    },
    data::{Boxed, memo},
    rpc,
};
use leptos::prelude::*;
use quorate_domain::keys::Key;

/// A scan of the values in a folder, or of all.
#[derive(Clone, Copy)]
pub(super) struct Scan {
    browser: Browser,
    folder: RwSignal<Key>,
    reading: RwSignal<Reading>,
    /// Where it goes on; none before it began and after its end.
    next: RwSignal<Option<Key>>,
    stopped: RwSignal<bool>,
    task: Task,
}

impl Scan {
    /// Nothing is measured.
    pub(super) fn new(browser: Browser) -> Self {
        Self {
            browser,
            folder: RwSignal::new(Key::default()),
            reading: RwSignal::new(Reading::default()),
            next: RwSignal::new(None),
            stopped: RwSignal::new(false),
            task: Task::new(),
        }
    }

    /// Measures the values below `folder` from its beginning.
    pub(super) fn begin(self, folder: Key) {
        if self.task.busy.get_untracked() {
            return;
        }
        self.folder.set(folder);
        self.next.set(None);
        self.reading.set(Reading::default());
        self.go_on();
    }

    fn go_on(self) {
        self.stopped.set(false);
        self.reading.update(Reading::go_on);
        self.task.run(move || async move {
            // The page may be gone at any answer.
            while let (Some(folder), Some(after)) = (self.folder.try_get_untracked(), self.next.try_get_untracked()) {
                let page = rpc::keys::scan_key_sizes(self.browser.cluster(), folder, after).await?;
                let spent = self.reading.try_update(|reading| {
                    reading.take(&page);
                    reading.is_spent()
                });
                let more = page.next.is_some();
                let _ = self.next.try_set(page.next);
                if !more || spent != Some(false) || self.stopped.try_get_untracked() != Some(false) {
                    break;
                }
            }
            if self.stopped.try_get_untracked().is_some() {
                self.browser.restart();
            }
            Ok(())
        });
    }

    /// How far it is, or how old what is known is. Offered to whoever may read values: the scan does.
    pub(super) fn view(self) -> AnyView {
        if !self.browser.rights.values {
            return ().into_any();
        }
        // Each answer changes where it goes on; the button under somebody's finger stays.
        let (busy, rest) = (self.task.busy, memo(move || self.next.with(Option::is_some)));
        let told = move || match (busy.get() || rest.get(), self.browser.index.with(|index| index.sizes_at)) {
            (true, _) => self.folder.with(|folder| measured(folder, &self.reading.get(), busy.get())).into_any(),
            (false, Some(at)) => view! { "Sizes scanned "{time::ago(at)} }.into_any(),
            (false, None) => "Some sizes have not been scanned".into_any(),
        };
        let start = Callback::new(move |()| self.begin(Key::default()));
        let go_on = Callback::new(move |()| self.go_on());
        let stop = Callback::new(move |()| self.stopped.set(true));
        let button = move || match (busy.get(), rest.get()) {
            (true, _) => view! { <Button label="Stop" look=Look::Bare on_press=stop/> }.into_any(),
            (false, true) => view! { <Button label="Continue" look=Look::Bare on_press=go_on/> }.into_any(),
            (false, false) => view! { <Button label="Scan sizes" look=Look::Bare on_press=start/> }.into_any(),
        };
        view! {
            <div class="keys-sizes">
                <span class="muted">{move || told()}</span>
                {move || button()}
            </div>
            <ProblemBox problem=self.task.problem/>
        }
        .boxed()
    }
}

/// `Measured 12 000 of 1 002 341 keys, 48 MiB read, in /app/`.
fn measured(folder: &Key, reading: &Reading, busy: bool) -> String {
    let place = if folder.is_empty() { String::new() } else { format!(", in {folder}") };
    let rest = if busy { "" } else { " · incomplete" };
    format!("Scanned {}{place}{rest}", reading.words())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_says_how_far_it_is_and_where() {
        let reading = Reading::default();
        assert_eq!(measured(&Key::default(), &reading, true), "Scanned 0 keys");
        assert_eq!(measured(&Key::raw("/app/"), &reading, false), "Scanned 0 keys, in /app/ · incomplete");
    }
}
