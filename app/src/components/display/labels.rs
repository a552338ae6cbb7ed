//! Displays and edits the labels of clusters and hosts. The server's validation errors appear at the field.

use crate::components::RequestTask;
use crate::components::forms::{Field, dialog_buttons, form};
use crate::components::layout::Toasts;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::edits::EditVersion;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

/// An async callback that saves labels on the server.
pub(crate) type SaveLabels =
    Arc<dyn Fn(Vec<String>, EditVersion) -> Pin<Box<dyn Future<Output = Result<(), AppError>>>> + Send + Sync>;

/// Renders the labels, or nothing if there are none.
pub(crate) fn label_list(labels: Memo<Vec<String>>) -> AnyView {
    let list = move || {
        labels.with(|labels| {
            let item = |label: &String| view! { <li class="label">{label.clone()}</li> };
            (!labels.is_empty())
                .then(|| view! { <ul class="labels" aria-label="Labels">{labels.iter().map(item).collect_view()}</ul> })
        })
    };
    view! { {move || list()} }.into_any()
}

/// Splits the field's text on whitespace.
pub(crate) fn parse_labels(input: RwSignal<String>) -> Vec<String> {
    input.with_untracked(|input| input.split_whitespace().map(str::to_owned).collect())
}

/// A dialog form that replaces all labels.
pub(crate) fn label_form(current: &[String], open: RwSignal<bool>, save: SaveLabels) -> AnyView {
    let (input, task, toasts) = (RwSignal::new(current.join(" ")), RequestTask::new(), Toasts::get());
    let version = EditVersion::of(&current);
    let submit = Callback::new(move |()| {
        let save = Arc::clone(&save);
        task.run(move || {
            let request = save(parse_labels(input), version);
            async move {
                request.await?;
                toasts.show("Labels saved");
                let _ = open.try_set(false);
                Ok(())
            }
        });
    });
    let field = view! {
        <Field
            label="Labels"
            name="labels"
            value=input
            mono=true
            error=task.field_error("labels")
            hint="key=value, separated by spaces: env=prod team=db"
        />
    };
    form(task, submit, field.into_any(), dialog_buttons("Save", task, open))
}
