//! Choosing hosts and a version: what can be chosen, what stands against it.

use super::form::Form;
use crate::{
    components::{
        badge::{Tone, badge},
        field::tick_ref,
        icon::Icon,
    },
    data::{Boxed, memo},
};
use leptos::prelude::*;
use quorate_domain::{
    quorum::Tolerance,
    version::{DATA_DATE, Severity, Version},
};

/// The hosts, and what so many members are worth.
pub(super) fn host_choice(form: Form) -> AnyView {
    let members = form.choice.members;
    let advice = memo(move || match members.with(Vec::len) {
        0 => None,
        n => Tolerance::advice(n),
    });
    let counted = memo(move || members.with(Vec::len));
    let words = move || match counted.get() {
        0 => "Most clusters have three members.".to_owned(),
        n => format!(
            "{n} selected: quorum {}, fault tolerance {}.",
            quorate_domain::quorum::quorum(n),
            Tolerance::of(n, n).can_lose()
        ),
    };
    view! {
        {form.choice.view("Hosts to install on")}
        <p class="muted" role="status">{move || words()}</p>
        <div aria-live="polite">
            {move || advice.get().map(|text| view! { <p class="note tone-risk">{Icon::Risk.view()}<span>{text}</span></p> })}
        </div>
    }
    .boxed()
}

/// The versions on offer with what is known against each, and one to type.
pub(super) fn version_choice(form: Form) -> AnyView {
    let version = form.version;
    let error = form.task.field("version");
    let offer = form.offer;
    let offered = move || offer.versions().iter().any(|v| version.with(|typed| *typed == v.to_string()));
    let known = move |v: Version| match (offer.lacks(v), offer.proposes(v)) {
        (true, _) => Some("not available from this source"),
        (_, true) if v.marks().into_iter().all(|mark| matches!(mark.severity, Severity::Note)) => Some("recommended"),
        // No empty text: hydration would look for a text node that the HTML does not have.
        _ => None,
    };
    let line = move |v: Version| {
        let (value, this) = (v.to_string(), v.to_string());
        let on = Signal::derive(move || version.with(|typed| *typed == this));
        let choose = Callback::new(move |on: bool| {
            if on {
                version.set(value.clone());
            }
        });
        view! {
            <div class="choice">
                <label class="check-box">
                    <input node_ref=tick_ref(on, choose) type="radio" name="version" value=v.to_string() checked=on.get_untracked()
                        on:change=move |_| { choose.try_run(true); }/>
                    <span class="choice-name">{v.to_string()}</span>
                    <span class="muted">{move || known(v)}</span>
                </label>
                {move || if on.get() { marks(v) } else { summary(v) }}
            </div>
        }
        .boxed()
    };
    let another = Signal::derive(move || !offered());
    let choose_another = Callback::new(move |on: bool| {
        if on {
            version.set(String::new());
        }
    });
    let lines = move || offer.versions().into_iter().map(line).collect_view();
    let chosen = memo(move || form.choice.members.with(|members| !members.is_empty()));
    let none =
        move || offer.versions().is_empty().then(|| view! { <p class="muted">{no_package(chosen.get())}</p> }.boxed());
    let typed_marks = move || {
        let parsed = version.with(|typed| typed.parse::<Version>().ok());
        parsed.filter(|_| !offered()).map(marks)
    };
    view! {
        <fieldset class="choice-list">
            <legend>"Version"</legend>
            {move || lines()}
            {move || none()}
            <div class="choice">
                <label class="check-box">
                    <input node_ref=tick_ref(another, choose_another) type="radio" name="version" value="" checked=another.get_untracked()
                        on:change=move |_| { choose_another.try_run(true); }/>
                    <span class="choice-name">"Other"</span>
                </label>
                <input type="text" class="choice-other" aria-label="Other version" placeholder="3.5.32" autocomplete="off"
                    prop:value=move || if offered() { String::new() } else { version.get() }
                    on:input=move |event| version.set(event_target_value(&event))/>
                {move || typed_marks()}
            </div>
        </fieldset>
        <p class="muted">{format!("Known issues are from etcd's changelogs as of {DATA_DATE}.")}</p>
        <p class="field-error" aria-live="polite">{move || error.get()}</p>
    }
    .boxed()
}

/// Why there is no version to choose; `chosen`: hosts were.
fn no_package(chosen: bool) -> &'static str {
    if chosen {
        "At the last check, these hosts had no common package of etcd 3.5 or later. Update their package lists \
         and check the hosts again, or select another source."
    } else {
        "Select hosts first to see the available package versions."
    }
}

/// The number of known issues, for a version that is not selected.
fn summary(version: Version) -> AnyView {
    let marks = version.marks();
    let tone = if marks.iter().all(|mark| mark.severity == Severity::Note) { Tone::Info } else { Tone::Risk };
    match marks.len() {
        0 => badge(Tone::Ok, "No known issues".into()),
        1 => badge(tone, "1 known issue".into()),
        count => badge(tone, format!("{count} known issues")),
    }
}

/// The known issues of a version.
pub(in crate::wizards) fn marks(version: Version) -> AnyView {
    let marks = version.marks();
    if marks.is_empty() {
        return summary(version);
    }
    let line = |mark: quorate_domain::version::Mark| {
        let (tone, word) = match mark.severity {
            Severity::Note => (Tone::Info, "note"),
            Severity::Avoid => (Tone::Risk, "avoid"),
            Severity::DataLoss => (Tone::Bad, "data loss"),
        };
        view! { <li>{badge(tone, word.into())}<span>{mark.text}</span></li> }.boxed()
    };
    view! { <ul class="marks">{marks.into_iter().map(line).collect_view()}</ul> }.boxed()
}
