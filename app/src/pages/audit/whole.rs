//! Whether the audit trail is whole, and the head to keep elsewhere. Invariant: the answer is the console's sentence; this page adds
//! no judgement of its own.

use super::asked::Asked;
use crate::{
    components::{
        badge::{Tone, badge},
        button::{Button, Look, link_button},
        copy::CopyBox,
        field::Field,
        problem::ProblemBox,
        task::Task,
    },
    data::Boxed,
    rpc,
};
use leptos::prelude::*;
use quorate_domain::audit::AuditVerdict;

/// The panel; `head` is the newest row's, and empty for those who may not see it.
pub(super) fn panel(head: &str) -> AnyView {
    let (anchor, verdict) = (RwSignal::new(String::new()), RwSignal::new(None::<AuditVerdict>));
    let task = Task::new();
    let verify = move || {
        task.run(move || async move {
            verdict.set(None);
            let found = rpc::audit::verify_audit(anchor.get_untracked()).await?;
            let _ = verdict.try_set(Some(found));
            Ok(())
        });
    };
    let said = move || verdict.get().map(|found| words(&found));
    let kept = (!head.is_empty()).then(|| {
        view! {
            <p>"Store the current head outside the console. Use it later to verify that no earlier event was \
             changed or removed:"</p>
            <CopyBox text=head.to_owned() what="Audit log head"/>
        }
        .into_any()
    });
    view! {
        <section class="panel" aria-label="Audit log integrity">
            <h2>"Audit log integrity"</h2>
            <p class="muted">"Each event includes the hash of the previous event. Events are kept permanently."</p>
            {kept}
            <form
                class="form audit-verify"
                on:submit=move |event| {
                    event.prevent_default();
                    verify();
                }
            >
                <Field label="Saved head (optional)" name="anchor" value=anchor mono=true error=task.field("anchor") placeholder="v1:…"/>
                <div class="form-actions"><Button label="Verify" submit=true busy=task.busy/></div>
            </form>
            <ProblemBox problem=task.general()/>
            <div role="status" class="audit-verdict">{move || said()}</div>
        </section>
    }
    .boxed()
}

/// The console's sentence, and a way to the rows that it is about.
fn words(found: &AuditVerdict) -> AnyView {
    let tone = if found.is_whole() { Tone::Ok } else { Tone::Bad };
    let there = found.first.map(|first| {
        let before = Asked { before: Some(first.saturating_add(1)), ..Asked::default() };
        link_button(Look::Bare, before.page(), "Show affected events")
    });
    view! { {badge(tone, format!("{}.", found.text))}{there} }.into_any()
}
