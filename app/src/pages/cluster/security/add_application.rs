//! The form that adds an application, and the panel with its download.

use super::FetchedData;
use crate::components::RequestTask;
use crate::components::display::{CopyBox, ProblemBox, titled_panel};
use crate::components::forms::{
    Button, ButtonVariant, CheckBox, Field, Select, TextArea, form, link_button, submit_button,
};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::live::ClusterSignal;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::Problem;
use quorate_domain::clusters::Scheme;
use quorate_domain::clusters::applications::presets::ApplicationOptions;
use quorate_domain::clusters::applications::{ApplicationDownload, ClientKind, NewApplication};
use quorate_domain::keys::Key;

pub(super) fn page(view: ClusterSignal) -> AnyView {
    let (id, is_plain) = view.with_untracked(|view| (view.id.clone(), view.scheme == Scheme::Http));
    let (options, added) = (FetchedData::new(&id, rpc::security::application_options), RwSignal::new(None));
    let form_or_status = move || match options.value.get() {
        Some(values) => untrack(|| application_form(options, values, is_plain, added)),
        None => {
            let retry = move || view! { <Button label="Retry" on_press=options.reload/> }.boxed();
            view! {
                {move || options.task.busy.get().then(|| view! { <p class="muted">"Loading…"</p> }.boxed())}
                <ProblemBox problem=options.task.problem/>
                {move || options.task.problem.with(Option::is_some).then(retry)}
            }
            .boxed()
        }
    };
    let content = move || {
        match added.get() {
        Some(download) => untrack(|| added_panel(options, download, added)),
        None => view! {
            <section class="panel panel-narrow" aria-label="Add application">
                <h2>"Add application"</h2>
                <p class="muted">"Creates an etcd user, a role and a client certificate, with the client's configuration in one download."</p>
                {move || form_or_status()}
            </section>
        }
        .boxed(),
    }
    };
    view! { {move || content()} }.into_any()
}

/// Each line that is not blank is a prefix.
fn parse_prefixes(text: &str) -> Result<Vec<Key>, AppError> {
    let parse = |line: &str| {
        line.parse::<Key>()
            .map_err(|error| AppError(Problem::field("prefixes", format!("Invalid prefix {line}: {error}"))))
    };
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(parse).collect()
}

fn application_form(
    options: FetchedData<ApplicationOptions>,
    ApplicationOptions { presets, tls }: ApplicationOptions,
    is_plain: bool,
    added: RwSignal<Option<ApplicationDownload>>,
) -> AnyView {
    let first = presets.first().map(|preset| preset.name.clone()).unwrap_or_default();
    let [preset, name, prefixes, client] = [first, String::new(), String::new(), String::new()].map(RwSignal::new);
    let choices = presets.iter().map(|preset| (preset.name.clone(), preset.label.clone()));
    let choices: Vec<(String, String)> = choices.chain([(String::new(), "None".to_owned())]).collect();
    let preset_field = (!presets.is_empty()).then(|| {
        view! { <Select label="Preset" name="application_preset" value=preset options=choices hint="Keys to which no etcd user has access yet."/> }.boxed()
    });
    Effect::new(move |_| {
        let chosen = preset.get();
        let chosen = presets.iter().find(|preset| preset.name == chosen);
        name.set(chosen.map(|preset| preset.name.clone()).unwrap_or_default());
        prefixes.set(chosen.map(|preset| preset.prefix.to_string()).unwrap_or_default());
        client.set(String::new());
    });

    let (tls, task) = (RwSignal::new(tls), RequestTask::new());
    let submit = task.callback(move || async move {
        let request = NewApplication {
            name: name.get_untracked(),
            prefixes: parse_prefixes(&prefixes.get_untracked())?,
            client: ClientKind::ALL.into_iter().find(|kind| kind.label() == client.get_untracked()),
            tls: Some(tls.get_untracked()),
        };
        let download = rpc::security::add_application(options.cluster.get_value(), request).await?;
        let _ = (added.try_set(Some(download)), options.value.try_set(None), options.reload.try_run(()));
        Ok(())
    });

    let kinds = ClientKind::ALL.map(|kind| (kind.label().to_owned(), kind.label().to_owned()));
    let kinds: Vec<_> = [(String::new(), "Choose a type".to_owned())].into_iter().chain(kinds).collect();
    let fields = view! {
        {preset_field}
        <Field label="Name" name="application_name" value=name error=task.field_error("name") hint="The name of the etcd user, the role and the certificate."/>
        <TextArea label="Key prefixes" name="application_prefixes" value=prefixes rows=3 placeholder="/orders/" error=task.field_error("prefixes") hint="One per line. The application can read and write every key that starts with one of them."/>
        <Select label="Client" name="application_client" value=client options=kinds error=task.field_error("client") hint="Required, except for the keys of a Patroni cluster. Clients that send JSON over HTTP use the gateway."/>
        {is_plain.then(|| tls_field(tls))}
    };
    form(task, submit, fields.into_any(), submit_button("Add application", task))
}

/// For a cluster that uses plain HTTP.
pub(super) fn tls_field(tls: RwSignal<bool>) -> AnyView {
    let hint = move || match tls.get() {
        true => "The download works only once you enable TLS. Patroni and gRPC clients then restart only once.",
        false => "The password crosses the network unencrypted, and many libraries accept it only with authentication.",
    };
    view! {
        <div class="field">
            <CheckBox label="Use TLS" name="application_tls" value=tls/>
            <p class="field-hint">{move || hint()}</p>
        </div>
    }
    .boxed()
}

fn added_panel(
    options: FetchedData<ApplicationOptions>,
    download: ApplicationDownload,
    added: RwSignal<Option<ApplicationDownload>>,
) -> AnyView {
    let is_saved = RwSignal::new(false);
    // `None` while the presets are loading.
    let has_next = memo(move || match options.value.with(|values| values.as_ref().map(|v| !v.presets.is_empty())) {
        None if options.task.problem.with(Option::is_some) => Some(false),
        has_next => has_next,
    });
    let next_steps = move || {
        let has_next = has_next.get().filter(|_| is_saved.get())?;
        let variant = |is_primary| if is_primary { ButtonVariant::Primary } else { ButtonVariant::Plain };
        let label = if has_next { "Add next application" } else { "Add another application" };
        let add = Callback::new(move |()| added.set(None));
        let overview =
            link_button(variant(!has_next), routes::cluster(&options.cluster.get_value()), "Back to overview");
        Some(view! { <Button label=label variant=variant(has_next) on_press=add/>{overview} }.boxed())
    };
    download_panel("Application added", download, is_saved, view! { {move || next_steps()} }.into_any())
}

/// The download link is the primary button until it was used.
pub(super) fn download_panel(
    title: &'static str,
    download: ApplicationDownload,
    is_saved: RwSignal<bool>,
    next_steps: AnyView,
) -> AnyView {
    let ApplicationDownload { application, file_name, archive, instructions, install_commands } = download;
    let prefixes: Vec<String> = application.prefixes.iter().map(Key::label).collect();
    let summary = format!(
        "{} ({}) can read and write {}. Download its files now: the console keeps neither the password nor the key.",
        application.name,
        application.client.label(),
        prefixes.join(", ")
    );
    let (href, label) = (format!("data:application/gzip;base64,{archive}"), format!("Download {file_name}"));
    let class = move || if is_saved.get() { ButtonVariant::Plain.class() } else { ButtonVariant::Primary.class() };
    let paragraphs: Vec<AnyView> = instructions.into_iter().map(|text| view! { <p>{text}</p> }.boxed()).collect();
    titled_panel(
        title,
        view! {
            <div class="form application-download">
                <p role="status">{summary}</p>
                {paragraphs}
                <CopyBox text=install_commands label="Commands"/>
                <div class="form-actions">
                    <a class=class href=href download=file_name on:click=move |_| is_saved.set(true)>{label}</a>
                    {next_steps}
                </div>
            </div>
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_spaces_and_blank_lines_are_no_part_of_a_prefix() {
        assert_eq!(parse_prefixes(" /a/ \r\n\n\t/b c/\n ").ok(), Some(vec![Key::raw("/a/"), Key::raw("/b c/")]));
        assert!(parse_prefixes("/a\\q").is_err());
    }
}
