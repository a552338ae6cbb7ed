//! Table cells. A cell's value determines how it is displayed, sorted and searched.

use crate::components::display::badge::{Tone, badge};
use crate::components::display::bar::stacked_bar;
use crate::components::display::copy::copyable_id;
use crate::components::display::icon::Icon;
use crate::components::display::time;
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::BoxedView;
use crate::sorting::natural_cmp;
use leptos::prelude::*;
use quorate_domain::Timestamp;
use std::cmp::Ordering;

/// A button in a row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RowAction {
    /// Passed to the table's `on_action` callback.
    pub(crate) id: &'static str,
    pub(crate) label: &'static str,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    /// No value. Shown as a dash.
    Empty,
    Text(String),
    /// Secondary text.
    Muted(String),
    /// Monospaced text, such as an address, path or key.
    Mono(String),
    /// Text with a note below it.
    TextNote {
        text: String,
        note: String,
    },
    /// A link within the console.
    Link {
        href: String,
        text: String,
    },
    /// A link with a note below it.
    LinkNote {
        href: String,
        text: String,
        note: String,
    },
    /// A link with a note, a status badge and labels.
    AnnotatedLink {
        href: String,
        text: String,
        note: String,
        state: Option<String>,
        labels: Vec<String>,
    },
    /// An ID that is copied on click.
    Id(String),
    /// Sorted by `value` and displayed as `text`.
    Number {
        value: u64,
        text: String,
    },
    Badge {
        tone: Tone,
        text: String,
    },
    /// A past time, shown as "4 min".
    Age(Timestamp),
    /// A past time, shown as "4 min ago".
    Ago(Timestamp),
    /// Like `Ago`, with a note below it.
    AgoNote {
        at: Timestamp,
        note: String,
    },
    /// A future time, shown as "in 4 min".
    Until(Timestamp),
    /// A bar that shows `value` as a fraction of `max`.
    Meter {
        value: u64,
        max: u64,
        text: String,
    },
    /// A [`stacked_bar`] of the `segments`, sorted by `value` and labelled with `text`.
    Bar {
        value: u64,
        segments: Vec<(&'static str, u64)>,
        max: u64,
        text: String,
    },
    /// The name of the leader, with its icon.
    Leader(String),
    Actions(Vec<RowAction>),
    /// An action that opens another page.
    LinkButton {
        variant: ButtonVariant,
        href: String,
        label: &'static str,
    },
}

impl Cell {
    /// A number displayed with digit grouping.
    pub(crate) fn count(value: u64) -> Self {
        Self::Number { value, text: crate::format::count(value) }
    }

    /// A size displayed with its unit.
    pub(crate) fn bytes(value: u64) -> Self {
        Self::Number { value, text: crate::format::bytes(value) }
    }

    pub(crate) fn badge(tone: Tone, text: impl Into<String>) -> Self {
        Self::Badge { tone, text: text.into() }
    }

    /// Returns a text cell, or `Empty` if the text is empty.
    pub(crate) fn text_or_dash(text: impl Into<String>) -> Self {
        let text = text.into();
        if text.is_empty() { Self::Empty } else { Self::Text(text) }
    }

    /// The text that the table's filter matches.
    pub(crate) fn search_text(&self) -> String {
        match self {
            Self::Empty | Self::Actions(_) | Self::LinkButton { .. } => String::new(),
            Self::Text(t) | Self::Muted(t) | Self::Mono(t) | Self::Id(t) => t.clone(),
            Self::Leader(t) => format!("{t} leader"),
            Self::Link { text, .. }
            | Self::Number { text, .. }
            | Self::Badge { text, .. }
            | Self::Bar { text, .. }
            | Self::Meter { text, .. } => text.clone(),
            Self::TextNote { text, note }
            | Self::LinkNote { text, note, .. }
            | Self::AnnotatedLink { text, note, .. } => format!("{text} {note}"),
            Self::Age(at) | Self::Ago(at) | Self::Until(at) => crate::format::time(*at),
            Self::AgoNote { at, note } => format!("{} {note}", crate::format::time(*at)),
        }
    }

    /// Compares two cells of the same column. `Empty` sorts first.
    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Empty, Self::Empty) => Ordering::Equal,
            (Self::Empty, _) => Ordering::Less,
            (_, Self::Empty) => Ordering::Greater,
            (
                Self::Number { value: a, .. } | Self::Meter { value: a, .. } | Self::Bar { value: a, .. },
                Self::Number { value: b, .. } | Self::Meter { value: b, .. } | Self::Bar { value: b, .. },
            ) => a.cmp(b),
            (Self::Badge { tone: a, text: x }, Self::Badge { tone: b, text: y }) => a.cmp(b).then_with(|| x.cmp(y)),
            (a, b) if a.timestamp().is_some() && b.timestamp().is_some() => a.timestamp().cmp(&b.timestamp()),
            (a, b) => natural_cmp(&a.search_text(), &b.search_text()),
        }
    }

    fn timestamp(&self) -> Option<Timestamp> {
        match self {
            Self::Age(at) | Self::Ago(at) | Self::Until(at) | Self::AgoNote { at, .. } => Some(*at),
            _ => None,
        }
    }

    /// Renders the cell without action buttons.
    pub(crate) fn view(self) -> AnyView {
        self.view_with_actions(None)
    }

    /// Renders the cell. `handler` holds the callback for action buttons, and the row key that is passed to the
    /// callback.
    pub(crate) fn view_with_actions(self, handler: Option<(Callback<(String, &'static str)>, String)>) -> AnyView {
        match self {
            Self::Empty => view! { <span class="muted" aria-label="none">"–"</span> }.boxed(),
            Self::Text(text) | Self::Number { text, .. } => text.into_any(),
            Self::Muted(text) => view! { <span class="muted">{text}</span> }.boxed(),
            Self::Mono(text) => view! { <code>{text}</code> }.boxed(),
            Self::TextNote { text, note } => {
                view! { <span>{text}</span> <span class="cell-note">{note}</span> }.boxed()
            }
            Self::Link { href, text } => view! { <a href=href>{text}</a> }.boxed(),
            Self::LinkNote { href, text, note } => {
                view! { <a href=href>{text}</a> <span class="cell-note">{note}</span> }.boxed()
            }
            Self::AnnotatedLink { href, text, note, state, labels } => annotated_link(href, text, note, state, labels),
            Self::Id(id) => copyable_id(id),
            Self::Badge { tone, text } => badge(tone, text),
            Self::Age(at) => time::age(at),
            Self::Ago(at) => time::ago(at),
            Self::AgoNote { at, note } => view! { {time::ago(at)} <span class="cell-note">{note}</span> }.into_any(),
            Self::Until(at) => time::until(at),
            Self::Leader(text) => {
                let name = view! { <span class="leader-name">{text} {Icon::Leader.view()}</span> }.boxed();
                view! { <span class="leader">{name} <span class="leader-word">"leader"</span></span> }.boxed()
            }
            Self::Meter { value, max, text } => meter(value, max, text),
            Self::Bar { segments, max, text, .. } => {
                view! { <span class="cell-bar">{stacked_bar(&segments, max)}<span>{text}</span></span> }.boxed()
            }
            Self::LinkButton { variant, href, label } => link_button(variant, href, label),
            Self::Actions(actions) => actions
                .into_iter()
                .filter_map(|action| handler.clone().map(|handler| action_button(action, handler)))
                .collect_view()
                .into_any(),
        }
    }
}

fn annotated_link(href: String, text: String, note: String, state: Option<String>, labels: Vec<String>) -> AnyView {
    let note = (!note.is_empty()).then(|| view! { <span class="cell-note">{note}</span> }.boxed());
    let state = state.map(|state| badge(Tone::Info, state));
    let labels = labels.into_iter().map(|label| view! { <span class="label">{label}</span> }.boxed()).collect_view();
    view! { <a href=href>{text}</a> {note} <span class="noted">{state}{labels}</span> }.boxed()
}

fn meter(value: u64, max: u64, text: String) -> AnyView {
    let high = (max / 10 * 8).to_string();
    let label = text.clone();
    view! {
        <span class="meter">
            <meter value=value.to_string() min="0" max=max.to_string() high=high optimum="0" aria-label=label></meter>
            <span>{text}</span>
        </span>
    }
    .boxed()
}

fn action_button(action: RowAction, (on_action, key): (Callback<(String, &'static str)>, String)) -> AnyView {
    view! {
        <button type="button" class="button button-bare" on:click=move |_| { on_action.try_run((key.clone(), action.id)); }>
            {action.label}
        </button>
    }
    .boxed()
}
