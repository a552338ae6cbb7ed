//! File upload with a drop zone and a progress bar.
//!
//! The file is sent as the body of one `XMLHttpRequest`, so it is never loaded into the page's memory. The request is
//! same-origin and carries the session cookie, so it needs no other credentials.

use super::button::Button;
use crate::data::BoxedView;
use crate::error::AppError;
use crate::format;
use crate::rpc::{decode_response, network_error};
use js_sys::Promise;
use leptos::prelude::*;
use leptos::{ev, html};
use send_wrapper::SendWrapper;
use serde::de::DeserializeOwned;
use wasm_bindgen::closure::Closure;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::{File, FileList, ProgressEvent, XmlHttpRequest};

/// The selected file and the state of its upload.
#[derive(Clone, Copy)]
pub(crate) struct Upload {
    /// Bytes sent and total bytes. `None` while no upload is running.
    pub(crate) progress: RwSignal<Option<(u64, u64)>>,
    file: RwSignal<Option<SendWrapper<File>>>,
    /// Whether a file is being dragged over the drop zone.
    drag_over: RwSignal<bool>,
    request: StoredValue<Option<SendWrapper<XmlHttpRequest>>>,
    cancelled: StoredValue<bool>,
}

impl Upload {
    pub(crate) fn new() -> Self {
        let upload = Self {
            progress: RwSignal::new(None),
            file: RwSignal::new(None),
            drag_over: RwSignal::new(false),
            request: StoredValue::new(None),
            cancelled: StoredValue::new(false),
        };
        on_cleanup(move || upload.cancel());
        upload
    }

    /// Returns the selected file's name and size, or `None` if there is no file or the page was unmounted.
    pub(crate) fn selected_file(self) -> Option<(String, u64)> {
        self.file.try_with_untracked(|file| file.as_ref().map(|file| (file.name(), size_to_bytes(file.size()))))?
    }

    /// Aborts the upload. The console discards the partial file.
    pub(crate) fn cancel(self) {
        let _ = self.cancelled.try_set_value(true);
        if let Some(Some(request)) = self.request.try_get_value() {
            let _ = request.abort();
        }
    }

    /// Uploads the selected file to `path` and returns the decoded response, or `None` if the upload was cancelled.
    pub(crate) async fn send<T: DeserializeOwned>(self, path: &str) -> Result<Option<T>, AppError> {
        match self.send_raw(path).await? {
            Some((ok, text)) => decode_response(ok, &text).map(Some),
            None => Ok(None),
        }
    }

    /// Returns whether the upload succeeded, and the response body.
    async fn send_raw(self, path: &str) -> Result<Option<(bool, String)>, AppError> {
        let Some(Some(file)) = self.file.try_get_untracked() else { return Ok(None) };
        let _ = self.cancelled.try_set_value(false);
        let _ = self.progress.try_set(Some((0, size_to_bytes(file.size()))));
        let response = self.post(path, &file).await;
        let _ = self.progress.try_set(None);
        let _ = self.request.try_set_value(None);
        if self.cancelled.try_get_value() != Some(false) {
            return Ok(None);
        }
        let (status, text) = response.map_err(|_| network_error())?;
        if status == 0 { Err(network_error()) } else { Ok(Some(((200..300).contains(&status), text))) }
    }

    /// Returns the response status and body. The status is 0 if there was no response.
    async fn post(self, path: &str, file: &File) -> Result<(u16, String), JsValue> {
        let request = XmlHttpRequest::new()?;
        request.open("POST", path)?;
        let on_progress = Closure::<dyn FnMut(ProgressEvent)>::new(move |event: ProgressEvent| {
            let _ = self.progress.try_set(Some((size_to_bytes(event.loaded()), size_to_bytes(event.total()))));
        });
        request.upload()?.set_onprogress(Some(on_progress.as_ref().unchecked_ref()));
        // `loadend` fires after a response, an error or an abort.
        let ended = Promise::new(&mut |resolve, _| request.set_onloadend(Some(&resolve)));
        let _ = self.request.try_set_value(Some(SendWrapper::new(request.clone())));
        request.send_with_opt_blob(Some(file))?;
        JsFuture::from(ended).await?;
        Ok((request.status()?, request.response_text()?.unwrap_or_default()))
    }

    /// Renders the drop zone, or the progress during an upload. `on_select` should start the upload. `processing_text`
    /// describes how the console processes the uploaded file.
    pub(crate) fn view(self, on_select: Callback<()>, processing_text: &'static str) -> AnyView {
        let content = move || match self.progress.get() {
            Some(progress) => self.progress_view(progress, processing_text),
            None => self.drop_zone(on_select),
        };
        view! { {move || content()} }.into_any()
    }

    fn drop_zone(self, on_select: Callback<()>) -> AnyView {
        let input = NodeRef::<html::Input>::new();
        let select_file = move |files: Option<FileList>| {
            if let Some(file) = files.and_then(|files| files.get(0)) {
                self.file.set(Some(SendWrapper::new(file)));
                on_select.try_run(());
            }
        };
        let on_change = move |_| {
            if let Some(input) = input.get_untracked() {
                select_file(input.files());
            }
        };
        let on_drop = move |event: ev::DragEvent| {
            event.prevent_default();
            self.drag_over.set(false);
            select_file(event.data_transfer().and_then(|transfer| transfer.files()));
        };
        view! {
            <label
                class="drop-place"
                class:drop-over=move || self.drag_over.get()
                on:dragover=move |event| {
                    event.prevent_default();
                    self.drag_over.set(true);
                }
                on:dragleave=move |_| self.drag_over.set(false)
                on:drop=on_drop
            >
                <span>"Drop a file here, or choose one"</span>
                <input node_ref=input type="file" name="file" on:change=on_change/>
            </label>
        }
        .into_any()
    }

    fn progress_view(self, (sent, total): (u64, u64), processing_text: &'static str) -> AnyView {
        let cancel = Callback::new(move |()| self.cancel());
        let name = self.selected_file().map(|(name, _)| name);
        view! {
            <div class="upload">
                <p role="status"><bdi>{name}</bdi>" "{progress_message(sent, total, processing_text)}</p>
                <progress aria-label="Upload progress" value=sent.to_string() max=total.max(1).to_string()></progress>
                <Button label="Cancel" on_press=cancel/>
            </div>
        }
        .boxed()
    }
}

/// Converts a JavaScript size to bytes. JavaScript reports sizes as floats, which are exact for any realistic file
/// size.
fn size_to_bytes(number: f64) -> u64 {
    number as u64
}

/// Describes the progress. After the last byte it shows `processing_text`, because the console still has to read the file.
fn progress_message(sent: u64, total: u64, processing_text: &str) -> String {
    if total > 0 && sent >= total {
        return format!("{} uploaded; {processing_text}…", format::bytes(total));
    }
    format!("{} of {} uploaded", format::bytes(sent), format::bytes(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_message_shows_uploaded_bytes_and_names_the_next_step_when_complete() {
        let message = |sent, total| progress_message(sent, total, "verifying");
        assert_eq!(message(1 << 20, 3 << 20), "1 MiB of 3 MiB uploaded");
        assert_eq!(message(3 << 20, 3 << 20), "3 MiB uploaded; verifying…");
        assert_eq!(message(0, 0), "0 B of 0 B uploaded");
    }
}
