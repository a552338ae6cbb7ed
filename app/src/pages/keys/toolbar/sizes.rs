//! The scan that measures value sizes.
//!
//! Sizes are known only for scanned keys, so the scan's time is shown. The scan reads one page at a time, can be
//! stopped between pages, and pauses when its read budget is spent.

use crate::components::RequestTask;
use crate::components::display::{ProblemBox, time};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::{BoxedView, memo};
use crate::pages::keys::browser::KeyBrowser;
use crate::pages::keys::scan_progress::ScanProgress;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::keys::Key;

/// A size scan of one folder or of all keys.
#[derive(Clone, Copy)]
pub(crate) struct SizeScan {
    browser: KeyBrowser,
    folder: RwSignal<Key>,
    progress: RwSignal<ScanProgress>,
    /// The key to continue after. `None` before the scan starts and after it ends.
    next: RwSignal<Option<Key>>,
    stop_requested: RwSignal<bool>,
    task: RequestTask,
}

impl SizeScan {
    pub(crate) fn new(browser: KeyBrowser) -> Self {
        Self {
            browser,
            folder: RwSignal::new(Key::default()),
            progress: RwSignal::new(ScanProgress::default()),
            next: RwSignal::new(None),
            stop_requested: RwSignal::new(false),
            task: RequestTask::new(),
        }
    }

    /// Starts a new scan of the values under `folder`.
    pub(crate) fn start(self, folder: Key) {
        if self.task.busy.get_untracked() {
            return;
        }
        self.folder.set(folder);
        self.next.set(None);
        self.progress.set(ScanProgress::default());
        self.resume();
    }

    fn resume(self) {
        self.stop_requested.set(false);
        self.progress.update(ScanProgress::resume);
        self.task.run(move || async move {
            // The page may close during any request.
            while let (Some(folder), Some(after)) = (self.folder.try_get_untracked(), self.next.try_get_untracked()) {
                let page = rpc::keys::scan_key_sizes(self.browser.cluster(), folder, after).await?;
                let is_over_budget = self.progress.try_update(|progress| {
                    progress.add_page(&page);
                    progress.is_budget_spent()
                });
                let has_more = page.next.is_some();
                let _ = self.next.try_set(page.next);
                if !has_more || is_over_budget != Some(false) || self.stop_requested.try_get_untracked() != Some(false)
                {
                    break;
                }
            }
            if self.stop_requested.try_get_untracked().is_some() {
                self.browser.reload();
            }
            Ok(())
        });
    }

    /// Shows the scan's progress, or the time of the last scan. Requires permission to read values, because the scan
    /// reads them.
    pub(crate) fn view(self) -> AnyView {
        if !self.browser.permissions.can_read_values {
            return ().into_any();
        }
        // Memoized, so that each response does not recreate the button that the user is about to press.
        let (busy, has_more) = (self.task.busy, memo(move || self.next.with(Option::is_some)));
        let status = move || match (busy.get() || has_more.get(), self.browser.index.with(|index| index.sizes_at)) {
            (true, _) => {
                self.folder.with(|folder| scan_status_text(folder, &self.progress.get(), busy.get())).into_any()
            }
            (false, Some(at)) => view! { "Sizes scanned "{time::ago(at)} }.into_any(),
            (false, None) => "Some sizes have not been scanned".into_any(),
        };
        let start = Callback::new(move |()| self.start(Key::default()));
        let resume = Callback::new(move |()| self.resume());
        let stop = Callback::new(move |()| self.stop_requested.set(true));
        let button = move || match (busy.get(), has_more.get()) {
            (true, _) => view! { <Button label="Stop" variant=ButtonVariant::Bare on_press=stop/> }.into_any(),
            (false, true) => {
                view! { <Button label="Continue" variant=ButtonVariant::Bare on_press=resume/> }.into_any()
            }
            (false, false) => {
                view! { <Button label="Scan sizes" variant=ButtonVariant::Bare on_press=start/> }.into_any()
            }
        };
        view! {
            <div class="keys-sizes">
                <span class="muted">{move || status()}</span>
                {move || button()}
            </div>
            <ProblemBox problem=self.task.problem/>
        }
        .boxed()
    }
}

/// Formats the status, such as `Scanned 12 000 of 1 002 341 keys, 48 MiB read, in /app/`.
fn scan_status_text(folder: &Key, progress: &ScanProgress, busy: bool) -> String {
    let scope = if folder.is_empty() { String::new() } else { format!(", in {folder}") };
    let incomplete = if busy { "" } else { " · incomplete" };
    format!("Scanned {}{scope}{incomplete}", progress.summary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_status_shows_the_progress_and_folder() {
        let progress = ScanProgress::default();
        assert_eq!(scan_status_text(&Key::default(), &progress, true), "Scanned 0 keys");
        assert_eq!(scan_status_text(&Key::raw("/app/"), &progress, false), "Scanned 0 keys, in /app/ · incomplete");
    }
}
