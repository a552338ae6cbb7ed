//! The facts in the files that every inspection reads.

use super::{Redactor, of_kind};
use crate::inspection::tls::TlsFiles;
use crate::plan::config::{Assignments, ConfigFile, FileRole, MemberConfig};
use quorate_domain::etcd::version::Version;
use quorate_domain::pki::CertificateInfo;
use quorate_domain::redaction::redact_file;
use quorate_rules::monitoring::changes::{Fact, FactKind, Reading, Topic};
use quorate_rules::monitoring::diagnosis::{MemberInspection, NextStartConfig, pending_settings};
use std::collections::BTreeMap;

/// systemd's directives that put other files in the place of a path, besides those that name a directory.
const MOUNT_DIRECTIVES: [&str; 4] = ["BindPaths", "RootImage", "TemporaryFileSystem", "Volume"];
/// The fields of a pod or a Compose service that select a volume or a path in it.
const VOLUME_FIELDS: [&str; 9] =
    ["name", "path", "mountPath", "subPath", "volumes", "source", "target", "device", "working_dir"];

pub(crate) fn add(
    reading: &mut Reading,
    config: Option<&MemberConfig>,
    tls: &TlsFiles,
    inspection: &MemberInspection,
    redactor: Redactor<'_>,
) {
    let (Some(config), Ok(next)) = (config, &inspection.next) else {
        let topics = [Topic::Binary, Topic::Settings, Topic::Environment, Topic::Service, Topic::Certificates];
        return reading.unread.extend(topics);
    };

    let setting = |name: &String, value: &String| {
        let kind = match name.as_str() {
            "data-dir" | "wal-dir" | "name" => FactKind::DataLocation,
            _ if name.starts_with("initial-") => FactKind::Bootstrap,
            _ => FactKind::Other,
        };
        of_kind(kind, redactor.setting(name, value, next.setting_files.get(name).unwrap_or(&next.file)))
    };
    reading.add(Topic::Settings, next.settings.iter().map(|(name, value)| setting(name, value)));

    let version = |version: Option<Version>| {
        let text = version.map_or_else(|| "unknown".to_owned(), |version| version.to_string());
        redactor.text("the version", &text, &next.binary)
    };
    // A container's binary changes with the image in its definition.
    if !config.is_containerized() {
        reading.add(Topic::Binary, [version(next.version)]);
    }

    let all = config.directives();
    let definitions = config.files().iter().filter(|file| matches!(file.role, FileRole::Manifest | FileRole::Compose));
    reading.add(Topic::Environment, variables(&all.variables, redactor));
    reading.add(Topic::Service, directives(&all.directives, redactor));
    reading.add(Topic::Service, definitions.flat_map(|file| yaml_fields(file, redactor)));
    add_certificates(reading, config, tls, next, redactor);

    let Some(running) = &inspection.running else { return };
    for name in pending_settings(running, next).names {
        let fact = running.settings.get(&name).map(|value| setting(&name, value).1);
        reading.running_with.push((Topic::Settings, name, fact));
    }
    if running.version.is_some() {
        let (name, fact) = version(running.version);
        reading.running_with.push((Topic::Binary, name, Some(fact)));
    }
}

pub(super) fn variables<'a>(all: &'a Assignments, redactor: Redactor<'a>) -> impl Iterator<Item = (String, Fact)> {
    all.iter().map(move |(name, (value, file))| redactor.setting(name, value, file))
}

pub(super) fn directives<'a>(all: &'a Assignments, redactor: Redactor<'a>) -> impl Iterator<Item = (String, Fact)> {
    // A line that is no directive can be a part of a password.
    let named =
        all.iter().filter(|(name, _)| name.starts_with(char::is_uppercase) && name.chars().all(char::is_alphanumeric));
    named.map(move |(name, (value, file))| {
        let visible = redact_file(&format!("{}={value}", name.trim_start_matches("Default")));
        let kind = match name.as_str() {
            name if name.ends_with("Directory") || MOUNT_DIRECTIVES.contains(&name) => FactKind::DataLocation,
            name if name.contains("Timeout") => FactKind::Timeout,
            _ => FactKind::Other,
        };
        of_kind(kind, redactor.partial(name, visible.split_once('=').map_or(&visible, |(_, value)| value), value, file))
    })
}

/// The values of each key, whatever its level. etcd's flags are left to the settings.
///
/// This reads lines, because it pairs each line with its redacted form. A YAML parser would also normalize quotes and
/// drop comments, so the values would no longer match the stored readings.
fn yaml_fields(file: &ConfigFile, redactor: Redactor<'_>) -> Vec<(String, Fact)> {
    let redacted = redact_file(&file.text);
    let mut fields: BTreeMap<&str, (String, String)> = BTreeMap::new();
    let mut key = "the file";

    for (line, visible) in file.text.lines().zip(redacted.lines()) {
        let [line, mut visible] = [line, visible].map(|line| line.trim().trim_start_matches("- "));
        if line.starts_with(['#', '-']) {
            continue;
        }
        if let Some((name, value)) = visible.split_once(": ").or_else(|| Some((visible.strip_suffix(':')?, ""))) {
            (key, visible) = (name, value);
        }

        let (shown, complete) = fields.entry(key).or_default();
        *shown = format!("{shown} {visible}").trim().to_owned();
        *complete += line;
    }
    let facts = fields.iter().map(|(key, (visible, complete))| {
        let kind = if VOLUME_FIELDS.contains(key) { FactKind::DataLocation } else { FactKind::Other };
        of_kind(kind, redactor.partial(*key, visible, complete, &file.path))
    });
    facts.collect()
}

fn add_certificates(
    reading: &mut Reading,
    config: &MemberConfig,
    tls: &TlsFiles,
    next: &NextStartConfig,
    redactor: Redactor<'_>,
) {
    let uses_tls = next.settings.contains_key("cert-file") || next.settings.contains_key("peer-cert-file");
    if uses_tls && next.certificates.is_empty() && next.tls_problem.is_some() {
        return reading.unread.push(Topic::Certificates);
    }

    let config = config.outside_sandbox();
    let properties = |(path, info): &(String, CertificateInfo)| {
        let usage = if quorate_pki::allows_client_auth(&info.pem) { "with clientAuth" } else { "without clientAuth" };
        let validity =
            format!("{} to {} UTC", &info.not_before.to_utc_text()[..16], &info.not_after.to_utc_text()[..16]);
        let key_type = if quorate_pki::has_rsa_key(&info.pem) { "RSA" } else { "not RSA" };
        let chain = quorate_pki::inspect_each(&info.pem).len().to_string();

        // Two files can have the same name, but each has its own setting.
        let setting = config.settings().keys().find(|name| config.path(name).as_ref() == Some(path)).unwrap_or(path);
        let all = [
            ("subject", info.subject.as_str()),
            ("issuer", &info.issuer),
            ("list of names", &info.names.join(", ")),
            ("usage", usage),
            ("key type", key_type),
            ("chain length", &chain),
        ];
        let fact = |(property, value): (&str, &str)| {
            redactor.partial(format!("the {property} of {setting}"), value, value, path)
        };
        let mut facts = Vec::from(all.map(fact));
        facts.push(of_kind(FactKind::Validity, fact(("validity", &validity))));

        // A new CA can have the name and the dates of the old one, and a file can have several.
        let trusted = tls.trust.iter().find(|file| file.path == *path);
        let hashes = trusted
            .map_or(std::slice::from_ref(info), |file| file.cas.as_slice())
            .iter()
            .map(|info| &info.fingerprint[..16]);
        let kind = if trusted.is_some() { FactKind::Other } else { FactKind::Content };
        facts.push(of_kind(kind, fact(("fingerprint", &Vec::from_iter(hashes).join(", ")))));
        facts
    };
    reading.add(Topic::Certificates, next.certificates.iter().chain(&next.authorities).flat_map(properties));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspection::host::tests::changes_between;
    use crate::inspection::tls::TrustedCaFile;
    use crate::plan::steps::files::Ownership;
    use quorate_domain::Timestamp;
    use quorate_pki::{Authority, inspect, inspect_each};

    fn certificate(name: &str) -> String {
        Authority::generate(name, Timestamp(1_700_000_000_000)).unwrap().pair().certificate.clone()
    }

    fn reading(client: &str, peer: &str) -> Reading {
        let config =
            MemberConfig::from_environment("ETCD_CERT_FILE=/client/cert.pem\nETCD_PEER_CERT_FILE=/peer/cert.pem\n");
        let files = [("/client/cert.pem", client), ("/peer/cert.pem", peer)];
        let certificates = files.map(|(path, pem)| (path.to_owned(), inspect(pem).unwrap())).into();
        let (mut reading, next) = (Reading::default(), NextStartConfig { certificates, ..NextStartConfig::default() });
        add_certificates(&mut reading, &config, &TlsFiles::default(), &next, Redactor(&str::to_owned));
        reading
    }

    #[test]
    fn certificates_with_the_same_file_name_are_kept_apart() {
        let [old, new, peer] = ["old", "new", "peer"].map(certificate);
        let changes = changes_between(&reading(&old, &peer), &reading(&new, &peer));
        assert!(changes.contains("the subject of cert-file") && !changes.contains("peer"), "{changes}");
    }

    #[test]
    fn ca_with_the_same_name_and_dates_is_a_change_anywhere_in_its_file() {
        let config = MemberConfig::from_environment("ETCD_TRUSTED_CA_FILE=/ca.pem\n");
        let trusting = |pem: &str| {
            let (path, ownership) = ("/ca.pem".to_owned(), Ownership::new("root", "root", 0o644));
            let file = TrustedCaFile { sides: Vec::new(), path, ownership, pem: pem.into(), cas: inspect_each(pem) };
            let next =
                NextStartConfig { authorities: vec![(file.path.clone(), file.cas[0].clone())], ..Default::default() };
            let (mut reading, tls) = (Reading::default(), TlsFiles { trust: vec![file], ..TlsFiles::default() });
            add_certificates(&mut reading, &config, &tls, &next, Redactor(&str::to_owned));
            reading
        };

        let [old, new] = ["ca", "ca"].map(certificate);
        for pem in [new.clone(), format!("{old}\n{new}")] {
            assert_eq!(changes_between(&trusting(&old), &trusting(&pem)), "the fingerprint of trusted-ca-file");
        }
    }
}
