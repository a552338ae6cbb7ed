//! A list item for a key that differs, with an expandable value diff.
//!
//! Values are fetched for one key at a time, when it is expanded. The console refuses to compare masked values, and
//! that error is shown here.

use crate::components::RequestTask;
use crate::components::display::diff::{diff_view, summary};
use crate::components::display::{ProblemBox, Tone, badge};
use crate::data::BoxedView;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::keys::{Key, ValueDiff};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

type DiffFuture = Pin<Box<dyn Future<Output = Result<ValueDiff, AppError>>>>;

/// Fetches the value diff of a key.
pub(crate) type DiffLoader = Arc<dyn Fn(Key) -> DiffFuture + Send + Sync>;

pub(crate) fn diff_loader<F>(load_diff: impl Fn(Key) -> F + Send + Sync + 'static) -> DiffLoader
where
    F: Future<Output = Result<ValueDiff, AppError>> + 'static,
{
    Arc::new(move |key| Box::pin(load_diff(key)))
}

/// Renders a key with a badge for the kind of difference, and a note. If `load_diff` is set, the user can compare the
/// key's values on demand.
pub(crate) fn key_difference_item(
    key: &Key,
    (tone, label): (Tone, &'static str),
    note: String,
    load_diff: Option<DiffLoader>,
) -> AnyView {
    let values = load_diff.map(|load_diff| value_comparison(key.clone(), load_diff));
    view! {
        <li class="difference">
            {badge(tone, label.to_owned())}
            <bdi class="difference-key"><code>{key.to_string()}</code></bdi>
            <span class="muted">{note}</span>
            {values}
        </li>
    }
    .boxed()
}

fn value_comparison(key: Key, load_diff: DiffLoader) -> AnyView {
    let (open, task) = (RwSignal::new(false), RequestTask::new());
    let diff = RwSignal::new(None::<ValueDiff>);
    let toggle = move |_| {
        open.update(|open| *open = !*open);
        if !open.get_untracked() || diff.with_untracked(Option::is_some) {
            return;
        }
        let (key, load_diff) = (key.clone(), Arc::clone(&load_diff));
        task.load(diff, move || load_diff(key));
    };
    let diff_content = move || diff.with(|diff| diff.as_ref().map(diff_details));
    let panel = move || {
        open.get().then(|| {
            view! {
                <div class="difference-values">
                    <p class="muted" role="status">{move || task.busy.get().then_some("Loading…")}</p>
                    <ProblemBox problem=task.problem/>
                    {move || diff_content()}
                </div>
            }
            .boxed()
        })
    };
    view! {
        <button type="button" class="button button-bare" aria-expanded=move || open.get().to_string() on:click=toggle>
            "Compare values"
        </button>
        {move || panel()}
    }
    .into_any()
}

fn diff_details(diff: &ValueDiff) -> AnyView {
    view! { <p class="muted">{describe_diff(diff)}</p> {diff_view(&diff.lines)} }.into_any()
}

pub(crate) fn describe_diff(diff: &ValueDiff) -> String {
    let description = match (diff.same, diff.same_json) {
        (true, _) => "identical".to_owned(),
        (_, true) => "equivalent JSON, different bytes".to_owned(),
        _ => summary(&diff.lines),
    };
    if diff.truncated { format!("{description}; values were truncated for comparison") } else { description }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diff_summary_reports_identical_values_equivalent_json_and_truncation() {
        let mut diff = ValueDiff { lines: Vec::new(), same: false, same_json: true, truncated: true, yaml: None };
        assert!(describe_diff(&diff).contains("equivalent JSON, different bytes; values were truncated"));
        (diff.same, diff.truncated) = (true, false);
        assert_eq!(describe_diff(&diff), "identical");
    }
}
