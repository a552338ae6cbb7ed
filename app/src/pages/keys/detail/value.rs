//! The value viewer.
//!
//! The server renders each display format as text. A masked value is not sent to the page until the user reveals it,
//! which is recorded in the audit log.

use super::selected_key::SelectedKey;
use crate::components::display::{Icon, Note, Tone};
use crate::components::forms::{Button, ButtonVariant};
use crate::components::keyed;
use crate::data::{BoxedView, memo};
use crate::pages::keys::value_editor::value_viewer;
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::keys::{TreeLine, ValueFormat, ValueView};

/// The maximum number of tree lines shown. Collapsing nodes reveals later lines.
const MAX_TREE_LINES: usize = 2000;

fn format_label(form: ValueFormat) -> &'static str {
    match form {
        ValueFormat::Text => "Text",
        ValueFormat::Json => "JSON",
        ValueFormat::Tree => "Tree",
        ValueFormat::Yaml => "YAML",
        ValueFormat::Hex => "Hex",
        ValueFormat::Base64 => "Base64",
    }
}

pub(crate) fn value(selected: SelectedKey) -> AnyView {
    let masked = memo(move || selected.view.with(|view| view.as_ref().is_some_and(|view| view.masked)));
    view! { {move || if masked.get() { masked_note(selected) } else { unmasked_value(selected) }} }.into_any()
}

/// The note that replaces a masked value, with the Reveal button.
pub(crate) fn masked_note(selected: SelectedKey) -> AnyView {
    let reveal = Callback::new(move |()| {
        selected.reveal.set(true);
        selected.reload();
    });
    view! {
        <Note tone=Tone::Info title="This value is masked">
            <p>"It may contain secrets. Revealing it is recorded in the audit log with your name and the key."</p>
            <Button label="Reveal" busy=selected.task.busy on_press=reveal/>
        </Note>
    }
    .boxed()
}

fn unmasked_value(selected: SelectedKey) -> AnyView {
    let forms = memo(move || selected.view.with(|view| view.as_ref().map(|v| (v.forms.clone(), v.form))));
    let buttons = move || {
        let (forms, current) = forms.get()?;
        Some(forms.into_iter().map(|form| format_button(selected, form, form == current)).collect_view())
    };
    let truncation = memo(move || selected.view.with(|view| view.as_ref().and_then(truncation_message)));
    let truncation = move || truncation.get().map(|message| truncation_note(selected, message));
    let hint = memo(move || selected.view.with(|view| view.as_ref().and_then(kubernetes_hint)));
    let download_url =
        routes::value_file(&selected.browser.cluster(), &selected.name(), selected.reveal.get_untracked());
    view! {
        <div class="value-head">
            <div class="value-forms" role="group" aria-label="Display format">{move || buttons()}</div>
            <a class=ButtonVariant::Bare.class() href=download_url download="">"Download"</a>
        </div>
        {move || truncation()}
        {move || hint.get().map(|hint| view! { <p class="muted">{hint}</p> }.boxed())}
        {move || selected.view.with(|view| view.as_ref().map(content))}
    }
    .boxed()
}

fn format_button(selected: SelectedKey, form: ValueFormat, is_current: bool) -> AnyView {
    let on_press = move |_| {
        selected.form.set(Some(form));
        selected.reload();
    };
    view! {
        <button type="button" class="button button-bare" aria-pressed=is_current.to_string() on:click=on_press>
            {format_label(form)}
        </button>
    }
    .boxed()
}

fn kubernetes_hint(view: &ValueView) -> Option<&'static str> {
    match (view.kubernetes.as_ref()?.encoding.as_str(), view.form) {
        ("encrypted", _) => Some("Only kube-apiserver has the key. Read the object with kubectl."),
        ("protobuf", ValueFormat::Yaml) => {
            Some("Read-only view, decoded from protobuf. Change the object with kubectl.")
        }
        _ => None,
    }
}

/// The truncation message, or `None` if the value is complete.
fn truncation_message(view: &ValueView) -> Option<String> {
    let size = view.meta.size.map_or(0, |size| size.0);
    view.truncated.then(|| format!("Value truncated. Full size: {}.", format::bytes(size)))
}

fn truncation_note(selected: SelectedKey, message: String) -> AnyView {
    let load = Callback::new(move |()| {
        selected.load_all.set(true);
        selected.reload();
    });
    let load_button =
        (!selected.load_all.get()).then(|| view! { <Button label="Load all" busy=selected.task.busy on_press=load/> });
    let download_hint = selected.load_all.get().then_some(" Download the value to see all of it.");
    view! {
        <div class="note tone-info">
            {Icon::Info.view()}
            <div><p>{message}{download_hint}</p>{load_button}</div>
        </div>
    }
    .boxed()
}

fn content(view: &ValueView) -> AnyView {
    let size = view.meta.size.map_or(0, |size| size.0);
    if size == 0 && view.text.is_empty() && view.tree.is_empty() {
        return view! { <p class="muted">"The value is empty (0 bytes)."</p> }.boxed();
    }
    match view.form {
        ValueFormat::Tree => tree(view.tree.clone()),
        ValueFormat::Json => value_viewer(view.text.clone(), "json"),
        ValueFormat::Yaml => value_viewer(view.text.clone(), "yaml"),
        ValueFormat::Text | ValueFormat::Hex | ValueFormat::Base64 => value_viewer(view.text.clone(), "any"),
    }
}

/// The indexes of the lines that are not inside a collapsed node.
fn visible_line_indexes(lines: &[TreeLine], collapsed: &[usize]) -> Vec<usize> {
    let mut visible = Vec::new();
    let mut collapsed_depth = None;
    for (index, line) in lines.iter().enumerate() {
        if collapsed_depth.is_some_and(|depth| line.depth > depth) {
            continue;
        }
        collapsed_depth = (line.has_children && collapsed.contains(&index)).then_some(line.depth);
        visible.push(index);
    }
    visible
}

fn tree(lines: Vec<TreeLine>) -> AnyView {
    let lines = StoredValue::new(lines);
    let collapsed = RwSignal::new(Vec::<usize>::new());
    let visible =
        memo(move || lines.with_value(|lines| collapsed.with(|collapsed| visible_line_indexes(lines, collapsed))));
    let line = move |index: &usize| {
        let index = *index;
        lines.with_value(|lines| {
            lines.get(index).map_or_else(|| ().into_any(), |line| line_view(line, index, collapsed))
        })
    };
    let truncation = move || {
        let hidden = visible.with(Vec::len).saturating_sub(MAX_TREE_LINES);
        (hidden > 0)
            .then(|| format!("{} not shown. Collapse some nodes, or switch to JSON.", format::plural(hidden, "line")))
    };
    view! {
        <ul class="value json-tree" aria-label="Value">
            {keyed(move || visible.with(|indexes| indexes.iter().take(MAX_TREE_LINES).copied().collect()), usize::to_string, line)}
        </ul>
        <p class="muted">{move || truncation()}</p>
    }
    .boxed()
}

fn line_view(line: &TreeLine, index: usize, collapsed: RwSignal<Vec<usize>>) -> AnyView {
    let class = format!("json-line key-depth-{}", (line.depth + 1).min(16));
    let toggle = move |_| {
        collapsed.update(|collapsed| match collapsed.iter().position(|other| *other == index) {
            Some(position) => _ = collapsed.swap_remove(position),
            None => collapsed.push(index),
        });
    };
    let open = move || collapsed.with(|collapsed| !collapsed.contains(&index)).to_string();
    let arrow = move || if collapsed.with(|collapsed| collapsed.contains(&index)) { "▸" } else { "▾" };
    let name = line.name.clone();
    let name = if line.has_children {
        view! {
            <button type="button" class="json-name" aria-expanded=open on:click=toggle>
                <span aria-hidden="true">{move || arrow()}</span>
                {name}
            </button>
        }
        .boxed()
    } else {
        view! { <span class="json-name">{name}</span> }.boxed()
    };
    view! { <li class=class>{name}<code>{line.value.clone()}</code></li> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn collapsed_node_hides_only_its_descendants() {
        let line = |depth, opens| TreeLine { depth, name: "x".into(), value: "1".into(), has_children: opens };
        let lines = [line(0, true), line(1, true), line(2, false), line(1, false), line(0, false)];
        assert_eq!(visible_line_indexes(&lines, &[]), [0, 1, 2, 3, 4]);
        assert_eq!(visible_line_indexes(&lines, &[1]), [0, 1, 3, 4]);
        assert_eq!(visible_line_indexes(&lines, &[0, 1]), [0, 4]);
        assert_eq!(visible_line_indexes(&lines, &[4]), [0, 1, 2, 3, 4], "collapsing a leaf has no effect");
    }

    #[test]
    fn truncated_value_reports_its_full_size() {
        let mut view = sample::key_value("/a", "x");
        assert_eq!(truncation_message(&view), None);
        (view.truncated, view.meta.size) = (true, Some(JsonU64(1 << 20)));
        assert_eq!(truncation_message(&view).as_deref(), Some("Value truncated. Full size: 1 MiB."));
    }
}
