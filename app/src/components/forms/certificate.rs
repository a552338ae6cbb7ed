//! Fields for certificates and keys, which a user can paste or load from a file.

use super::field::{Field, TextArea};
use crate::components::RequestTask;
use crate::data::BoxedView;
use js_sys::Uint8Array;
use leptos::html;
use leptos::prelude::*;
use leptos::task::spawn_local;
use wasm_bindgen_futures::JsFuture;
use web_sys::File;

/// The maximum file size. It leaves room for an operating system's complete CA bundle, which is about 250 KiB.
const MAX_FILE_BYTES: f64 = 1_048_576.0;

/// A text area with a file chooser. A binary file appears as Base64, which the server decodes.
#[component]
pub(crate) fn CertificateField(
    label: &'static str,
    name: &'static str,
    value: RwSignal<String>,
    #[prop(optional, into)] error: Signal<Option<String>>,
    #[prop(optional)] hint: &'static str,
    #[prop(default = 4)] rows: u32,
) -> AnyView {
    let input = NodeRef::<html::Input>::new();
    let unreadable = RwSignal::new(false);
    let on_change = move |_| {
        let Some(input) = input.get_untracked() else { return };
        let Some(file) = input.files().and_then(|files| files.get(0)) else { return };
        spawn_local(async move {
            let text = read_text_or_base64(&file).await;
            let _ = unreadable.try_set(text.is_none());
            if let Some(text) = text {
                let _ = value.try_set(text);
            }
        });
    };
    let message = Signal::derive(move || {
        if unreadable.get() {
            Some("Cannot read the file. Choose a file of at most 1 MiB".to_owned())
        } else {
            error.get()
        }
    });
    view! {
        <div class="certificate-field" on:input=move |_| unreadable.set(false)>
            <TextArea label=label name=name value=value error=message hint=hint rows=rows/>
            <input node_ref=input type="file" aria-label="Load from a file" aria-controls=format!("field-{name}") on:change=on_change/>
        </div>
    }
    .boxed()
}

pub(crate) fn passphrase_field(name: &'static str, value: RwSignal<String>, task: RequestTask) -> AnyView {
    view! {
        <Field label="Passphrase" name=name kind="password" value=value error=task.field_error("passphrase") hint="Only for an encrypted key or a PKCS#12 file. It is not stored."/>
    }
    .boxed()
}

async fn read_text_or_base64(file: &File) -> Option<String> {
    if file.size() > MAX_FILE_BYTES {
        return None;
    }
    let buffer = JsFuture::from(file.array_buffer()).await.ok()?;
    match String::from_utf8(Uint8Array::new(&buffer).to_vec()) {
        Ok(text) => Some(text),
        Err(binary) => window().btoa(&binary.as_bytes().iter().copied().map(char::from).collect::<String>()).ok(),
    }
}
