//! Reads the existing member whose layout new members copy.

use super::identity::{Identity, MemberTranslation, distinct, host_of_url};
use crate::error::CallError;
use crate::plan::config::MemberConfig;
use crate::plan::steps::files::Ownership;
use crate::shared::certificates::TlsFiles;
use crate::shared::membership::{ClusterMember, PlanningContext};
use crate::shared::provision;
use futures::future::join_all;
use quorate_domain::MemberId;
use quorate_domain::clusters::{is_local_url, is_shared_url};
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::{check_address, split_url};
use quorate_domain::operations::install::{BIN_DIR, InstallLayout};
use quorate_domain::problem::with_subject;
use quorate_remote::{Command, Host, packages};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

pub(super) const TLS_SETTINGS: [&str; 10] = [
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-trusted-ca-file",
];

/// An existing member as the model for new members.
pub(super) struct Template {
    pub identity: Identity,
    pub config: MemberConfig,
    /// The peer URL in the member list.
    pub peer_url: String,
    pub client_urls: Vec<String>,
    /// The URLs of load balancers, which a new member advertises unchanged.
    pub shared_urls: Vec<String>,
    pub data_dir: String,
    /// The setting values of the other members. A path that also occurs here is not specific to the template member, so
    /// it is not translated.
    pub other_member_values: Vec<String>,
    pub tls: TlsFiles,
    pub packaged: bool,
    /// The ownership of [`Self::directories`].
    pub ownership: BTreeMap<String, Ownership>,
}

#[quorate_macros::boxed_futures]
impl Template {
    /// Reads a remaining member, preferably a healthy one with the cluster's usual ports.
    pub async fn read(context: &PlanningContext, without: &[MemberId]) -> Result<Self, CallError> {
        let (member, mut template) = Self::choose(context, without)?;
        let member_error = |error: CallError| CallError::context(member.name(), error);
        let host = member.connection.as_ref().ok_or_else(|| member_error("host not connected".into()))?;
        let has_package_paths = template.install_layout().bin_dir == BIN_DIR;
        let (hostname, tls, ownership, packages) = tokio::join!(
            host.run_ok(Command::new(["uname", "-n"]).root()),
            TlsFiles::read(host, &template.config),
            provision::ownership(host, template.directories()),
            async { if has_package_paths { packages::inspect(host).await } else { Ok(None) } }
        );
        let hostname = hostname.map_err(|error| member_error(error.into()))?;
        hostname.text().trim().clone_into(&mut template.identity.hostname);
        if template.identity.address.parse::<IpAddr>().is_err() {
            template.identity.address = peer_address(host, &template).await;
        }
        template.tls = tls.map_err(member_error)?;
        template.ownership = ownership.map_err(member_error)?;
        let packages = packages.map_err(|error| member_error(error.into()))?;
        let pins = packages.and_then(|packages| packages.for_release(context.version())).unwrap_or_default();
        template.packaged = pins.first().is_some_and(|server| server.installed.is_some());
        Ok(template)
    }

    /// The member to copy, with the values that are known without contacting its host again.
    pub fn choose<'s>(context: &'s PlanningContext, without: &[MemberId]) -> Result<(&'s ClusterMember, Self), String> {
        let remaining: Vec<&ClusterMember> =
            context.members.iter().filter(|member| !without.contains(&member.listed.id)).collect();
        let port = |url: &str| split_url(url).map_or(0, |(_, port)| port);
        let has_unusual_ports = |member: &ClusterMember| {
            (port(&member.member_ref().client_url), port(&member.member_ref().peer_url)) != context.ports()
        };
        let readable = remaining.iter().filter_map(|member| Some((*member, member.config.as_ref().ok()?)));
        let Some((member, config)) =
            readable.min_by_key(|(member, _)| (!member.state.healthy, has_unusual_ports(member)))
        else {
            let describe_error =
                |member: &&ClusterMember| Some(with_subject(&member.name(), member.config.as_ref().err()?));
            return Err(remaining.iter().filter_map(describe_error).collect::<Vec<_>>().join("; "));
        };
        let others = remaining.iter().filter(|other| other.listed.id != member.listed.id);
        let others = others.filter_map(|other| other.config.as_ref().ok());
        let (member_ref, facts) = (member.member_ref(), member.host.as_ref().and_then(|host| host.facts.as_ref()));
        let recorded = member.record.as_ref().map(|record| record.data_dir.clone()).filter(|dir| !dir.is_empty());
        let data_dir = config.path("data-dir").or(recorded);
        let is_shared =
            |url: &String| is_shared_url(url, context.members.iter().map(|other| &other.listed.client_urls));
        let (shared_urls, own_urls): (Vec<_>, Vec<_>) = member.listed.client_urls.iter().cloned().partition(is_shared);
        let template = Self {
            identity: Identity {
                name: member_ref.name,
                hostname: String::new(),
                address: host_of_url(&member_ref.peer_url),
                addresses: facts.map(|facts| facts.addresses.clone()).unwrap_or_default(),
            },
            config: config.clone(),
            peer_url: member_ref.peer_url,
            client_urls: distinct(std::iter::once(member_ref.client_url).chain(own_urls)),
            shared_urls,
            data_dir: data_dir
                .ok_or_else(|| format!("{}: data-dir is not set", member.name()))?
                .trim_end_matches('/')
                .into(),
            other_member_values: others.flat_map(|config| config.settings().values().cloned()).collect(),
            tls: TlsFiles::default(),
            packaged: false,
            ownership: BTreeMap::new(),
        };
        Ok((member, template))
    }

    pub fn install_layout(&self) -> InstallLayout {
        InstallLayout {
            data_dir: self.data_dir.clone(),
            bin_dir: parent(&self.config.binary).into(),
            unit: self.config.unit.clone(),
            user: self.config.user.clone(),
            unit_files: Vec::new(),
        }
    }

    /// Translates one of the template's paths for the new member.
    pub fn translate_path(&self, translation: &MemberTranslation, path: &str) -> String {
        if self.other_member_values.iter().any(|value| value == path) {
            path.to_owned()
        } else {
            translation.rename(path)
        }
    }

    pub fn referenced_file_paths(&self) -> Vec<String> {
        let logs = self.config.get("log-outputs").unwrap_or_default().split(',');
        let logs =
            logs.map(|output| output.trim_matches(['[', ']', '"', '\'', ' '])).filter(|log| log.starts_with('/'));
        TLS_SETTINGS.iter().filter_map(|name| self.config.path(name)).chain(logs.map(str::to_owned)).collect()
    }

    /// Every directory that the member needs, including ancestors.
    fn directories(&self) -> Vec<String> {
        let config = &self.config;
        let mut files = self.referenced_file_paths();
        files.extend(config.files().iter().map(|file| file.loaded_as.clone()).chain([config.binary.clone()]));
        let leaf_dirs =
            files.iter().map(|file| parent(file)).chain([self.data_dir.as_str(), config.working_directory.as_str()]);
        let writable = config.required_writable_paths();
        distinct(leaf_dirs.chain(writable.iter().map(String::as_str)).flat_map(ancestors).map(str::to_owned))
    }

    /// Maps each DNS name that the template advertises to a name that resolves to the new member on all `peers`.
    pub async fn dns_names(
        &self,
        translation: &MemberTranslation,
        host: &HostSummary,
        peers: &[&Arc<Host>],
    ) -> BTreeMap<String, String> {
        let (mut names, to) = (BTreeMap::new(), &translation.to);
        for old in self.advertised_dns_names() {
            let is_peer_name = old == host_of_url(&self.peer_url);
            let is_own_address =
                |address: &String| *address == to.address || (!is_peer_name && to.addresses.contains(address));
            let candidates = distinct([translation.rename(&old), to.hostname.clone(), host.address.clone()]);
            for name in candidates.into_iter().filter(|name| is_dns_name(name)) {
                let answers = join_all(peers.iter().map(|peer| resolve_on_host(peer, &name))).await;
                if answers.iter().all(|addresses| addresses.iter().any(is_own_address)) {
                    names.insert(old.clone(), name);
                    break;
                }
            }
        }
        names
    }

    pub fn advertised_dns_names(&self) -> Vec<String> {
        let urls = std::iter::once(&self.peer_url).chain(&self.client_urls).filter(|url| !is_local_url(url));
        distinct(urls.map(|url| host_of_url(url)).filter(|host| is_dns_name(host)))
    }
}

fn is_dns_name(host: &str) -> bool {
    host.parse::<IpAddr>().is_err() && check_address(host).is_ok()
}

/// The IP address that the member's advertised peer host name resolves to; empty if it is unknown.
async fn peer_address(host: &Host, template: &Template) -> String {
    let listeners = template.config.get("listen-peer-urls").unwrap_or_default().split(',').map(str::trim);
    let mut candidates = distinct(listeners.filter(|url| !is_local_url(url)).map(host_of_url));
    candidates.extend(resolve_on_host(host, &template.identity.address).await);
    let routable = |address: &String| address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback());
    candidates.into_iter().find(routable).unwrap_or_default()
}

/// The addresses that `name` has on `host`.
async fn resolve_on_host(host: &Host, name: &str) -> Vec<String> {
    let Ok(output) = host.run(Command::new(["getent", "ahosts", "--", name])).await else { return Vec::new() };
    distinct(output.text().lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned))
}

/// The directory that contains `path`; empty for the root.
pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// An absolute path and its ancestors below the root, longest first.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path.trim_end_matches('/')), |path| Some(parent(path)))
        .take_while(|path| path.starts_with('/'))
}
