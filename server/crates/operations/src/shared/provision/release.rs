//! Resolves the release archive and its SHA-256 for each architecture.
//!
//! Known upstream versions are verified against digests built into the console. Any other archive relies on the
//! server's SHA256SUMS, and the plan warns about that.

use super::inspect::ProvisionInspection;
use crate::error::CallError;
use crate::plan::Warning;
use crate::plan::steps::binaries::Release;
use futures::future::join_all;
use quorate_domain::etcd::version::{Arch, Version, default_candidates, suggested_version};
use quorate_domain::hosts::packages::PackageManager;
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::releases::{self, DigestTrust};
use quorate_remote::{Command, Host, proxy};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct ResolvedRelease {
    releases: Vec<Release>,
    /// Contains a failed check if an archive is unavailable.
    pub checks: Vec<Check>,
    pub warnings: Vec<Warning>,
    pub notes: Vec<String>,
}

impl ResolvedRelease {
    #[cfg(test)]
    pub(crate) fn from_archive(params: &InstallParams, arch: Arch, sha256: &str) -> Self {
        Self { releases: vec![release(params, arch, sha256)], ..Self::default() }
    }

    pub(crate) fn is_available(&self) -> bool {
        self.checks.iter().all(|check| check.verdict != Verdict::Fail)
    }

    /// The release for an architecture. `None` if it could not be resolved, which a failed check reports.
    pub(crate) fn for_arch(&self, arch: Arch) -> Option<&Release> {
        self.releases.iter().find(|r| r.arch == arch)
    }
}

/// The version for a caller that named none. If the source has no suitable release, or only the hosts can reach it,
/// this is the best known release, and the checks decide.
pub(crate) async fn default_version(
    params: &InstallParams,
    inspection: &ProvisionInspection,
    restored: Option<Version>,
) -> Version {
    let facts: Vec<_> = inspection.hosts.iter().map(|inspected| inspected.facts.as_ref().ok()).collect();
    let arch = facts.iter().find_map(|facts| (*facts)?.arch).unwrap_or(Arch::Amd64);
    let found = match params.source.releases_on(&facts) {
        Some(available) => suggested_version(&available, restored),
        None => releases::default_release(&params.download_url, restored, arch).await,
    };
    found.unwrap_or_else(|| default_candidates(restored)[0])
}

/// Determines the etcd release archive and its checksum for each CPU architecture among the inspected hosts. The result
/// has no releases if etcd is not installed from an archive.
pub(crate) async fn resolve(params: &InstallParams, inspection: &ProvisionInspection) -> ResolvedRelease {
    if params.source == BinarySource::Package {
        return ResolvedRelease { notes: package_notes(inspection), ..ResolvedRelease::default() };
    }
    if !params.source.uses_archive() {
        return ResolvedRelease::default();
    }
    let reachable = inspection
        .hosts
        .iter()
        .filter_map(|inspected| Some((inspected.connection.as_deref(), inspected.facts.as_ref().ok()?)));
    let archive_targets = reachable.map(|(host, facts)| ArchiveTarget {
        host,
        arch: facts.arch,
        needs_archive: facts.etcd.binary_version != Some(params.version()),
    });
    resolve_archives(params, archive_targets.collect()).await
}

pub(crate) struct ArchiveTarget<'a> {
    pub host: Option<&'a Host>,
    pub arch: Option<Arch>,
    /// False if the host already has this version.
    pub needs_archive: bool,
}

/// Like [`resolve`], for binaries that come from a release archive.
pub(crate) async fn resolve_archives(params: &InstallParams, hosts: Vec<ArchiveTarget<'_>>) -> ResolvedRelease {
    let mut resolved = ResolvedRelease::default();
    // Probe every host even if the digest is built in, because the hosts must still be able to download the archive.
    let probes = if params.source == BinarySource::Push { Vec::new() } else { probe_hosts(params, &hosts).await };
    let mut archs: Vec<Arch> = hosts.iter().filter_map(|host| host.arch).collect();
    archs.sort_by_key(|a| a.release_name());
    archs.dedup();
    for arch in archs {
        let archive = format!("{}.tar.gz", params.version().archive_stem(arch));
        match resolve_archive_digest(params, &probes, arch, &archive).await {
            Ok((sha256, trust)) => {
                if trust == DigestTrust::Mirror {
                    resolved.warnings.push(Warning::Risk(mirror_warning(params)));
                }
                resolved.checks.push(release_check(
                    Verdict::Pass,
                    format!("{archive}, SHA-256 {}…", &sha256[..12.min(sha256.len())]),
                ));
                resolved.releases.push(release(params, arch, &sha256));
            }
            Err(reason) => resolved.checks.push(release_check(Verdict::Fail, reason.to_string())),
        }
    }
    // Without a digest, the failed check above already reports the cause.
    if !resolved.releases.is_empty() {
        resolved.checks.extend(probes.iter().filter_map(DownloadProbe::failed_check));
    }
    resolved.warnings.dedup();
    resolved
}

fn package_notes(inspection: &ProvisionInspection) -> Vec<String> {
    let mut notes = vec![
        "The packages come from each host's configured repositories. The console does not verify their checksums."
            .into(),
    ];
    let managers =
        inspection.hosts.iter().filter_map(|inspected| Some(inspected.facts.as_ref().ok()?.packages.as_ref()?.manager));
    if managers.into_iter().any(|manager| manager == PackageManager::Apt) {
        notes.push("Do not purge the package: purging deletes /var/lib/etcd.".into());
    }
    notes
}

fn mirror_warning(params: &InstallParams) -> String {
    format!(
        "The binaries are verified only against SHA256SUMS from {}. Continue only if you trust that server.",
        params.download_url
    )
}

fn release_check(verdict: Verdict, message: String) -> Check {
    let advice = match verdict {
        Verdict::Pass => "",
        _ => {
            "Choose another version, or a download URL with the upstream directory layout. The hosts (or the \
             console, for an upload) must be able to reach it"
        }
    };
    Check { name: CheckKind::Release.name().into(), subject: String::new(), verdict, message, advice: advice.into() }
}

/// The archive's digest: built in for known upstream versions, otherwise fetched by the machine that will download the
/// archive.
async fn resolve_archive_digest(
    params: &InstallParams,
    probes: &[DownloadProbe],
    arch: Arch,
    archive: &str,
) -> Result<(String, DigestTrust), CallError> {
    let (base, version) = (params.download_url.as_str(), params.version());
    if let Some(known) = releases::expected_digest(base, version, arch) {
        return Ok((known.to_owned(), DigestTrust::Shipped));
    }
    if params.source == BinarySource::Push {
        return releases::fetch_digest(base, version, arch).await.map_err(CallError::from);
    }
    let probe = probes.iter().find(|probe| probe.sums.is_ok()).or(probes.first());
    let text = probe.ok_or("cannot download SHA256SUMS: no host is reachable")?.sums.as_ref().map_err(Clone::clone)?;
    let entry = releases::parse_sums(text).into_iter().find(|(name, _)| name == archive);
    Ok(entry
        .map(|(_, sha256)| (sha256, DigestTrust::Mirror))
        .ok_or_else(|| format!("SHA256SUMS from {base} does not list {archive}"))?)
}

fn release(params: &InstallParams, arch: Arch, sha256: &str) -> Release {
    Release { version: params.version(), arch, sha256: sha256.to_owned(), base_url: params.download_url.clone() }
}

/// One host's attempt to download SHA256SUMS, with the proxy variables that the archive's download will use.
struct DownloadProbe {
    host: String,
    /// False if the host already has this version.
    needs_archive: bool,
    sums: Result<String, CallError>,
}

impl DownloadProbe {
    fn failed_check(&self) -> Option<Check> {
        let cause = self.sums.as_ref().err().filter(|_| self.needs_archive)?;
        let advice = "Upload the archive from the console (source `push`), use a mirror that the host can reach, or set \
             https_proxy in the host's /etc/environment";
        Some(Check::new(
            CheckKind::Download,
            &self.host,
            Verdict::Fail,
            format!("cannot download etcd: {cause}"),
            advice,
        ))
    }
}

async fn probe_hosts(params: &InstallParams, hosts: &[ArchiveTarget<'_>]) -> Vec<DownloadProbe> {
    let url = &releases::sums_url(&params.download_url, params.version());
    let reachable = hosts.iter().filter_map(|target| Some((target.host?, target.needs_archive)));
    let probes = reachable.map(|(host, needs_archive)| async move {
        DownloadProbe { host: host.name().to_owned(), needs_archive, sums: download_checksums(host, url).await }
    });
    join_all(probes).await
}

async fn download_checksums(host: &Host, url: &str) -> Result<String, CallError> {
    let curl = Command::new([
        "curl",
        "--fail",
        "--silent",
        "--show-error",
        "--location",
        "--connect-timeout",
        "10",
        "--max-time",
        "20",
        "--max-filesize",
        "1000000",
        url,
    ])
    .deadline(Duration::from_secs(25));
    let output = host.run(curl).await?;
    match output.status {
        0 => Ok(output.text().into_owned()),
        22 => Err(format!("{url} is not available (the server returned an HTTP error)").into()),
        _ => Err(format!("{url}: {}", proxy::redact(output.error_text().trim())).into()),
    }
}
