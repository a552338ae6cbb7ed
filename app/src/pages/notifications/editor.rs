//! The dialog that adds or edits a notification channel. An empty secret field keeps the stored value.

use crate::components::RequestTask;
use crate::components::forms::{CheckBox, Field, Select, TextArea, dialog_buttons, form};
use crate::components::layout::{Dialog, Toasts, dialog_open_signal};
use crate::data::{BoxedView, memo};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::Severity;
use quorate_domain::edits::Editable;
use quorate_domain::notifications::{Channel, ChannelKind, ChannelRequest};

/// The channel being edited, or `None` for a new channel.
#[derive(Clone)]
pub(super) struct ChannelToEdit(pub Option<Channel>);

pub(super) fn dialog(editing: RwSignal<Option<ChannelToEdit>>, on_change: Callback<()>) -> AnyView {
    let open = dialog_open_signal(editing);
    let title = Signal::derive(move || match editing.get() {
        Some(ChannelToEdit(Some(channel))) => format!("Edit {}", channel.name),
        _ => "Add a notification channel".to_owned(),
    });
    let content = move || editing.get().map(|ChannelToEdit(channel)| untrack(|| editor(channel, open, on_change)));
    view! { <Dialog open=open title=title>{content}</Dialog> }.boxed()
}

#[derive(Clone, Copy)]
struct SecretField {
    input: RwSignal<String>,
    is_stored: bool,
    remove: RwSignal<bool>,
}

impl SecretField {
    fn new(is_stored: bool) -> Self {
        Self { input: RwSignal::new(String::new()), is_stored, remove: RwSignal::new(false) }
    }

    fn value(self) -> Option<String> {
        Some(self.input.get_untracked()).filter(|input| !input.is_empty() || self.remove.get_untracked())
    }

    fn view(self, label: &'static str, name: &'static str, hint: &'static str, task: RequestTask) -> AnyView {
        let placeholder = if self.is_stored { "Unchanged" } else { "" };
        let remove = self.is_stored.then(|| {
            let label = format!("Remove the stored {}", label.to_lowercase());
            view! { <CheckBox label=label name=format!("remove_{name}") value=self.remove/> }.into_any()
        });
        view! {
            <Field label=label name=name kind="password" autocomplete="new-password" value=self.input hint=hint placeholder=placeholder error=task.field_error(name)/>
            {remove}
        }
        .into_any()
    }
}

fn split(text: &str, separators: &[char]) -> Vec<String> {
    text.split(separators).map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn editor(channel: Option<Channel>, open: RwSignal<bool>, on_change: Callback<()>) -> AnyView {
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let version = channel.as_ref().version();
    let (id, name, kind, stored) = channel.map(|c| (Some(c.id), c.name, c.kind, c.settings)).unwrap_or_default();
    let is_editing = id.is_some();
    let (labels, to) = (stored.labels.join(" "), stored.to.join(", "));
    let [name, kind_label, url, labels, user, from, to, ca_certificate] =
        [name, kind.label().into(), String::new(), labels, stored.user, stored.from, to, stored.ca_certificate]
            .map(RwSignal::new);
    let critical = RwSignal::new(stored.min_severity == Some(Severity::Critical));
    // Only the API can set this.
    let lower_severity = stored.min_severity.filter(|severity| *severity != Severity::Critical);
    let plaintext = RwSignal::new(stored.plaintext);
    let (password, signing_secret) =
        (SecretField::new(stored.has_password), SecretField::new(stored.has_signing_secret));
    let kind = memo(move || {
        let label = kind_label.get();
        ChannelKind::ALL.into_iter().find(|kind| kind.label() == label).unwrap_or_default()
    });
    let save = Callback::new(move |()| {
        let kind = kind.get_untracked();
        let mut request = ChannelRequest {
            name: name.get_untracked(),
            kind,
            url: Some(url.get_untracked()).filter(|url| !url.is_empty()),
            labels: split(&labels.get_untracked(), &[',', ' ']),
            min_severity: critical.get_untracked().then_some(Severity::Critical).or(lower_severity),
            user: user.get_untracked(),
            password: password.value(),
            signing_secret: signing_secret.value().filter(|_| kind == ChannelKind::Webhook),
            ca_certificate: ca_certificate.get_untracked(),
            ..ChannelRequest::default()
        };
        if kind == ChannelKind::Smtp {
            request.from = from.get_untracked();
            request.to = split(&to.get_untracked(), &[',']);
            request.plaintext = plaintext.get_untracked();
        }
        let id = id.clone();
        task.run(move || async move {
            rpc::notifications::save_channel(id, request, version).await?;
            toasts.show("Channel saved");
            open.set(false);
            on_change.try_run(());
            Ok(())
        });
    });
    let kinds = ChannelKind::ALL.map(|kind| (kind.label().to_owned(), kind.label().to_owned())).to_vec();
    let kind_select =
        (!is_editing).then(|| view! { <Select label="Type" name="kind" value=kind_label options=kinds/> }.into_any());
    let destination = move || {
        let (example, hint) = match kind.get() {
            ChannelKind::Webhook => {
                ("https://hooks.example.net/quorate", "Receives one JSON document per notification.")
            }
            ChannelKind::Slack => ("https://hooks.slack.com/services/…", "The URL of an incoming webhook."),
            ChannelKind::Smtp => ("smtp://mail.example.net:587", "smtp:// uses STARTTLS; smtps:// uses implicit TLS."),
            ChannelKind::Alertmanager => ("http://alertmanager.example.net:9093", "The base URL of one instance."),
        };
        let placeholder = if is_editing { "Unchanged" } else { example };
        let email_fields = (kind.get() == ChannelKind::Smtp).then(|| {
            view! {
                <CheckBox label="Unencrypted relay (no STARTTLS)" name="plaintext" value=plaintext/>
                <Field label="Sender" name="from" value=from placeholder="quorate@example.net" error=task.field_error("from")/>
                <Field label="Recipients" name="to" value=to hint="Comma-separated email addresses." error=task.field_error("to")/>
            }
            .into_any()
        });
        view! {
            <Field label="URL" name="url" mono=true value=url placeholder=placeholder hint=hint error=task.field_error("url")/>
            {email_fields}
        }
        .into_any()
    };
    let secret_fields = move || {
        let hint = if kind.get() == ChannelKind::Smtp { "" } else { "Without a user, this is sent as a bearer token." };
        let signing_hint = "Adds the Quorate-Signature header.";
        let signing = (kind.get() == ChannelKind::Webhook)
            .then(|| signing_secret.view("Signing secret", "signing_secret", signing_hint, task));
        (password.view("Password", "password", hint, task), signing).into_any()
    };
    // The "Authentication and TLS" section expands when one of its fields has an error. It never collapses
    // automatically.
    let expanded = RwSignal::new(false);
    let collapsed_field_errors = ["password", "signing_secret", "ca_certificate"].map(|name| task.field_error(name));
    Effect::new(move |_| {
        if collapsed_field_errors.iter().any(|error| error.with(Option::is_some)) {
            expanded.set(true);
        }
    });
    let fields = view! {
        <Field label="Name" name="name" value=name error=task.field_error("name")/>
        {kind_select}
        {destination}
        <Field label="Cluster labels" name="labels" mono=true value=labels placeholder="env=prod team=db" hint="Only clusters with all of these labels. Leave empty for all alerts." error=task.field_error("labels")/>
        <CheckBox label="Critical alerts only" name="critical" value=critical/>
        <details prop:open=move || expanded.get()>
            <summary>"Authentication and TLS"</summary>
            <div class="form">
                <Field label="User" name="user" value=user/>
                {secret_fields}
                <TextArea label="CA certificate" name="ca_certificate" value=ca_certificate rows=3 hint="PEM. Leave empty to trust the system's CAs." error=task.field_error("ca_certificate")/>
            </div>
        </details>
    };
    form(task, save, fields.into_any(), dialog_buttons("Save", task, open))
}
