//! Compares whom a member admits now, and after a revert.

use super::authority_facts;
use crate::diagnosis::InspectedMember;
use crate::diagnosis::known_good::FileSet;
use crate::plan::config::MemberConfig;
use quorate_domain::Timestamp;
use quorate_domain::etcd::settings::Settings;
use quorate_rules::monitoring::diagnosis::EtcdProcess;
use quorate_rules::operations::revert::access::{widened_directives, widened_settings};
use std::collections::BTreeMap;

const WORLD_READABLE: u32 = 0o004;

/// The certificates in a member's CA files, by path.
#[derive(Default)]
pub(crate) struct CaFiles {
    pub present: BTreeMap<String, String>,
    pub after: BTreeMap<String, String>,
}

impl CaFiles {
    pub fn of(files: &FileSet) -> BTreeMap<String, String> {
        let cas = files.certificates.iter().filter(|file| file.key.is_none());
        cas.map(|file| (file.path.clone(), file.pem.clone())).collect()
    }

    /// Describes the removed CAs that would be trusted again. `peers` are the present files of the other members.
    fn trusted_again(&self, [present, after]: [&MemberConfig; 2], peers: &[&FileSet], now: Timestamp) -> Vec<String> {
        let (present, after) = (present.outside_sandbox(), after.outside_sandbox());
        let mut found = Vec::new();
        for name in ["trusted-ca-file", "peer-trusted-ca-file"] {
            let path = present.path(name);
            let Some(pem) = path.as_ref().and_then(|path| self.present.get(path)) else { continue };
            let Some(earlier) = after.path(name).and_then(|path| self.after.get(&path)) else { continue };

            // A file that is empty, or that rejects all peers, is a fault and no removal.
            let trusted = quorate_pki::inspect_each(pem);
            let is_for_peers = path == present.path("peer-trusted-ca-file");
            if trusted.is_empty() || (is_for_peers && !authority_facts(pem, peers, now).suits_peers) {
                continue;
            }
            for ca in quorate_pki::inspect_each(earlier) {
                if ca.is_valid_at(now) && trusted.iter().all(|other| other.fingerprint != ca.fingerprint) {
                    found.push(format!("{name} would trust the removed CA {} again", ca.subject));
                }
            }
        }
        found
    }
}

/// Stands in for files that cannot be parsed, because the process may have started with a hardening.
pub(super) fn with_known_settings(earlier: &Settings, process: &EtcdProcess) -> Settings {
    earlier.clone().into_iter().chain(process.settings.clone()).collect()
}

/// Describes each way in which `member` would admit more with the configuration `after` and the files of `known_good`.
pub(crate) fn widened_access(
    member: &InspectedMember,
    members: &[InspectedMember],
    (after, known_good): (&MemberConfig, &FileSet),
    cas: &CaFiles,
    now: Timestamp,
) -> Vec<String> {
    let present = member.inspection.config();
    let running = member.diagnosis.input.as_ref().and_then(|input| input.inspection.running.as_ref());
    let settings = match (present, running) {
        (None, Some(process)) => with_known_settings(after.settings(), process),
        _ => present.unwrap_or(after).settings().clone(),
    };
    let mut widened = widened_settings(&settings, after.settings(), &member.record.peer_url);
    let directives = |config: &MemberConfig| -> Settings {
        config.directives().directives.into_iter().map(|(name, (value, _))| (name, value)).collect()
    };
    widened.extend(widened_directives(&directives(present.unwrap_or(after)), &directives(after)));

    let own = FileSet::of(member).unwrap_or_default();
    let others = members.iter().filter(|other| other.record.name != member.record.name);
    let others: Vec<FileSet> = others.filter_map(FileSet::of).collect();
    let peers = if others.is_empty() { vec![&own] } else { others.iter().collect() };
    widened.extend(cas.trusted_again([present.unwrap_or(after), after], &peers, now));

    for key in own.keys.iter().filter(|key| key.ownership.mode & WORLD_READABLE == 0) {
        if known_good.keys.iter().any(|old| old.path == key.path && old.ownership.mode & WORLD_READABLE != 0) {
            widened.push(format!("every user of the host could read {}", key.path));
        }
    }
    widened
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::known_good::CertificateFile;
    use crate::diagnosis::sample::stopped_members;
    use crate::plan::steps::files::Ownership;
    use quorate_pki::Authority;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    #[test]
    fn removed_ca_is_reported_unless_the_present_file_is_broken() {
        let [old, new, foreign] = ["old", "new", "foreign"].map(|name| Authority::generate(name, NOW).unwrap());
        let certificate = CertificateFile {
            path: "/member.pem".into(),
            pem: new.issue_member("m", &["db1".into()], NOW).unwrap().certificate,
            ownership: Ownership::new("etcd", "etcd", 0o644),
            key: Some("/member.key".into()),
        };
        let peer = FileSet { certificates: vec![certificate], ..FileSet::default() };
        let count = |variable: &str, present: &[&Authority], after: &[&Authority]| {
            let config = MemberConfig::from_environment(&format!("{variable}=/ca.pem\n"));
            let [present, after] = [present, after].map(|cas| {
                let pem = quorate_pki::bundle(cas.iter().map(|ca| ca.pair().certificate.as_str()));
                BTreeMap::from([("/ca.pem".to_owned(), pem)])
            });
            CaFiles { present, after }.trusted_again([&config, &config], &[&peer], NOW).len()
        };

        let (clients, peers) = ("ETCD_TRUSTED_CA_FILE", "ETCD_PEER_TRUSTED_CA_FILE");
        for variable in [clients, peers] {
            assert_eq!(count(variable, &[&new], &[&old, &new]), 1);
            assert_eq!(count(variable, &[&new], &[&old]), 1);
            assert_eq!(count(variable, &[&old, &new], &[&new]), 0);
            assert_eq!(count(variable, &[], &[&new]), 0);
        }
        assert_eq!(count(peers, &[&foreign], &[&new]), 0);
        assert_eq!(count(clients, &[&foreign], &[&new]), 1, "clients can have a CA of their own");
    }

    #[test]
    fn settings_are_compared_with_the_members_present_files() {
        let mut members = stopped_members();
        let [strict, loose] = ["ETCD_CLIENT_CERT_AUTH=true\n", "ETCD_NAME=a\n"].map(MemberConfig::from_environment);
        members[0].inspection.config = Ok(strict.clone());
        let widened = |after: &MemberConfig| {
            widened_access(&members[0], &members, (after, &FileSet::default()), &CaFiles::default(), NOW)
        };
        assert_eq!(widened(&loose), ["client-cert-auth would be less strict"]);
        assert!(widened(&strict).is_empty());
    }

    #[test]
    fn unit_directives_are_compared_too() {
        let mut members = stopped_members();
        let filtered = MemberConfig::from_unit("[Service]\nExecStart=/usr/bin/etcd\nIPAddressDeny=any\n");
        members[0].inspection.config = Ok(filtered);
        let after = MemberConfig::from_unit("[Service]\nExecStart=/usr/bin/etcd\n");
        let widened = widened_access(&members[0], &members, (&after, &FileSet::default()), &CaFiles::default(), NOW);
        assert_eq!(widened, ["IPAddressDeny would be less strict"]);
    }
}
