//! The host and version pickers of the install wizard.

use super::form::InstallForm;
use crate::components::display::{Icon, Tone, badge};
use crate::components::forms::bind_checked;
use crate::components::forms::saved_input::remember;
use crate::data::{BoxedView, memo};
use leptos::prelude::*;
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::etcd::version::{IssueSeverity, RELEASE_DATA_DATE, Version};

/// The host picker, with the quorum and fault tolerance of the selection.
pub(super) fn host_picker(form: InstallForm) -> AnyView {
    let members = form.picker.members;
    let advice = memo(move || match members.with(Vec::len) {
        0 => None,
        n => Tolerance::size_advice(n),
    });
    let count = memo(move || members.with(Vec::len));
    let quorum_summary = move || match count.get() {
        0 => "Most clusters have three members.".to_owned(),
        n => format!(
            "{n} selected: quorum {}, fault tolerance {}.",
            quorate_domain::clusters::quorum::quorum(n),
            Tolerance::new(n, n).tolerated_failures()
        ),
    };
    view! {
        {form.picker.view("Hosts to install on")}
        <p class="muted" role="status">{move || quorum_summary()}</p>
        <div aria-live="polite">
            {move || advice.get().map(|text| view! { <p class="note tone-risk">{Icon::Risk.view()}<span>{text}</span></p> })}
        </div>
    }
    .boxed()
}

/// The offered versions with their known issues, and a field for any other version.
pub(super) fn version_picker(form: InstallForm) -> AnyView {
    let version = form.version;
    remember("version", version, |_| true);
    let error = form.task.field_error("version");
    let offer = form.offer;
    let is_offered = move || offer.versions().iter().any(|v| version.with(|text| *text == v.to_string()));
    let version_note = move |v: Version| match (offer.is_unavailable(v), offer.is_recommended(v)) {
        (true, _) => Some("not available from this source"),
        (_, true) if v.known_issues().into_iter().all(|issue| matches!(issue.severity, IssueSeverity::Note)) => {
            Some("recommended")
        }
        // Return `None` rather than an empty string, because hydration would look for a text node that is not in the
        // HTML.
        _ => None,
    };
    let version_row = move |v: Version| {
        let (value, version_text) = (v.to_string(), v.to_string());
        let checked = Signal::derive(move || version.with(|text| *text == version_text));
        let choose = Callback::new(move |checked: bool| {
            if checked {
                version.set(value.clone());
            }
        });
        view! {
            <div class="choice">
                <label class="check-box">
                    <input node_ref=bind_checked(checked, choose) type="radio" name="version" value=v.to_string() checked=checked.get_untracked()
                        on:change=move |_| { choose.try_run(true); }/>
                    <span class="choice-name">{v.to_string()}</span>
                    <span class="muted">{move || version_note(v)}</span>
                </label>
                {move || if checked.get() { known_issues(v) } else { issue_count_badge(v) }}
            </div>
        }
        .boxed()
    };
    let is_other = Signal::derive(move || !is_offered());
    let choose_another = Callback::new(move |checked: bool| {
        if checked {
            version.set(String::new());
        }
    });
    let version_rows = move || offer.versions().into_iter().map(version_row).collect_view();
    let hosts_selected = memo(move || form.picker.members.with(|members| !members.is_empty()));
    let empty_note = move || {
        offer
            .versions()
            .is_empty()
            .then(|| view! { <p class="muted">{no_package_message(hosts_selected.get())}</p> }.boxed())
    };
    let custom_version_issues = move || {
        let parsed = version.with(|text| text.parse::<Version>().ok());
        parsed.filter(|_| !is_offered()).map(known_issues)
    };
    view! {
        <fieldset class="choice-list">
            <legend>"Version"</legend>
            {move || version_rows()}
            {move || empty_note()}
            <div class="choice">
                <label class="check-box">
                    <input node_ref=bind_checked(is_other, choose_another) type="radio" name="version" value="" checked=is_other.get_untracked()
                        on:change=move |_| { choose_another.try_run(true); }/>
                    <span class="choice-name">"Other"</span>
                </label>
                <input type="text" class="choice-other" aria-label="Other version" placeholder="3.5.32" autocomplete="off"
                    prop:value=move || if is_offered() { String::new() } else { version.get() }
                    on:input=move |event| version.set(event_target_value(&event))/>
                {move || custom_version_issues()}
            </div>
        </fieldset>
        <p class="muted">{format!("Known issues are from etcd's changelogs as of {RELEASE_DATA_DATE}.")}</p>
        <p class="field-error" aria-live="polite">{move || error.get()}</p>
    }
    .boxed()
}

/// Explains why the hosts have no version to offer.
fn no_package_message(hosts_selected: bool) -> &'static str {
    if hosts_selected {
        "At the last check, these hosts had no common version of etcd 3.5 or later from this source. Update their \
         package lists or binaries and check the hosts again, or select another source."
    } else {
        "Select hosts first to see the available versions."
    }
}

/// The number of known issues, for a version that is not selected.
fn issue_count_badge(version: Version) -> AnyView {
    let issues = version.known_issues();
    let tone = if issues.iter().all(|issue| issue.severity == IssueSeverity::Note) { Tone::Info } else { Tone::Risk };
    match issues.len() {
        0 => badge(Tone::Ok, "No known issues".into()),
        1 => badge(tone, "1 known issue".into()),
        count => badge(tone, format!("{count} known issues")),
    }
}

/// The known issues of a version.
pub(in crate::wizards) fn known_issues(version: Version) -> AnyView {
    let issues = version.known_issues();
    if issues.is_empty() {
        return issue_count_badge(version);
    }
    let line = |issue: quorate_domain::etcd::version::KnownIssue| {
        let (tone, label) = match issue.severity {
            IssueSeverity::Note => (Tone::Info, "note"),
            IssueSeverity::Avoid => (Tone::Risk, "avoid"),
            IssueSeverity::DataLoss => (Tone::Bad, "data loss"),
        };
        view! { <li>{badge(tone, label.into())}<span>{issue.text}</span></li> }.boxed()
    };
    view! { <ul class="marks">{issues.into_iter().map(line).collect_view()}</ul> }.boxed()
}
