//! The dialog of a cluster's saved key exports: uploads, and the copies that operations store before they change keys.
//!
//! The list is loaded when the dialog opens. Deletion needs confirmation, because a file may be the only way to restore
//! its keys.

use crate::components::display::{ProblemBox, time};
use crate::components::forms::{Button, ButtonVariant, CheckBox, close_dialog_button, link_button};
use crate::components::layout::{Dialog, Toasts};
use crate::components::{RequestTask, keyed};
use crate::data::BoxedView;
use crate::pages::keys::browser::KeyBrowser;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::keys::KeyFile;
use quorate_domain::{KeyFileId, OperationId};

pub(crate) fn dialog(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    view! { <Dialog open=open title="Saved key files">{move || content(browser, open)}</Dialog> }.boxed()
}

#[derive(Clone, Copy)]
struct SavedFilesState {
    browser: KeyBrowser,
    files: RwSignal<Option<Vec<KeyFile>>>,
    reveal: RwSignal<bool>,
    /// The file whose deletion awaits confirmation.
    deleting: RwSignal<Option<KeyFileId>>,
    task: RequestTask,
    toasts: Toasts,
}

fn content(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    let state = SavedFilesState {
        browser,
        files: RwSignal::new(None),
        reveal: RwSignal::new(false),
        deleting: RwSignal::new(None),
        task: RequestTask::new(),
        toasts: Toasts::get(),
    };
    let load_task = RequestTask::new();
    load_task.load(state.files, move || rpc::keys::key_files(browser.cluster()));
    let status = move || state.files.with(|files| list_status_text(files.as_deref(), load_task.busy.get()));
    let reveal = browser.permissions.can_read_values.then(|| {
        let label = "Include masked values in downloads (recorded in the audit log)";
        view! { <CheckBox label=label name="kept_reveal" value=state.reveal/> }
    });
    view! {
        <p class="muted" role="status">{move || status()}</p>
        <ProblemBox problem=load_task.problem/>
        <ProblemBox problem=state.task.problem/>
        <ul class="kept-files">
            {keyed(
                move || state.files.get().unwrap_or_default(),
                |file: &KeyFile| file.id.to_string(),
                move |file| state.file_row(file),
            )}
        </ul>
        {reveal}
        <div class="form-actions">{close_dialog_button("Close", open)}</div>
    }
    .into_any()
}

impl SavedFilesState {
    fn file_row(self, file: &KeyFile) -> AnyView {
        let cluster = self.browser.cluster();
        let import = self.browser.permissions.can_run_operations.then(|| {
            link_button(ButtonVariant::Bare, routes::import_stored_file(&cluster, &file.id), "Use for import")
        });
        let id = StoredValue::new(file.id.clone());
        let link = move || id.with_value(|id| routes::key_file(&cluster, id, self.reveal.get()));
        let can_read_values = self.browser.permissions.can_read_values;
        let download = can_read_values
            .then(|| view! { <a class=ButtonVariant::Bare.class() href={move || link()} download="">"Download"</a> });
        let on_delete = Callback::new(move |()| self.deleting.set(Some(id.get_value())));
        let is_confirming = move || self.deleting.with(|deleting| id.with_value(|id| deleting.as_ref() == Some(id)));
        view! {
            <li class="kept-file">
                <p class="kept-file-name"><bdi>{file.name.clone()}</bdi></p>
                <p class="muted">{file_size_text(file)}</p>
                <p class="muted">
                    {origin(file)}" · by "{creator_label(file)}" "{time::ago(file.at)}" · expires "{time::absolute(file.until)}
                </p>
                <div class="form-actions">
                    {download}
                    {import}
                    <Button label="Delete…" variant=ButtonVariant::Bare on_press=on_delete/>
                </div>
                {move || is_confirming().then(|| self.delete_confirmation(id.get_value()))}
            </li>
        }
        .boxed()
    }

    fn delete_confirmation(self, id: KeyFileId) -> AnyView {
        let delete = self.task.callback(move || async move {
            rpc::keys::delete_key_file(self.browser.cluster(), id.clone()).await?;
            self.toasts.show("File deleted");
            let _ = self.deleting.try_set(None);
            let _ = self.files.try_update(|files| {
                if let Some(files) = files {
                    files.retain(|file| file.id != id);
                }
            });
            Ok(())
        });
        let cancel = Callback::new(move |()| self.deleting.set(None));
        view! {
            <div class="note tone-risk" role="group" aria-label="Confirm deletion">
                <div>
                    <p>"Delete this file? You will no longer be able to restore keys from it."</p>
                    <div class="form-actions">
                        <Button label="Delete" variant=ButtonVariant::Danger busy=self.task.busy on_press=delete/>
                        <Button label="Cancel" on_press=cancel/>
                    </div>
                </div>
            </div>
        }
        .boxed()
    }
}

fn list_status_text(files: Option<&[KeyFile]>, busy: bool) -> &'static str {
    match files {
        None if busy => "Loading…",
        None => "",
        Some([]) => "No saved files. Uploads, and copies of keys saved before a change, are kept here for 7 days.",
        Some(_) => {
            "Files for this cluster, stored encrypted, newest first. The oldest uploads are deleted when space is \
         needed."
        }
    }
}

/// Formats a file's key count and size, such as `1 204 keys, 3 MiB`.
pub(crate) fn file_size_text(file: &KeyFile) -> String {
    let keys = if file.keys.0 == 1 { "1 key".to_owned() } else { format!("{} keys", format::count(file.keys.0)) };
    format!("{keys}, {}", format::bytes(file.bytes.0))
}

/// The file's purpose and the ID of the operation that saved it. `None` if the file was not saved by an operation.
fn source_operation(file: &KeyFile) -> Option<(String, OperationId)> {
    let (_, operation) = file.origin.rsplit_once(' ')?;
    Some((format::key_file_origin_label(&file.origin), operation.parse().ok()?))
}

fn origin(file: &KeyFile) -> AnyView {
    match source_operation(file) {
        Some((purpose, operation)) => view! { <a href=routes::operation(&operation)>{purpose}</a> }.into_any(),
        None => file.origin.clone().into_any(),
    }
}

/// The file's creator. For a file that an operation saved, this is just "the operation", because the file's origin
/// label already links to that operation.
fn creator_label(file: &KeyFile) -> String {
    if source_operation(file).is_some() { "the operation".to_owned() } else { file.actor.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn shows_the_origin_and_creator_of_a_file() {
        let operation = OperationId::from_random([2; 10]);
        let mut file = sample::key_file();
        assert_eq!((source_operation(&file), creator_label(&file)), (None, "anna".to_owned()));
        file.origin = format!("before delete_keys {operation}");
        assert_eq!(source_operation(&file), Some(("backup before deletion".to_owned(), operation)));
        assert_eq!(creator_label(&file), "the operation");
        assert_eq!(file_size_text(&file), "3 keys, 2 KiB");
    }

    #[test]
    fn list_status_describes_empty_and_loading_lists() {
        assert!(list_status_text(Some(&[]), false).starts_with("No saved files."));
        assert_eq!((list_status_text(None, true), list_status_text(None, false)), ("Loading…", ""));
    }
}
