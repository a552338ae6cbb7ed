//! Applies `rules::operations::revert::rule` to a member's files, without I/O. The plan adds what only the host knows.

mod access;

pub(crate) use access::{CaFiles, widened_access};

use crate::diagnosis::InspectedMember;
use crate::diagnosis::known_good::{CertificateFile, FileSet, KnownGoodSet};
use crate::plan::config::settings::{data_dir, wal_dir};
use crate::plan::config::{ConfigFile, FileRevert, FileRole, MemberConfig, SettingChange};
use crate::plan::steps::files::Ownership;
use access::with_known_settings;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_rules::monitoring::diagnosis::Data;
use quorate_rules::operations::revert::access::widened_settings;
use quorate_rules::operations::revert::rule::{CertificateFacts, DataChoice, Listed, SettingFacts};
use quorate_rules::operations::revert::{Preview, Reason};
use std::collections::BTreeSet;
use std::path::Path;

/// The files that return, and what stays.
pub(crate) struct Reverted {
    pub config: MemberConfig,
    pub kept: Vec<(String, Reason)>,
}

/// Corrects the known-good files as the rule demands. `facts.known_good` are the settings of the set.
pub(crate) fn reverted(file_revert: &FileRevert, facts: &SettingFacts<'_>) -> Result<Reverted, Reason> {
    let (mut settings, mut kept) = (facts.known_good.clone(), file_revert.kept.clone());
    let corrections = facts.corrections()?;
    // The settings in a file that must stay return one by one.
    let mut names: BTreeSet<&String> =
        facts.known_good.keys().chain(file_revert.known_good.settings().keys()).filter(|_| !kept.is_empty()).collect();
    for correction in &corrections {
        names.insert(&correction.name);
        settings.remove(&correction.name);
        settings.extend(correction.value.clone().map(|value| (correction.name.clone(), value)));
        kept.push((correction.name.clone(), correction.reason));
    }

    let changes: Vec<SettingChange> = names.iter().map(|name| (name.as_str(), settings.get(*name).cloned())).collect();
    let config = file_revert.known_good.with(&changes).map_err(|_| Reason::Uneditable)?;
    // The editors change a Compose file only inside etcd's service, but a shared variable belongs to all services.
    let must_stay = |file: &&ConfigFile| {
        file.role != FileRole::Compose && file_revert.kept.iter().any(|(path, _)| *path == file.path)
    };
    if file_revert.changed_files(&config).iter().any(must_stay) {
        return Err(Reason::Shared);
    }
    Ok(Reverted { config, kept })
}

/// The names of the settings that differ.
pub(crate) fn changed_settings(present: &MemberConfig, after: &MemberConfig) -> Vec<String> {
    let names: BTreeSet<&String> = present.settings().keys().chain(after.settings().keys()).collect();
    names.into_iter().filter(|name| present.get(name) != after.get(name)).cloned().collect()
}

/// Why a member cannot start, whatever its files are.
pub(crate) fn start_refusal(member: &InspectedMember, after: Option<&MemberConfig>) -> Option<Reason> {
    let inspection = &member.diagnosis.input.as_ref()?.inspection;
    let keeps_binary =
        inspection.next.as_ref().is_ok_and(|next| after.is_some_and(|after| after.binary == next.binary));
    if inspection.block_file.is_some() || inspection.masked {
        Some(Reason::Blocked)
    } else {
        (keeps_binary && member.diagnosis.has(CauseKind::Binary)).then_some(Reason::Binary)
    }
}

pub(crate) fn has_same_certificates(a: &str, b: &str) -> bool {
    let fingerprints =
        |pem: &str| Vec::from_iter(quorate_pki::inspect_each(pem).into_iter().map(|info| info.fingerprint));
    fingerprints(a) == fingerprints(b)
}

/// Whether the certificate `present` has the issuer, the names and the usage with which `known_good` worked, as after a
/// renewal.
pub(crate) fn is_successor(present: &str, known_good: &CertificateFile, cas: &[&str], now: Timestamp) -> bool {
    let (Ok(new), Ok(old)) = (quorate_pki::inspect(present), quorate_pki::inspect(&known_good.pem)) else {
        return false;
    };
    old.names.iter().all(|name| quorate_pki::covers(&new, name))
        && (quorate_pki::allows_client_auth(present) || !quorate_pki::allows_client_auth(&known_good.pem))
        && ((new.issuer == old.issuer && cas.is_empty()) || cas.iter().any(|ca| quorate_pki::trusts(ca, present, now)))
}

pub(crate) fn authority_facts(pem: &str, peers: &[&FileSet], now: Timestamp) -> CertificateFacts {
    let mut leaves = peers.iter().flat_map(|peer| &peer.certificates).filter(|file| file.key.is_some()).peekable();
    CertificateFacts {
        is_valid: quorate_pki::inspect_each(pem).iter().any(|ca| ca.is_valid_at(now)),
        suits_peers: leaves.peek().is_none() || leaves.any(|leaf| quorate_pki::trusts(pem, &leaf.pem, now)),
        matches_key: true,
    }
}

/// The directories that get their earlier owner and mode, with the present and the earlier ones. Other services can share
/// a directory, so it changes only if etcd cannot read a file in it.
pub(crate) fn blocking_directories<'a>(
    member: &'a InspectedMember,
    known_good: &'a FileSet,
) -> Vec<(&'a String, &'a Ownership, &'a Ownership)> {
    let (Ok(tls), Some(input)) = (&member.inspection.tls, &member.diagnosis.input) else { return Vec::new() };
    let Ok(next) = &input.inspection.next else { return Vec::new() };
    let changed = known_good.directories.iter().filter_map(|(path, old)| {
        let now = tls.directories.get(path).filter(|now| *now != old)?;
        next.unreadable_files.iter().any(|(file, _)| Path::new(file).starts_with(path)).then_some((path, now, old))
    });
    changed.collect()
}

pub(crate) fn authorities(files: &FileSet) -> impl Iterator<Item = &str> {
    files.certificates.iter().filter(|file| file.key.is_none()).map(|file| file.pem.as_str())
}

/// What a revert of `member` to `set` would do. It assumes that the data is in the recorded directory, and fits.
pub(crate) fn preview(
    member: &InspectedMember,
    members: &[InspectedMember],
    set: &KnownGoodSet,
    record: &ClusterRecord,
) -> Preview {
    try_preview(member, members, set, record)
        .unwrap_or_else(|reason| Preview { refusal: Some(reason), ..Preview::default() })
}

fn try_preview(
    member: &InspectedMember,
    members: &[InspectedMember],
    set: &KnownGoodSet,
    record: &ClusterRecord,
) -> Result<Preview, Reason> {
    let Some(input) = &member.diagnosis.input else { return Ok(Preview::default()) };
    let listed = |member: &ClusterMemberRecord| Listed {
        name: member.name.clone(),
        peer_urls: vec![member.peer_url.clone()],
        client_urls: vec![member.client_url.clone()],
    };
    let mut facts = SettingFacts {
        known_good: &set.files.settings,
        present: member.inspection.config().map(MemberConfig::settings),
        member: &listed(&member.record),
        members: &Vec::from_iter(record.members.iter().map(listed)),
        database_bytes: 0,
        data: DataChoice::KnownGood,
        is_containerized: member.record.layout.is_containerized(),
    };
    let Some(present) = member.inspection.config() else {
        facts.corrections()?;
        let files = set.files.config.iter().map(|file| file.path.clone()).collect();
        let running = input.inspection.running.as_ref().map(|etcd| with_known_settings(&set.files.settings, etcd));
        let widens_access =
            running.is_some_and(|now| !widened_settings(&now, &set.files.settings, &member.record.peer_url).is_empty());
        return Ok(Preview { files, widens_access, refusal: start_refusal(member, None), ..Preview::default() });
    };

    let file_revert = FileRevert::of(present, &set.files.config).map_err(|_| Reason::Uneditable)?;
    let keeps_data_dir = data_dir(&file_revert.known_good) == data_dir(present);
    let lacks_data = !matches!(input.inspection.data, None | Some(Data::Present(_)));
    if lacks_data && keeps_data_dir && wal_dir(&file_revert.known_good) == wal_dir(present) {
        return Err(Reason::NoData);
    }
    if !keeps_data_dir && data_dir(present) == member.record.data_dir {
        facts.data = DataChoice::Present;
    }

    let Reverted { config, kept } = reverted(&file_revert, &facts)?;
    let mut files: Vec<String> = file_revert.changed_files(&config).iter().map(|file| file.path.clone()).collect();
    let present_files = FileSet::of(member).unwrap_or_default();
    files.extend(changed_tls_paths(&present_files, &set.files, input.now));
    files.extend(blocking_directories(member, &set.files).into_iter().map(|(path, ..)| path.clone()));
    let (settings, refusal) = (changed_settings(present, &config), start_refusal(member, Some(&config)));

    let mut cas = CaFiles { present: CaFiles::of(&present_files), after: CaFiles::of(&set.files) };
    // A revert never writes the system's bundle.
    cas.after.extend(
        cas.present.clone().into_iter().filter(|(path, _)| crate::shared::certificates::is_system_bundle(path)),
    );
    let widens_access = !widened_access(member, members, (&config, &set.files), &cas, input.now).is_empty();
    Ok(Preview { files, settings, kept, refusal, widens_access })
}

fn changed_tls_paths(present: &FileSet, known_good: &FileSet, now: Timestamp) -> Vec<String> {
    let cas: Vec<&str> = authorities(known_good).collect();
    let has_changed = |old: &&CertificateFile| {
        present.certificates.iter().find(|file| file.path == old.path).is_none_or(|file| {
            let is_renewed = old.key.is_some() && is_successor(&file.pem, old, &cas, now);
            file.ownership != old.ownership || !(is_renewed || has_same_certificates(&file.pem, &old.pem))
        })
    };
    let keys = known_good.keys.iter().filter(|old| !present.keys.contains(old)).map(|old| old.path.clone());
    let own = known_good.certificates.iter().filter(|old| !crate::shared::certificates::is_system_bundle(&old.path));
    own.filter(has_changed).map(|old| old.path.clone()).chain(keys).collect()
}
