//! Chooses the source of the binaries and the releases on the upgrade path, and verifies that the hosts can get them.

use super::nodes::Node;
use crate::error::PlanError;
use crate::plan::Warning;
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::staging::StagingDir;
use crate::shared::provision::{ArchiveTarget, ResolvedRelease, resolve_archives};
use futures::future::join_all;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::packages::{PackageManager, Packages, PinnedPackage, shared_releases};
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::upgrade::{self, UpgradeParams};
use quorate_remote::releases::newest_available_version;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Releases {
    /// The intermediate releases in order, followed by the target release.
    pub path: Vec<Version>,
    pub source: BinarySource,
    /// The archive of each release. Empty if the source is a package.
    pub archives: BTreeMap<Version, ResolvedRelease>,
    pub checks: Vec<Check>,
    pub warnings: Vec<Warning>,
}

/// Finds the releases, and completes `via` and `source` in `params`.
pub(super) async fn find(nodes: &[Node<'_>], from: Version, params: &mut UpgradeParams) -> Result<Releases, PlanError> {
    let is_automatic_source = params.source.is_none();
    let releases = find_in_source(nodes, from, params).await?;
    if !is_automatic_source || releases.source != BinarySource::Download || releases.all_available() {
        return Ok(releases);
    }

    params.source = Some(BinarySource::Push);
    find_in_source(nodes, from, params).await
}

async fn find_in_source(nodes: &[Node<'_>], from: Version, params: &mut UpgradeParams) -> Result<Releases, PlanError> {
    let to = params.version;
    let intermediate_versions =
        upgrade::intermediate_releases(from, to).map_err(|reason| PlanError::field("version", reason))?;
    let offered_by_host: Vec<Option<Packages>> = nodes.iter().map(offered_packages).collect();
    let packaged_versions = shared_releases(offered_by_host.iter().map(Option::as_ref));
    let packaged_intermediate = |intermediate: &Version| {
        packaged_versions.iter().copied().find(|v| v.major_minor() == intermediate.major_minor() && v >= intermediate)
    };
    let packaged_via: Option<Vec<Version>> = intermediate_versions.iter().map(packaged_intermediate).collect();
    let source = params.source.clone().unwrap_or(match packaged_via {
        Some(_) if packaged_versions.contains(&to) => BinarySource::Package,
        _ => BinarySource::Download,
    });
    let via = match (params.via.take(), packaged_via) {
        (Some(via), _) => via,
        (None, Some(via)) if source == BinarySource::Package => via,
        (None, _) => {
            let arch = nodes.iter().find_map(|node| node.facts.arch).unwrap_or(Arch::Amd64);
            join_all(
                intermediate_versions
                    .iter()
                    .map(|&intermediate| newest_intermediate_patch(&params.download_url, intermediate, arch)),
            )
            .await
        }
    };
    let path = upgrade::upgrade_path(from, &via, to).map_err(|reason| PlanError::field("via", reason))?;
    let mut releases = match source {
        BinarySource::Package => packages(nodes, &path),
        _ => archives(nodes, &path, source, &params.download_url).await,
    };
    if params.source.is_none() && releases.source == BinarySource::Download && !releases.all_available() {
        let pushed = archives(nodes, &path, BinarySource::Push, &params.download_url).await;
        if pushed.all_available() {
            releases = pushed;
        }
    }
    params.via = Some(path.into_iter().filter(|version| *version != to).collect());
    params.source = Some(releases.source.clone());
    Ok(releases)
}

/// The newest patch release of `intermediate` that is available at `base_url`. Falls back to the newest known patch
/// release, because the hosts may reach a download server that the console cannot.
async fn newest_intermediate_patch(base_url: &str, intermediate: Version, arch: Arch) -> Version {
    let candidates: Vec<Version> =
        intermediate.patch_releases().into_iter().filter(|version| *version >= intermediate).collect();
    newest_available_version(base_url, &candidates, arch).await.or(candidates.first().copied()).unwrap_or(intermediate)
}

/// The packages that a member's repositories offer, ignoring the installed versions.
fn offered_packages(node: &Node) -> Option<Packages> {
    let mut packages = node.facts.packages.clone()?;
    packages.packages.iter_mut().for_each(|package| package.installed = None);
    Some(packages)
}

pub(super) fn pins(node: &Node, version: Version) -> Option<(PackageManager, Vec<PinnedPackage>)> {
    let packages = offered_packages(node)?;
    Some((packages.manager, packages.for_release(version)?))
}

/// The releases that at least one host needs.
pub(super) fn versions_to_stage(nodes: &[Node], path: &[Version]) -> BTreeSet<Version> {
    nodes.iter().filter_map(|node| node.etcdutl_release(path)).chain(path.iter().copied()).collect()
}

fn packages(nodes: &[Node], path: &[Version]) -> Releases {
    let check = |node: &Node| {
        let missing =
            path.iter().copied().chain(node.etcdutl_release(path)).find(|&version| pins(node, version).is_none());
        let (verdict, message, advice) = match (&node.facts.packages, missing) {
            (None, _) => {
                let message = format!("{} does not belong to a package", node.config.binary);
                (Verdict::Fail, message, "Use the source download or push".to_owned())
            }
            (Some(Packages { manager, .. }), Some(missing)) => {
                let advice =
                    format!("Run {} on the host, or use the source download or push", manager.refresh_command());
                (Verdict::Fail, format!("{} does not offer etcd {missing}", manager.name()), advice)
            }
            (Some(Packages { manager, .. }), None) => {
                (Verdict::Pass, format!("available from {}", manager.name()), String::new())
            }
        };
        Check::new(CheckKind::Release, node.member.name(), verdict, message, advice)
    };
    Releases {
        path: path.to_vec(),
        source: BinarySource::Package,
        archives: BTreeMap::new(),
        checks: nodes.iter().map(check).collect(),
        warnings: Vec::new(),
    }
}

async fn archives(nodes: &[Node<'_>], path: &[Version], source: BinarySource, base_url: &str) -> Releases {
    let archive_targets = || {
        let hosts = nodes.iter().map(|node| (node.member.connection.as_deref(), node.facts.arch));
        hosts.map(|(host, arch)| ArchiveTarget { host, arch, needs_archive: true }).collect()
    };
    let install = |&version: &Version| InstallParams {
        version: Some(version),
        source: source.clone(),
        download_url: base_url.into(),
        ..InstallParams::new("", Vec::new())
    };
    let versions = versions_to_stage(nodes, path);
    let installs: Vec<InstallParams> = versions.iter().map(install).collect();
    let resolved = join_all(installs.iter().map(|install| resolve_archives(install, archive_targets()))).await;
    let mut checks: Vec<Check> = resolved.iter().flat_map(|release| release.checks.clone()).collect();
    let mut warnings: Vec<Warning> = resolved.iter().flat_map(|release| release.warnings.clone()).collect();
    warnings.dedup();
    for node in nodes {
        let (name, binary) = (node.member.name(), &node.config.binary);
        if node.facts.arch.is_none() {
            let advice = "An archive requires an x86_64 or aarch64 host";
            checks.push(Check::new(
                CheckKind::Release,
                &name,
                Verdict::Fail,
                "cannot unpack an archive on this host",
                advice,
            ));
        }
        if let Some(packages) = &node.facts.packages {
            let advice = match packages.can_hold {
                true => "The console holds the package. Do not upgrade or reinstall it: that would replace etcd",
                false => {
                    "Exclude the package from upgrades, for example with dnf versionlock: an upgrade would replace etcd"
                }
            };
            let message = format!("{binary} belongs to a package and is replaced with the binary from an archive");
            checks.push(Check::new(CheckKind::Package, &name, Verdict::Warn, message, advice));
        }
    }
    Releases { path: path.to_vec(), source, archives: versions.into_iter().zip(resolved).collect(), checks, warnings }
}

impl Releases {
    fn all_available(&self) -> bool {
        self.checks.iter().all(|check| check.verdict != Verdict::Fail)
    }

    /// The actions that stage a release on a member's host. `None` if it is unavailable, which a check reports.
    pub fn stage(&self, node: &Node, stage: &StagingDir, version: Version) -> Option<ReversibleActions> {
        if self.source == BinarySource::Package {
            return pins(node, version).map(|(manager, pins)| stage.packages(manager, &pins, version));
        }
        let release = self.archives.get(&version)?.for_arch(node.facts.arch?)?;
        Some(stage.archive(release, self.source == BinarySource::Push))
    }
}
