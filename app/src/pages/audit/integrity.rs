//! The audit log integrity panel: verifies the hash chain and shows the head, which users can store elsewhere. The
//! server's verdict is shown unchanged.

use super::filter::AuditUrlQuery;
use crate::components::RequestTask;
use crate::components::display::{CopyBox, ProblemBox, Tone, badge};
use crate::components::forms::{Button, ButtonVariant, Field, link_button, prevent_default};
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::audit::AuditVerdict;

/// Renders the integrity panel. `head` is the hash chain's current head, or empty if the user is not allowed to see it.
pub(super) fn panel(head: &str) -> AnyView {
    let (saved_head, verdict) = (RwSignal::new(String::new()), RwSignal::new(None::<AuditVerdict>));
    let task = RequestTask::new();
    let verify = move || {
        task.run(move || async move {
            verdict.set(None);
            let result = rpc::audit::verify_audit(saved_head.get_untracked()).await?;
            let _ = verdict.try_set(Some(result));
            Ok(())
        });
    };
    let verdict_view = move || verdict.get().map(|result| verdict_badge(&result));
    let head_box = (!head.is_empty()).then(|| {
        view! {
            <p>"Store the current head outside the console. Use it later to verify that no earlier event was \
             changed or removed:"</p>
            <CopyBox text=head.to_owned() label="Audit log head"/>
        }
        .into_any()
    });
    view! {
        <section class="panel" aria-label="Audit log integrity">
            <h2>"Audit log integrity"</h2>
            <p class="muted">"Each event includes the hash of the previous event. Events are kept permanently."</p>
            {head_box}
            <form class="form audit-verify" on:submit=prevent_default(verify)>
                <Field label="Saved head (optional)" name="anchor" value=saved_head mono=true error=task.field_error("anchor") placeholder="v1:…"/>
                <div class="form-actions"><Button label="Verify" submit=true busy=task.busy/></div>
            </form>
            <ProblemBox problem=task.general_error()/>
            <div role="status" class="audit-verdict">{move || verdict_view()}</div>
        </section>
    }
    .boxed()
}

/// Shows the verdict, with a link to the affected events.
fn verdict_badge(verdict: &AuditVerdict) -> AnyView {
    let tone = if verdict.is_intact() { Tone::Ok } else { Tone::Bad };
    let events_link = verdict.first.map(|first| {
        let params = AuditUrlQuery { before: Some(first.saturating_add(1)), ..AuditUrlQuery::default() };
        link_button(ButtonVariant::Bare, params.page_url(), "Show affected events")
    });
    view! { {badge(tone, format!("{}.", verdict.text))}{events_link} }.into_any()
}
