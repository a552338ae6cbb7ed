//! The certificates of a new member. The template's trusted CAs are copied; its private keys are never read.

use super::copy::NewFile;
use super::identity::{MemberTranslation, distinct, host_of_url};
use super::template::Template;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Issuer, PkiWork};
use crate::shared::certificates::{self, KeyPairFiles, TlsFiles, TlsSide};
use quorate_domain::Timestamp;
use quorate_domain::clusters::is_local_url;
use quorate_domain::names::is_loopback;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::pki::{CertificateInfo, ClusterPki};

#[derive(Default)]
pub(super) struct CertificatePlan {
    pub paths: Vec<String>,
    pub actions: Vec<Action>,
    pub checks: Vec<Check>,
}

pub(super) struct CertificateSources<'a> {
    pub pki: &'a ClusterPki,
    /// The files that the new host already has at the new member's paths.
    pub present: &'a TlsFiles,
    /// The files that other clusters' members use on the new host. They are never written.
    pub shared: &'a TlsFiles,
    pub now: Timestamp,
}

impl Template {
    /// The files that etcd needs and the console does not copy: token signing keys and revocation lists.
    pub fn required_files(&self) -> Vec<String> {
        let options = self.config.get("auth-token").unwrap_or_default().split(',');
        let keys = options.filter_map(|option| option.strip_prefix("pub-key=").or(option.strip_prefix("priv-key=")));
        let lists = ["client-crl-file", "peer-crl-file"].into_iter().filter_map(|name| self.config.path(name));
        distinct(keys.filter(|path| path.starts_with('/')).map(str::to_owned).chain(lists))
    }

    /// The TLS files for a new member with the configuration `config`. Empty without TLS and with `auto-tls`.
    pub fn certificates(
        &self,
        translation: &MemberTranslation,
        config: &MemberConfig,
        sources: &CertificateSources<'_>,
    ) -> CertificatePlan {
        let mut planned = CertificatePlan::default();
        for trust in self.tls.trust.iter().filter(|file| !crate::shared::certificates::is_system_bundle(&file.path)) {
            let path = self.translate_path(translation, &trust.path);
            if let Some(shared) = sources.shared.trust.iter().find(|file| file.path == path) {
                let has_ca = |ca: &CertificateInfo| shared.cas.iter().any(|own| own.fingerprint == ca.fingerprint);
                planned.checks.push(shared_file_check(&translation.to.name, &path, trust.cas.iter().all(has_ca)));
                continue;
            }
            let file = NewFile { path, ownership: self.portable_ownership(&trust.ownership), text: trust.pem.clone() };
            planned.actions.push(file.put(None));
            planned.paths.push(file.path);
        }
        for pair in &self.tls.pairs {
            let (certificate, key) =
                (self.translate_path(translation, &pair.certificate), self.translate_path(translation, &pair.key));
            let requirements = CertificateRequirements::new(config, pair, &translation.to.name);
            if let Some(shared) =
                sources.shared.pairs.iter().find(|own| own.certificate == certificate || own.key == key)
            {
                let is_usable = shared.certificate == certificate
                    && shared.key == key
                    && requirements.are_met_by(&shared.info, &self.tls, sources.now);
                planned.checks.push(shared_file_check(requirements.member, &shared.certificate, is_usable));
                continue;
            }
            let issuer = requirements.issuer(sources.pki, &self.tls, sources.now);
            let present = sources.present.pairs.iter().find(|pair| pair.certificate == certificate);
            match issuer {
                Ok(issuer) => {
                    planned.paths.extend([certificate.clone(), key.clone()]);
                    let write = PkiWork::WriteCertificate {
                        issuer,
                        common_name: requirements.common_name(translation.rename(&pair.info.common_name)),
                        names: requirements.subject_alt_names(translation, config, &pair.info),
                        lifetime_days: self.tls.lifetime_days_to_preserve(pair),
                        rsa: config.needs_rsa_key(),
                        keep_mode: false,
                        certificate,
                        key,
                        owner: config.user.clone(),
                        group: config.group.clone(),
                    };
                    planned.actions.push(write.into());
                }
                Err(_) if present.is_some_and(|pair| requirements.are_met_by(&pair.info, &self.tls, sources.now)) => {
                    let message = format!("keeps the certificate in {certificate}, which the members trust");
                    planned.checks.push(Check::new(
                        CheckKind::Certificate,
                        requirements.member,
                        Verdict::Pass,
                        message,
                        "",
                    ));
                }
                Err(check) if planned.checks.contains(&check) => {}
                Err(check) => planned.checks.push(check),
            }
        }
        planned.paths = distinct(planned.paths);
        planned
    }
}

/// The check for a TLS file that a member of another cluster uses, and that is therefore kept as it is.
fn shared_file_check(member: &str, path: &str, is_usable: bool) -> Check {
    let (verdict, message) = if is_usable {
        (Verdict::Pass, format!("keeps {path}, which another cluster's member also uses"))
    } else {
        (Verdict::Fail, format!("another cluster's member uses {path}, which is not valid for this cluster"))
    };
    let advice = "Replace the file with one that is valid for both clusters, or select another host";
    Check::new(CheckKind::SharedFiles, member, verdict, message, advice)
}

/// Returns a warning if the tool that deploys `shared` to all members must add names to it for the new member.
pub(super) fn shared_certificate_warning(
    shared: &KeyPairFiles,
    translation: &MemberTranslation,
    config: &MemberConfig,
) -> Option<String> {
    let member = translation.to.name.as_str();
    let mut names =
        CertificateRequirements::new(config, shared, member).subject_alt_names(translation, config, &shared.info);
    names.retain(|name| !shared.info.names.contains(name) && !is_loopback(name));
    (!names.is_empty()).then(|| {
        format!(
            "The members share the certificate {}, which is not valid for {member}. If a playbook copies it to every \
             host, clients and peers will reject {member}. Before the playbook runs again, add these names to its \
             certificate: {}.",
            shared.certificate,
            names.join(", ")
        )
    })
}

struct CertificateRequirements<'a> {
    member: &'a str,
    /// The subject alternative names that the certificate must have.
    names: Vec<String>,
    /// The Common Names that peers accept; empty for any.
    allowed_common_names: Vec<&'a str>,
    needs_rsa: bool,
}

impl<'a> CertificateRequirements<'a> {
    fn new(config: &'a MemberConfig, pair: &KeyPairFiles, member: &'a str) -> Self {
        let (mut names, mut allowed) = (Vec::new(), Vec::new());
        if pair.sides.contains(&TlsSide::Client) {
            names.extend(setting_values(config, "advertise-client-urls").map(host_of_url));
        }
        if pair.sides.contains(&TlsSide::Peer) {
            names.extend(setting_values(config, "initial-advertise-peer-urls").map(host_of_url));
            let hostnames: Vec<&str> = setting_values(config, "peer-cert-allowed-hostname").collect();
            if !hostnames.iter().any(|hostname| names.iter().any(|name| name == hostname)) {
                names.extend(hostnames.first().map(|hostname| (*hostname).to_owned()));
            }
            allowed.extend(setting_values(config, "peer-cert-allowed-cn"));
        }
        Self { member, names: distinct(names), allowed_common_names: allowed, needs_rsa: config.needs_rsa_key() }
    }

    fn allows_common_name(&self, common_name: &str) -> bool {
        self.allowed_common_names.is_empty() || self.allowed_common_names.contains(&common_name)
    }

    fn common_name(&self, preferred: String) -> String {
        self.allowed_common_names
            .first()
            .filter(|_| !self.allows_common_name(&preferred))
            .map_or(preferred, |name| (*name).to_owned())
    }

    fn issuer(&self, pki: &ClusterPki, peers: &TlsFiles, now: Timestamp) -> Result<Issuer, Check> {
        let issuer = certificates::issuer(pki, self.member, &self.names, peers, self.needs_rsa, now)?;
        match (&issuer, pki.supplied.get(self.member)) {
            (Issuer::Supplied { .. }, Some(info)) if !self.allows_common_name(&info.common_name) => {
                let message = format!("peer-cert-allowed-cn rejects the uploaded certificate \"{}\"", info.subject);
                let advice =
                    format!("Upload a certificate with the Common Name {}", self.allowed_common_names.join(" or "));
                Err(Check::new(CheckKind::Certificate, self.member, Verdict::Fail, message, advice))
            }
            _ => Ok(issuer),
        }
    }

    /// Whether a certificate already on the host meets the requirements, using the rules for an uploaded certificate.
    fn are_met_by(&self, info: &CertificateInfo, peers: &TlsFiles, now: Timestamp) -> bool {
        let supplied = [(self.member.to_owned(), info.clone())].into();
        self.issuer(&ClusterPki { supplied, ..ClusterPki::default() }, peers, now).is_ok()
    }

    /// The subject alternative names for a new certificate. They include the translated names of the template's
    /// certificate, which can list a load balancer.
    fn subject_alt_names(
        &self,
        translation: &MemberTranslation,
        config: &MemberConfig,
        template_certificate: &CertificateInfo,
    ) -> Vec<String> {
        let listeners = setting_values(config, "listen-client-urls")
            .filter(|url| !is_local_url(url) || is_loopback(&host_of_url(url)));
        let inherited = template_certificate.names.iter().filter(|name| !translation.from.addresses.contains(name));
        let mut names = self.names.clone();
        // etcd compares a peer's source address with its certificate.
        names.push(translation.to.address.clone());
        names.extend(listeners.map(host_of_url).chain(inherited.map(|name| translation.rename(name))));
        distinct(names)
    }
}

fn setting_values<'a>(config: &'a MemberConfig, setting: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let values = config.get(setting).unwrap_or_default().split(',');
    values.map(|value| value.trim_matches(['[', ']', '"', '\'', ' '])).filter(|value| !value.is_empty())
}
