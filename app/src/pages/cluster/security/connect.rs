//! The Connect panel: a client certificate and configuration for common clients.

use super::certificates::date;
use crate::components::RequestTask;
use crate::components::display::{CopyBox, Icon};
use crate::components::forms::{Button, ButtonVariant, Field, Select, form};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::clusters::Scheme;
use quorate_domain::clusters::connect::{
    CA_FILE, CERTIFICATE_CONDITION, CERTIFICATE_FILE, CLIENT_DIRECTORY, Connection, KEY_FILE, PASSWORD_ORDER, endpoints,
};
use quorate_domain::pki::{ClientCertificate, ClusterPki, NewClientCertificate};

const ETCDCTL: &str = "etcdctl";
const PATRONI: &str = "Patroni";
const PATRONI_V2: &str = "Patroni (v2 API)";
const KUBE_APISERVER: &str = "kube-apiserver";

fn advice(client: &str, user_in_certificate: bool) -> String {
    match client {
        PATRONI => {
            "Put this section into the configuration of each node. With an etcd user, replace PASSWORD. Patroni's \
             certificate must have no Common Name. If the nodes have an etcd section instead of etcd3, choose \
             Patroni (v2 API)."
                .to_owned()
        }
        PATRONI_V2 => "Replace the etcd section of each node with this one. The v2 API has its own users: if the old \
             section has a username and password, keep them."
            .to_owned(),
        KUBE_APISERVER => "Add these flags. In a Pod manifest, leave out the quotes and backslashes. kube-apiserver \
             cannot send a password: with authentication, it needs client-cert-auth on the members, and a certificate \
             for a user with the role root."
            .to_owned(),
        _ if user_in_certificate => format!(
            "Run these commands in your shell, or give a gRPC library the same settings. The certificate authenticates \
             the etcd user without a password. {CERTIFICATE_CONDITION}"
        ),
        _ => format!(
            "Run these commands in your shell, or give a gRPC library the same settings. With an etcd user, replace \
             PASSWORD. {PASSWORD_ORDER}"
        ),
    }
}

/// If the console has no CA and needs no certificate, other clients need none either.
fn omitted_files(pki: Option<&ClusterPki>) -> &'static [&'static str] {
    match pki {
        Some(ClusterPki { current: None, next: None, console: None, .. }) => &[CERTIFICATE_FILE, KEY_FILE],
        _ => &[],
    }
}

pub(super) fn panel(view: ClusterSignal, pki: RwSignal<Option<ClusterPki>>, is_admin: bool) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let [client, user, name, directory] =
        [ETCDCTL, "", "", CLIENT_DIRECTORY].map(|text| RwSignal::new(text.to_owned()));
    let tls_and_endpoints = memo(move || view.with(|v| (v.scheme == Scheme::Https, endpoints(v, v.scheme))));
    let tls = memo(move || tls_and_endpoints.with(|(tls, _)| *tls));
    let has_ca = move || pki.with(|pki| pki.as_ref().is_some_and(|pki| pki.current.is_some() || pki.next.is_some()));
    let can_issue = memo(move || is_admin && tls.get() && has_ca());
    // etcd's JSON gateway, which Patroni uses, refuses a certificate with a Common Name while authentication is
    // enabled.
    let user_in_certificate =
        memo(move || can_issue.get() && client.with(|client| ![PATRONI, PATRONI_V2].contains(&client.as_str())));
    let configuration = memo(move || {
        let (user, directory, (_, endpoints)) = (user.get(), directory.get(), tls_and_endpoints.get());
        let login = (!user.trim().is_empty() && !user_in_certificate.get()).then(|| (user.trim(), "PASSWORD"));
        let omitted_files = pki.with(|pki| omitted_files(pki.as_ref()));
        let connection = Connection { endpoints: &endpoints, directory: directory.trim(), login, omitted_files };
        match client.get().as_str() {
            PATRONI => connection.patroni(),
            PATRONI_V2 => connection.patroni_v2(),
            KUBE_APISERVER => connection.kube_apiserver_flags(),
            _ => connection.etcdctl(),
        }
    });

    let (task, issued) = (RequestTask::new(), RwSignal::new(None));
    let submit = Callback::new(move |()| {
        if !can_issue.get_untracked() {
            return;
        }
        let user = Some(user.get_untracked().trim().to_owned());
        let user = user.filter(|user| user_in_certificate.get_untracked() && !user.is_empty());
        let request = NewClientCertificate { name: name.get_untracked().trim().to_owned(), user };
        task.run(move || async move {
            let certificate = rpc::security::issue_client_certificate(id.get_value(), request.clone()).await?;
            pki.try_update(|pki| pki.as_mut()?.clients.insert(request.name.clone(), certificate.not_after));
            let _ = issued.try_set(Some((request, certificate)));
            Ok(())
        });
    });
    let options: Vec<_> =
        [ETCDCTL, PATRONI, PATRONI_V2, KUBE_APISERVER].map(|client| (client.to_owned(), client.to_owned())).into();
    let directory_field = move || {
        view! { <Field label="Certificate directory" name="connect_directory" mono=true value=directory hint="Save the files there on the client's host. Only the client's user should be able to read the key."/> }.boxed()
    };
    let name_field = move || {
        view! { <Field label="Certificate name" name="connect_name" value=name error=task.field_error("name") hint="Use the same name again to renew a certificate."/> }.boxed()
    };
    let fields = view! {
        <div class="form-grid">
            <Select label="Client" name="connect_client" value=client options=options/>
            <Field label="etcd user" name="connect_user" value=user error=task.field_error("user") hint="Required if authentication is enabled."/>
            {move || tls.get().then(&directory_field)}
            {move || can_issue.get().then(&name_field)}
        </div>
    };
    let button = move || {
        view! { <Button label="Issue certificate" variant=ButtonVariant::Primary submit=true busy=task.busy/> }.boxed()
    };
    let buttons = view! { {move || can_issue.get().then(&button)} };
    view! {
        <section class="panel connect" aria-label="Connect">
            <h2>"Connect"</h2>
            {form(task, submit, fields.into_any(), buttons.into_any())}
            <div role="status">{move || issued.get().map(|(request, certificate)| download_links(&request, &certificate))}</div>
            <p class="muted">{move || advice(&client.get(), user_in_certificate.get())}</p>
            {move || view! { <CopyBox text=configuration.get() label="Configuration"/> }.boxed()}
        </section>
    }
    .boxed()
}

pub(super) fn download_links(request: &NewClientCertificate, issued: &ClientCertificate) -> AnyView {
    let link = |(file, pem): (&'static str, &String)| {
        let href = format!("data:application/octet-stream,{}", routes::escape(pem));
        view! { <a class="button" href=href download=file>{format!("Download {file}")}</a> }.boxed()
    };
    let links = [(CA_FILE, &issued.ca), (CERTIFICATE_FILE, &issued.certificate), (KEY_FILE, &issued.key)].map(link);
    let identity =
        request.user.as_ref().map_or("It has no Common Name".to_owned(), |user| format!("It authenticates as {user}"));
    view! {
        <div class="note tone-ok">
            {Icon::Ok.view()}
            <div>
                <p class="note-title">{format!("Certificate issued for {}", request.name)}</p>
                <p>{format!("{identity} and is valid until {}. Download the files now: the console does not keep the key.", date(issued.not_after))}</p>
                <div class="form-actions">{Vec::from(links)}</div>
            </div>
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn snippets_name_a_client_certificate_only_if_one_may_be_needed() {
        assert_eq!(omitted_files(Some(&ClusterPki::default())), [CERTIFICATE_FILE, KEY_FILE]);
        assert!(omitted_files(None).is_empty());
    }

    #[test]
    fn endpoints_have_the_given_scheme_and_a_routable_address() {
        let mut view = sample::view("demo", 2, 2);
        view.members[0].client_urls = vec!["http://127.0.0.1:4001".into(), "http://db1:2379".into()];
        view.members[1].client_urls = vec!["https://0.0.0.0:2379".into()];
        view.members[1].peer_urls = vec!["https://[fd00::2]:2380".into()];
        assert_eq!(endpoints(&view, Scheme::Https), ["https://db1:2379", "https://[fd00::2]:2379"]);
    }
}
