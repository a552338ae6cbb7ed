//! The members' certificates and the console's client certificate, with their expiry dates.

use super::FetchedData;
use crate::clock::Clock;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, Tone, text_note};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::pages::cluster::maintenance::start_operation_button;
use crate::sorting::group_equal;
use leptos::prelude::*;
use quorate_domain::clusters::{ClusterView, Scheme};
use quorate_domain::monitoring::findings::{Inspection, certificate_expiry_finding};
use quorate_domain::operations::OperationKind;
use quorate_domain::pki::{CertificateInfo, CertificateStatus, CertificateUse, Validity};
use quorate_domain::{Severity, Timestamp};

const DAY_MILLIS: i64 = 86_400_000;
const COLUMNS: [Column; 6] = [
    Column::text("Certificate"),
    Column::text("Status"),
    Column::text("Expiry"),
    Column::text("Subject"),
    Column::text("Issuer"),
    Column::unsorted("Valid for"),
];

pub(super) fn panel(
    view: ClusterSignal,
    served_certificates: FetchedData<Vec<CertificateStatus>>,
    warning_days: Memo<u32>,
    is_admin: bool,
) -> AnyView {
    let id = served_certificates.cluster;
    let ports = memo(move || view.with(plain_http_ports));
    let link = move |kind, button_variant, label| start_operation_button(&id.get_value(), kind, button_variant, label);
    let actions = move || {
        let (plain_clients, plain_peers) = ports.get();
        view! {
            {(is_admin && !plain_clients).then(|| link(OperationKind::RenewCertificates, ButtonVariant::Plain, "Renew certificates…"))}
            {(is_admin && (plain_clients || plain_peers)).then(|| link(OperationKind::EnableTls, ButtonVariant::Primary, "Enable TLS…"))}
        }
        .boxed()
    };
    let unencrypted_warning = move || match ports.get() {
        (false, false) => None,
        (true, true) => Some("TLS is not enabled. Traffic of clients and peers is not encrypted."),
        (true, false) => Some("The client ports do not use TLS. Traffic of clients is not encrypted."),
        (false, true) => Some("The peer ports do not use TLS. Traffic between members is not encrypted."),
    };
    let clock = Clock::get();
    let rows = memo(move || {
        let (threshold_days, now) = (warning_days.get(), clock.now());
        served_certificates
            .value
            .with(|certificates| rows(certificates.as_deref().unwrap_or_default(), threshold_days, now))
    });
    let has_rows = memo(move || rows.with(|rows| !rows.is_empty()));
    let warning = memo(move || {
        served_certificates
            .value
            .with(|certificates| expiry_warning(certificates.as_deref()?, warning_days.get(), clock.now()))
    });
    view! {
        <section class="panel" aria-label="Certificates">
            <div class="panel-head">
                <h2>"Certificates"</h2>
                <div class="page-actions">
                    <Button label="Refresh" busy=served_certificates.task.busy on_press=served_certificates.reload/>
                    {move || actions()}
                </div>
            </div>
            <ProblemBox problem=served_certificates.task.problem/>
            {move || unencrypted_warning().map(|text| text_note(Tone::Risk, text))}
            {move || warning.get().map(|(tone, text)| text_note(tone, text))}
            <p class="muted" role="status">{move || served_certificates.task.busy.get().then_some("Reading certificates from the members…")}</p>
            {move || has_rows.get().then(|| view! { <DataTable caption="Certificates" columns=&COLUMNS rows=rows/> }.boxed())}
        </section>
    }
    .boxed()
}

/// Whether the client ports and the peer ports use plain HTTP.
fn plain_http_ports(view: &ClusterView) -> (bool, bool) {
    let mut peer_urls = view.members.iter().flat_map(|member| &member.peer_urls);
    (view.scheme == Scheme::Http, peer_urls.any(|url| url.starts_with("http:")))
}

/// Returns a warning about the certificate that expires first, if it has expired or expires within `threshold_days`.
fn expiry_warning(certificates: &[CertificateStatus], threshold_days: u32, now: Timestamp) -> Option<(Tone, String)> {
    let mut inspection = Inspection::default();
    inspection.set_certificates(certificates);
    let finding = certificate_expiry_finding(&inspection, threshold_days, now)?;
    Some((if finding.severity == Severity::Critical { Tone::Bad } else { Tone::Risk }, finding.evidence))
}

/// Formats the date, such as `2027-03-01`.
pub(super) fn date(at: Timestamp) -> String {
    crate::format::date(at)
}

/// The certificate's validity badge. It shows "Expires soon" within `threshold_days` of expiry, the same cluster
/// threshold that the certificate expiry finding uses.
pub(super) fn status_cell(certificate: Option<&CertificateInfo>, threshold_days: u32, now: Timestamp) -> Cell {
    let expires_soon =
        certificate.is_some_and(|info| info.not_after <= now.plus_millis(i64::from(threshold_days) * DAY_MILLIS));
    let (tone, text) = match certificate.map(|info| info.validity(now)) {
        Some(Validity::Valid | Validity::Expiring) if expires_soon => (Tone::Risk, "Expires soon"),
        Some(Validity::Valid | Validity::Expiring) => (Tone::Ok, "Valid"),
        Some(Validity::Expired) => (Tone::Bad, "Expired"),
        Some(Validity::NotYetValid) => (Tone::Bad, "Not yet valid"),
        None => (Tone::Quiet, "Unknown"),
    };
    Cell::badge(tone, text)
}

/// Members' certificates with the same status, expiry date and issuer share a row.
fn rows(certificates: &[CertificateStatus], threshold_days: u32, now: Timestamp) -> Vec<Row> {
    let common = |status: &CertificateStatus| {
        let info = status.certificate.as_ref();
        let [expiry, issuer] = info.map_or([Cell::Empty, Cell::Muted(status.problem.clone())], |info| {
            [Cell::Text(date(info.not_after)), Cell::text_or_dash(info.issuer.as_str())]
        });
        (status.member.is_empty().then(|| status.label()), [status_cell(info, threshold_days, now), expiry, issuer])
    };
    let ports = certificates.iter().filter(|status| !status.member.is_empty()).count();

    let groups = group_equal(certificates.iter().map(|status| (common(status), status))).into_iter().enumerate();
    let rows = groups.map(|(index, ((name, [state, expiry, issuer]), group))| {
        let label = match name {
            None if group.len() == ports && ports > 1 => Cell::Text("All members".into()),
            _ => distinct(group.iter().map(|status| status.label())),
        };
        let subjects = distinct(group.iter().flat_map(|status| &status.certificate).map(|info| info.subject.clone()));

        // Members do not check the names in a client certificate.
        let served = group.iter().filter(|status| status.usage != CertificateUse::Console);
        let served: Vec<_> =
            served.filter_map(|status| Some((&status.member, &status.certificate.as_ref()?.names))).collect();
        Row { key: index.to_string(), cells: vec![label, state, expiry, subjects, issuer, names_cell(&served)] }
    });
    rows.collect()
}

fn distinct(texts: impl Iterator<Item = String>) -> Cell {
    Cell::text_or_dash(
        Vec::from_iter(group_equal(texts.map(|text| (text, ()))).into_iter().map(|(text, _)| text)).join("; "),
    )
}

/// The names that all certificates have, and then each member's further names.
fn names_cell(served: &[(&String, &Vec<String>)]) -> Cell {
    let parts = served.iter().flat_map(|(member, names)| {
        let (shared, own): (Vec<_>, Vec<_>) =
            names.iter().cloned().partition(|name| served.iter().all(|(_, other)| other.contains(name)));
        [
            (!shared.is_empty()).then(|| shared.join(", ")),
            (!own.is_empty()).then(|| format!("{member}: {}", own.join(", "))),
        ]
    });
    distinct(parts.flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_status_and_warning_use_the_cluster_threshold() {
        let now = Timestamp(DAY_MILLIS);
        for (days_left, threshold, expected) in [(60, 90, "Expires soon"), (20, 10, "Valid"), (20, 30, "Expires soon")]
        {
            let info =
                CertificateInfo { not_after: now.plus_millis(days_left * DAY_MILLIS), ..CertificateInfo::default() };
            assert_eq!(status_cell(Some(&info), threshold, now).search_text(), expected);
            let status = CertificateStatus {
                usage: CertificateUse::Ca,
                member: String::new(),
                url: String::new(),
                validity: Some(info.validity(now)),
                problem: String::new(),
                certificate: Some(info),
            };
            assert_eq!(expiry_warning(&[status], threshold, now).is_none(), expected == "Valid");
        }
    }
}
