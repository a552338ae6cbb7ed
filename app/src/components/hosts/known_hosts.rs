//! Form fields for known_hosts entries. A host whose key matches an entry needs no manual verification.
//!
//! Only the server parses the entries. A `@cert-authority` entry is trusted only if the user opts in.

use crate::components::RequestTask;
use crate::components::forms::{CheckBox, TextArea, dialog_buttons, form, open_dialog_button};
use crate::components::layout::{Dialog, Toasts};
use crate::data::{BoxedView, memo};
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::hosts::ca::{KnownHostsImportResult, KnownHostsLines};

#[derive(Clone, Copy)]
pub(crate) struct KnownHostsInput {
    text: RwSignal<String>,
    host_cas: RwSignal<bool>,
}

impl KnownHostsInput {
    pub(crate) fn new() -> Self {
        Self { text: RwSignal::new(String::new()), host_cas: RwSignal::new(false) }
    }

    pub(crate) fn to_request(self) -> KnownHostsLines {
        KnownHostsLines { known_hosts: self.text.get_untracked(), host_cas: self.host_cas.get_untracked() }
    }

    /// Renders the text area, and an opt-in checkbox if the entries include a certificate authority.
    pub(crate) fn fields(self, task: RequestTask, rows: u32, hint: &'static str) -> AnyView {
        let show_ca_option = memo(move || self.text.with(|text| has_cert_authority(text)));
        view! {
            <TextArea label="known_hosts entries" name="known_hosts" value=self.text error=task.field_error("known_hosts") rows=rows hint=hint/>
            {move || show_ca_option.get().then(|| view! {
                <CheckBox label="Also trust the certificate authorities in these entries, and all hosts with a certificate \
                 signed by them" name="host_cas" value=self.host_cas/>
            })}
        }
        .into_any()
    }
}

fn has_cert_authority(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with("@cert-authority"))
}

/// Summarizes the verification result in one sentence.
fn result_summary(result: &KnownHostsImportResult) -> String {
    let hosts = |names: &[String]| format::plural(names.len(), "host");
    let mut parts = Vec::new();
    parts.extend((!result.trusted.is_empty()).then(|| format!("{} trusted", hosts(&result.trusted))));
    parts.extend(
        (!result.refused.is_empty())
            .then(|| format!("{} rejected: {}", hosts(&result.refused), result.refused.join(", "))),
    );
    parts.extend((!result.waiting.is_empty()).then(|| format!("{} pending verification", hosts(&result.waiting))));
    parts.extend((!result.host_cas.is_empty()).then(|| format!("host CA {} trusted", result.host_cas.join(", "))));
    if parts.is_empty() { "The hosts in these entries are already trusted".into() } else { parts.join("; ") }
}

/// A button and dialog that verify all pending hosts against pasted entries.
pub(crate) fn verify_hosts_button() -> AnyView {
    if !Session::get().can(Action::ManageHosts) {
        return ().into_any();
    }
    let open = RwSignal::new(false);
    view! {
        <div class="above-notes">
            {open_dialog_button("Verify with known_hosts…", open)}
        </div>
        <Dialog open=open title="Verify host keys with known_hosts">{verify_hosts_form(open)}</Dialog>
    }
    .boxed()
}

fn verify_hosts_form(open: RwSignal<bool>) -> AnyView {
    let (lines, task, toasts) = (KnownHostsInput::new(), RequestTask::new(), Toasts::get());
    let submit = task.callback(move || async move {
        let result = rpc::hosts::paste_known_hosts(lines.to_request()).await?;
        toasts.show(result_summary(&result));
        let _ = open.try_set(false);
        Ok(())
    });
    let hint = "Paste entries from a trusted machine, or ssh-keyscan output from a trusted network. Hosts with a matching \
     key are trusted.";
    form(task, submit, lines.fields(task, 8, hint), dialog_buttons("Verify", task, open))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_cert_authority_lines() {
        assert!(has_cert_authority("db1 ssh-ed25519 AAAA\n @cert-authority *.corp ssh-ed25519 AAAA"));
        assert!(!has_cert_authority("db1 ssh-ed25519 AAAA @cert-authority\n@revoked * ssh-ed25519 AAAA"));
    }

    #[test]
    fn import_summary_counts_trusted_rejected_and_pending_hosts() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let result = KnownHostsImportResult {
            trusted: names(&["a", "b"]),
            refused: names(&["c"]),
            waiting: names(&["d"]),
            host_cas: names(&["corp"]),
        };
        assert_eq!(
            result_summary(&result),
            "2 hosts trusted; 1 host rejected: c; 1 host pending verification; host CA corp trusted"
        );
        assert_eq!(
            result_summary(&KnownHostsImportResult::default()),
            "The hosts in these entries are already trusted"
        );
    }
}
