//! The certificates that members serve and the console uses, with their expiry.

use super::Fetched;
use crate::{
    components::{
        badge::Tone,
        button::{Button, Look, link_button},
        problem::ProblemBox,
        table::{Cell, Column, DataTable, Row},
    },
    data::{Boxed, memo},
    format, kinds,
    live::ClusterSignal,
    routes, rpc,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Timestamp,
    cluster::{ClusterView, Scheme},
    operation::OperationKind,
    pki::{CertificateInfo, CertificateStatus, CertificateUse, Validity},
};

const COLUMNS: [Column; 6] = [
    Column::text("Certificate"),
    Column::text("Status"),
    Column::text("Expiry"),
    Column::text("Subject"),
    Column::text("Issuer"),
    Column::plain("Valid for"),
];

pub(super) fn panel(view: ClusterSignal, served: Fetched<Vec<CertificateStatus>>, admin: bool) -> AnyView {
    let id = served.cluster;
    let ports = memo(move || view.with(plain_ports));
    let link = move |kind, look, label| link_button(look, kinds::path(&id.get_value(), kind, None), label);
    let actions = move || {
        let (clients, peers) = ports.get();
        view! {
            {(admin && !clients).then(|| link(OperationKind::RenewCertificates, Look::Plain, "Renew certificates…"))}
            {(admin && (clients || peers)).then(|| link(OperationKind::EnableTls, Look::Primary, "Enable TLS…"))}
        }
        .boxed()
    };
    let unencrypted = move || match ports.get() {
        (false, false) => None,
        (true, true) => Some("TLS is not enabled. Traffic of clients and peers is not encrypted."),
        (true, false) => Some("The client ports do not use TLS. Traffic of clients is not encrypted."),
        (false, true) => Some("The peer ports do not use TLS. Traffic between members is not encrypted."),
    };
    let rows = memo(move || served.value.with(|all| all.iter().flatten().enumerate().map(row).collect::<Vec<_>>()));
    let any = memo(move || rows.with(|rows| !rows.is_empty()));
    let warning = memo(move || served.value.with(|all| warning(all.as_deref().unwrap_or_default())));
    view! {
        <section class="panel" aria-label="Certificates">
            <div class="panel-head">
                <h2>"Certificates"</h2>
                <div class="page-actions">
                    <Button label="Refresh" busy=served.task.busy on_press=served.reload/>
                    {move || actions()}
                </div>
            </div>
            <ProblemBox problem=served.task.problem/>
            {move || unencrypted().map(|text| note(Tone::Risk, text.to_owned()))}
            {move || warning.get().map(|(tone, text)| note(tone, text))}
            <p class="muted" role="status">{move || served.task.busy.get().then_some("Reading certificates from the members…")}</p>
            {move || any.get().then(|| view! { <DataTable caption="Certificates" columns=&COLUMNS rows=rows/> }.boxed())}
        </section>
    }
    .boxed()
}

/// A link to this tab while a certificate expires soon.
pub(in crate::pages::cluster) fn overview_warning(view: &ClusterSignal) -> AnyView {
    let (id, plain) = view.with_untracked(|v| (v.id.clone(), plain_ports(v) == (true, true)));
    let (href, found) = (routes::cluster_security(&id), RwSignal::new(None));
    Effect::new(move |_| {
        let id = id.clone();
        spawn_local(async move {
            if !plain && let Ok(all) = rpc::security::certificates(id).await {
                let _ = found.try_set(warning(&all));
            }
        });
    });
    let link = move || {
        let (tone, text): (Tone, String) = found.get()?;
        Some(view! { <a class=note_class(tone) href=href.clone()>{tone.icon().view()}<span>{text}</span></a> }.boxed())
    };
    view! { <div role="status">{move || link()}</div> }.boxed()
}

/// Whether the client ports and the peer ports use plain HTTP.
fn plain_ports(view: &ClusterView) -> (bool, bool) {
    let mut peer_urls = view.members.iter().flat_map(|member| &member.peer_urls);
    (view.scheme == Scheme::Http, peer_urls.any(|url| url.starts_with("http:")))
}

fn note_class(tone: Tone) -> &'static str {
    if tone == Tone::Bad { "note tone-bad" } else { "note tone-risk" }
}

fn note(tone: Tone, text: String) -> AnyView {
    view! { <div class=note_class(tone)>{tone.icon().view()}<p>{text}</p></div> }.boxed()
}

/// Names the certificate that ends first, if it has expired or expires within 30 days.
fn warning(all: &[CertificateStatus]) -> Option<(Tone, String)> {
    let ending = all.iter().filter(|status| matches!(status.validity, Some(Validity::Expiring | Validity::Expired)));
    let ending: Vec<_> = ending.filter_map(|status| Some((status, status.certificate.as_ref()?.not_after))).collect();
    let (first, end) = ending.iter().min_by_key(|(_, end)| *end)?;
    let (tone, verb) =
        if first.validity == Some(Validity::Expired) { (Tone::Bad, "expired") } else { (Tone::Risk, "expires") };
    let others = match ending.len() - 1 {
        0 => String::new(),
        others => format!(
            " {} also due.",
            format::plural(others, "other certificate") + if others == 1 { " is" } else { " are" }
        ),
    };
    let remedy = match first.usage {
        CertificateUse::Ca => "Rotate the CA",
        CertificateUse::NextCa => "Import another CA",
        CertificateUse::Client | CertificateUse::Peer | CertificateUse::Console => "Renew the certificates",
    };
    Some((tone, format!("A certificate {verb} on {}: {}.{others} {remedy}.", date(*end), label(first))))
}

fn label(status: &CertificateStatus) -> String {
    match status.usage {
        CertificateUse::Client => format!("{} client port", status.member),
        CertificateUse::Peer => format!("{} peer port", status.member),
        CertificateUse::Console => "Console".into(),
        CertificateUse::Ca => "CA".into(),
        CertificateUse::NextCa => "Next CA".into(),
    }
}

/// `2027-03-01`, in UTC.
pub(super) fn date(at: Timestamp) -> String {
    at.to_utc_text().chars().take(10).collect()
}

pub(super) fn status_cell(validity: Option<Validity>) -> Cell {
    let (tone, text) = match validity {
        Some(Validity::Valid) => (Tone::Ok, "Valid"),
        Some(Validity::Expiring) => (Tone::Risk, "Expires soon"),
        Some(Validity::Expired) => (Tone::Bad, "Expired"),
        Some(Validity::NotYetValid) => (Tone::Bad, "Not yet valid"),
        None => (Tone::Quiet, "Unknown"),
    };
    Cell::Badge { tone, text: text.into() }
}

fn row((index, status): (usize, &CertificateStatus)) -> Row {
    let mut cells = vec![Cell::Text(label(status)), status_cell(status.validity)];
    cells.extend(match &status.certificate {
        Some(CertificateInfo { not_after, subject, issuer, names, .. }) => [
            Cell::Text(date(*not_after)),
            Cell::text_or_dash(subject.as_str()),
            Cell::text_or_dash(issuer.as_str()),
            // Members do not check the names in a client certificate.
            if status.usage == CertificateUse::Console { Cell::Empty } else { Cell::text_or_dash(names.join(", ")) },
        ],
        None => [Cell::Empty, Cell::Muted(status.problem.clone()), Cell::Empty, Cell::Empty],
    });
    Row { key: index.to_string(), cells }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(member: &str, day: i64, validity: Validity) -> CertificateStatus {
        CertificateStatus {
            usage: CertificateUse::Peer,
            member: member.into(),
            url: String::new(),
            certificate: Some(CertificateInfo { not_after: Timestamp(day * 86_400_000), ..CertificateInfo::default() }),
            validity: Some(validity),
            problem: String::new(),
        }
    }

    #[test]
    fn the_warning_names_the_certificate_that_ends_first() {
        let all =
            [status("a", 400, Validity::Valid), status("b", 20, Validity::Expiring), status("c", 1, Validity::Expired)];
        assert_eq!(warning(&all[..1]), None);
        let expiring = "A certificate expires on 1970-01-21: b peer port. Renew the certificates.";
        assert_eq!(warning(&all[..2]), Some((Tone::Risk, expiring.into())));
        let expired = "A certificate expired on 1970-01-02: c peer port. 1 other certificate is also due. Renew the certificates.";
        assert_eq!(warning(&all), Some((Tone::Bad, expired.into())));
    }
}
