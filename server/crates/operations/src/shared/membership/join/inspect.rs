//! Inspects the hosts of new members and decides their layout. Changes nothing.

use super::copy::UnitSource;
use super::identity::{Identity, MemberTranslation, host_of_url, same_network};
use super::neighbors::{has_neighbors, is_uninstalled};
use super::template::Template;
use super::tls::{CertificateSources, shared_certificate_warning};
use super::{JoinPlan, JoinRequest, NewMember};
use crate::error::PlanError;
use crate::inspection::listen_check;
use crate::plan::Warning;
use crate::planner::Planner;
use crate::shared::certificates::{KeyPairFiles, TlsFiles};
use crate::shared::membership::hosts::free_host_if_member_removed;
use crate::shared::membership::{ClusterMember, PlanningContext};
use crate::shared::provision::{self, Blueprint, InspectedHost, PeerEndpoint, ProvisionInspection};
use futures::future::join_all;
use quorate_domain::MemberId;
use quorate_domain::clusters::is_local_url;
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::{EtcdFacts, HostFacts, HostSummary};
use quorate_domain::names::{next_in_sequence, split_url};
use quorate_domain::operations::install::{BinarySource, InstallMember, InstallParams};
use quorate_domain::operations::membership::check_new_members;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use std::collections::BTreeMap;

/// Inspects the hosts of the new members and completes the request.
pub(crate) async fn inspect_hosts(
    planner: &Planner,
    context: &PlanningContext,
    request: JoinRequest<'_>,
) -> Result<JoinPlan, PlanError> {
    let mut joining = Box::pin(inspect_layouts(planner, context, request)).await?;
    Box::pin(joining.check_disk_space(planner, context)).await;
    Ok(joining)
}

async fn inspect_layouts(
    planner: &Planner,
    context: &PlanningContext,
    request: JoinRequest<'_>,
) -> Result<JoinPlan, PlanError> {
    if request.download_url.is_empty() {
        *request.download_url = planner.environment.download_url();
    }
    let mut hosts = provision::load_hosts(planner, request.members).await?;
    hosts.iter_mut().for_each(|host| free_host_if_member_removed(context, host));
    // A replacement can take over from a paused operation. The start decides whether the host is locked.
    let is_replaced =
        |id: &_| request.leaving.iter().any(|member| member.host.as_ref().is_some_and(|host| host.id == *id));
    hosts.iter_mut().filter(|host| is_replaced(&host.id)).for_each(|host| host.operation = None);

    let mut joining = JoinPlan::new(context, &request, hosts);
    if context.record.members.iter().any(|member| member.layout.is_containerized()) {
        Box::pin(reuse_containers(planner, context, &mut joining, request.members)).await;
        return Ok(joining);
    }
    // On a host that is shared with another cluster, reuse the old member's unit. An installation could overwrite the
    // binary and certificates that the other cluster's member uses.
    if let [host] = joining.hosts.clone().as_slice()
        && host.clusters.len() > 1
        && let Some(old) = request.leaving.iter().find(|old| old.host.as_ref().is_some_and(|own| own.id == host.id))
        && !is_uninstalled(old.connection.as_deref(), &old.layout()).await
    {
        reuse_old_unit(context, &mut joining, host, old, request.members);
        return Ok(joining);
    }
    Box::pin(copy_template(planner, context, joining, request)).await
}

/// Each new member returns with the manifest or the container that is on its host.
async fn reuse_containers(
    planner: &Planner,
    context: &PlanningContext,
    joining: &mut JoinPlan,
    members: &mut [InstallMember],
) {
    for (member, host) in members.iter_mut().zip(joining.hosts.clone()) {
        let result = Box::pin(joining.inspect_returning_member(planner, context, &host)).await;
        match result {
            Ok(returning) => {
                if quorate_domain::names::check_name(&returning.record.name).is_ok() {
                    member.name.clone_from(&returning.record.name);
                }
                joining.returning.push(returning);
            }
            Err(reason) => {
                let advice = match context.record.members.iter().any(|member| member.layout.is_static_pod()) {
                    true => "Wait until a former member is fenced. On a new node, run `kubeadm join --control-plane`",
                    false => {
                        "Wait until a former member is fenced. On a new host, create the container without starting it"
                    }
                };
                joining.checks.push(Check::new(
                    CheckKind::Manifest,
                    &host.name,
                    Verdict::Fail,
                    reason.to_string(),
                    advice,
                ));
            }
        }
    }
}

fn reuse_old_unit(
    context: &PlanningContext,
    joining: &mut JoinPlan,
    host: &HostSummary,
    old: &ClusterMember,
    members: &mut [InstallMember],
) {
    match joining.reuse_unit(context, old) {
        Ok(returning) => {
            // An adopted member can have a name that the parameters do not accept.
            if quorate_domain::names::check_name(&returning.record.name).is_ok() {
                members.iter_mut().for_each(|member| member.name.clone_from(&returning.record.name));
            }
            joining.returning.push(returning);
            joining.warnings.push(Warning::Cost(format!(
                "{} also hosts a member of another cluster, so nothing is installed. The new member keeps the \
                 name, URLs, unit, binary and certificates of the old member",
                host.name
            )));
        }
        Err(reason) => {
            let message = format!("cannot reuse the unit of {}: {reason}", old.name());
            let advice = "Correct this on the host, or select another host";
            joining.checks.push(Check::new(CheckKind::Settings, &host.name, Verdict::Fail, message, advice));
        }
    }
}

/// Installs the new members with the layout of an existing member.
async fn copy_template(
    planner: &Planner,
    context: &PlanningContext,
    mut joining: JoinPlan,
    request: JoinRequest<'_>,
) -> Result<JoinPlan, PlanError> {
    let template = match Template::read(context, &joining.leaving_ids).await {
        Ok(template) => template,
        Err(reason) => return Ok(joining.without_template(&reason.to_string())),
    };
    fill_member_names(context, &mut joining, request.leaving);
    let facts = fill_addresses_and_source(planner, context, &mut joining, &template, &request).await;
    request.members.clone_from(&joining.params.members);
    let is_automatic_source = request.source.replace(joining.params.source.clone()).is_none();
    check_names_and_addresses_are_free(context, &joining.params.members, &joining.leaving_ids)?;
    let translations = translations(context, &joining, &template, &facts).await;
    let installed: Vec<EtcdFacts> =
        facts.iter().map(|facts| facts.as_ref().map(|f| f.etcd.clone()).unwrap_or_default()).collect();
    Box::pin(joining.inspect_mounts(planner, &template, request.accept_missing_disk)).await;
    let blueprints = match joining.derive_new_members(context, &template, translations, &installed) {
        Ok(blueprints) => blueprints,
        Err(reason) => return Ok(joining.without_template(&reason)),
    };
    let with_facts = |(blueprint, facts): (Blueprint, Option<HostFacts>)| {
        // The facts describe the template's paths, and have packages only if they were the expected source.
        let has_packages = joining.params.source == BinarySource::Package;
        let has_same_paths = blueprint.footprint.data_dir == template.data_dir;
        (blueprint, facts.filter(|facts| has_same_paths && facts.packages.is_some() == has_packages))
    };
    let blueprints = blueprints.into_iter().zip(facts).map(with_facts).collect();
    joining.inspection = provision::inspect_hosts(planner, &joining.params, &joining.hosts, blueprints).await;
    for (host, inspected) in joining.hosts.iter_mut().zip(&mut joining.inspection.hosts) {
        assume_member_removed(host, inspected, request.leaving, &joining.params);
    }
    joining.inspect_former_members(planner, context).await;
    Box::pin(joining.inspect_neighbors(planner, context)).await;
    let (release, port_checks, shared_certificates) = tokio::join!(
        Box::pin(provision::resolve(&joining.params, &joining.inspection)),
        Box::pin(peer_port_checks(context, &joining)),
        Box::pin(shared_certificates(context, &template))
    );
    joining.release = release;
    if is_automatic_source && joining.params.source == BinarySource::Download && !joining.release.is_available() {
        joining.params.source = BinarySource::Push;
        *request.source = Some(BinarySource::Push);
        joining.release = provision::resolve(&joining.params, &joining.inspection).await;
    }

    let checks = host_checks(context, &joining);
    joining.checks.extend([checks, port_checks, template_checks(&template)].concat());
    Box::pin(inspect_new_members(planner, context, &mut joining, &template, request.leaving)).await?;
    joining.warnings = [joining.release.warnings.clone(), joining.former_member_warnings()].concat();
    for shared in shared_certificates {
        for new in &joining.new_members {
            joining
                .warnings
                .extend(shared_certificate_warning(&shared, &new.translation, &new.config).map(Warning::Risk));
        }
    }
    Ok(joining)
}

fn host_checks(context: &PlanningContext, joining: &JoinPlan) -> Vec<Check> {
    let mut checks = joining.inspection.checks(&joining.params, &joining.hosts);
    checks.extend(joining.release.checks.iter().cloned());
    let remaining_hosts = context.remaining(&joining.leaving_ids).filter_map(|member| member.host.clone());
    checks.extend(provision::same_machine_checks(
        &joining.hosts.iter().cloned().chain(remaining_hosts).collect::<Vec<_>>(),
    ));
    checks
}

/// Selects the certificates of each new member, and checks its files and listeners.
async fn inspect_new_members(
    planner: &Planner,
    context: &PlanningContext,
    joining: &mut JoinPlan,
    template: &Template,
    leaving: &[&ClusterMember],
) -> Result<(), PlanError> {
    let pki = planner.secrets.pki(&context.record.id).await.map_err(|reason| PlanError::field("cluster", reason))?;
    for (new, inspected) in joining.new_members.iter_mut().zip(&joining.inspection.hosts) {
        let present = existing_certificates(template, new, inspected).await;
        let sources = CertificateSources {
            pki: &pki,
            present: &present,
            shared: &new.shared_tls,
            now: planner.environment.now(),
        };
        new.certificates = template.certificates(&new.translation, &new.config, &sources);
        joining.checks.extend(member_checks(template, new, inspected));
        joining.checks.extend(Box::pin(listener_check(new, inspected, leaving)).await);
    }
    Ok(())
}

/// A new member inherits the template's additional listeners.
async fn listener_check(new: &NewMember, inspected: &InspectedHost, leaving: &[&ClusterMember]) -> Option<Check> {
    let host = inspected.connection.as_ref()?;
    // The member that is replaced can still hold these ports.
    if leaving.iter().any(|old| old.host.as_ref().is_some_and(|old_host| old_host.id == *host.id())) {
        return None;
    }
    match listen_check::conflict(host, &new.config, None).await {
        Ok(conflict) => {
            Some(Check::new(CheckKind::Listeners, host.name(), Verdict::Fail, conflict?, listen_check::ADVICE))
        }
        Err(error) => Some(Check::undecided(CheckKind::Listeners, host.name(), "the additional listeners", error)),
    }
}

/// The certificates that at least two members share. Not all members need to share a certificate, because a member that
/// the console added has its own.
async fn shared_certificates(context: &PlanningContext, template: &Template) -> Vec<KeyPairFiles> {
    if template.tls.pairs.is_empty() {
        return Vec::new();
    }
    let mut reads = Vec::new();
    for member in &context.members {
        if let (Some(host), Ok(config)) = (&member.connection, &member.config) {
            reads.push(TlsFiles::read(host, config));
        }
    }
    let members: Vec<TlsFiles> = join_all(reads).await.into_iter().flatten().collect();
    let mut shared: Vec<KeyPairFiles> = Vec::new();
    for pair in members.iter().flat_map(|files| &files.pairs) {
        let is_same = |other: &KeyPairFiles| other.info.fingerprint == pair.info.fingerprint;
        if members.iter().filter(|files| files.pairs.iter().any(is_same)).count() > 1 && !shared.iter().any(is_same) {
            shared.push(pair.clone());
        }
    }
    shared
}

/// Fills in the members' names. This must precede the host inspection, because a member's paths depend on its name.
fn fill_member_names(context: &PlanningContext, joining: &mut JoinPlan, leaving: &[&ClusterMember]) {
    let names: Vec<String> = context.members.iter().map(ClusterMember::name).collect();
    let named_after_hosts = context.members.iter().all(|member| {
        let name = member.name();
        member.host.as_ref().is_none_or(|host| {
            let hostname = host.facts.as_ref().map_or("", |facts| facts.hostname.as_str());
            [host.name.as_str(), hostname].iter().any(|known| known.split('.').next() == name.split('.').next())
        })
    });
    let mut taken_names: Vec<String> = joining.params.members.iter().map(|member| member.name.clone()).collect();
    for (member, host) in joining.params.members.iter_mut().zip(&joining.hosts) {
        if !member.name.is_empty() {
            continue;
        }
        let replaced = leaving.iter().find(|old| old.host.as_ref().is_some_and(|old_host| old_host.id == host.id));
        let numbered = next_in_sequence(&names, &taken_names).filter(|_| !named_after_hosts);
        member.name = replaced.map(|old| old.name()).or(numbered).unwrap_or_else(|| host.name.clone());
        taken_names.push(member.name.clone());
    }
}

/// Fills in the members' addresses and the source of the binaries.
async fn fill_addresses_and_source(
    planner: &Planner,
    context: &PlanningContext,
    joining: &mut JoinPlan,
    template: &Template,
    request: &JoinRequest<'_>,
) -> Vec<Option<HostFacts>> {
    let params = &mut joining.params;
    let port = |url: &str, default| split_url(url).map_or(default, |(_, port)| port);
    params.peer_port = port(&template.peer_url, params.peer_port);
    params.client_port = template.client_urls.first().map_or(params.client_port, |url| port(url, params.client_port));
    // A package's scripts could restart another cluster's member.
    let packaged = template.packaged && !joining.hosts.iter().any(|host| has_neighbors(host, &context.record.id));
    let defaults_to_package = request.source.is_none() && packaged;
    if defaults_to_package {
        params.source = BinarySource::Package;
    }
    let footprint = template.install_layout();
    let results = join_all(joining.hosts.iter().map(|host| provision::gather(planner, params, host, &footprint))).await;
    let facts: Vec<Option<HostFacts>> = results.into_iter().map(|result| result.ok().map(|(_, facts)| facts)).collect();
    for ((member, host), facts) in params.members.iter_mut().zip(&joining.hosts).zip(&facts) {
        if member.address.is_empty() {
            // The SSH address can be in a management network that the members do not use.
            let default_address = provision::default_peer_address(host, facts.as_ref());
            let mut candidates =
                std::iter::once(&default_address).chain(facts.iter().flat_map(|facts| &facts.addresses));
            member.address = candidates
                .find(|candidate| same_network(candidate, &template.identity.address))
                .unwrap_or(&default_address)
                .clone();
        }
    }
    if request.source.is_none() {
        params.source = default_binary_source(packaged, params.version(), &facts);
    }
    facts
}

/// Chooses the source of the binaries: the package if the members use it and every host offers it, otherwise existing
/// binaries, otherwise a download.
pub(super) fn default_binary_source(packaged: bool, version: Version, hosts: &[Option<HostFacts>]) -> BinarySource {
    let all = |predicate: &dyn Fn(&HostFacts) -> bool| hosts.iter().all(|facts| facts.as_ref().is_some_and(predicate));
    if packaged && all(&|facts| facts.packages.as_ref().is_some_and(|packages| packages.for_release(version).is_some()))
    {
        BinarySource::Package
    } else if all(&|facts| facts.etcd.binary_version == Some(version) && facts.etcd.binaries.len() == 3) {
        BinarySource::Installed
    } else {
        BinarySource::Download
    }
}

async fn translations(
    context: &PlanningContext,
    joining: &JoinPlan,
    template: &Template,
    facts: &[Option<HostFacts>],
) -> Vec<MemberTranslation> {
    let peers: Vec<_> =
        context.remaining(&joining.leaving_ids).filter_map(|member| member.connection.as_ref()).collect();
    let mut translations = Vec::new();
    for ((member, host), facts) in joining.params.members.iter().zip(&joining.hosts).zip(facts) {
        let to = Identity {
            name: member.name.clone(),
            hostname: facts.as_ref().map_or(&host.name, |facts| &facts.hostname).clone(),
            address: member.address.clone(),
            addresses: facts.as_ref().map(|facts| facts.addresses.clone()).unwrap_or_default(),
        };
        let mut translation = MemberTranslation { from: template.identity.clone(), to, dns: BTreeMap::new() };
        translation.dns = template.dns_names(&translation, host, &peers).await;
        translations.push(translation);
    }
    translations
}

/// Adjusts the facts of `host` to its state after its member is removed. Anything that the removal does not stop or
/// move aside must still fail its check.
pub(super) fn assume_member_removed(
    host: &mut HostSummary,
    inspected: &mut InspectedHost,
    leaving: &[&ClusterMember],
    params: &InstallParams,
) {
    let leaving_member =
        leaving.iter().find(|member| member.host.as_ref().is_some_and(|member_host| member_host.id == host.id));
    let Some(member) = leaving_member else { return };
    // The member of another cluster stays on the host.
    if host.clusters.len() <= 1 {
        host.cluster = None;
    }
    if let Some(record) = member.retirable_record() {
        let same_directory = record.data_dir.trim_end_matches('/') == inspected.blueprint.footprint.data_dir;
        inspected.assume_retired([params.client_port, params.peer_port], same_directory);
    }
}

pub(super) fn check_names_and_addresses_are_free(
    context: &PlanningContext,
    members: &[InstallMember],
    without: &[MemberId],
) -> Result<(), PlanError> {
    let errors = check_new_members(members, "");
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    for (i, member) in members.iter().enumerate() {
        if context.remaining(without).any(|existing| existing.name() == member.name) {
            return Err(PlanError::field(format!("members.{i}.name"), format!("{} is already a member", member.name)));
        }
        if let Some(existing) =
            context.remaining(without).find(|existing| host_of_url(&existing.member_ref().peer_url) == member.address)
        {
            let message = format!("{} already uses this address", existing.name());
            return Err(PlanError::field(format!("members.{i}.address"), message));
        }
    }
    Ok(())
}

/// Tests the peer port between each new member and each remaining member, in both directions.
async fn peer_port_checks(context: &PlanningContext, joining: &JoinPlan) -> Vec<Check> {
    let remaining: Vec<(String, &ClusterMember)> =
        context.remaining(&joining.leaving_ids).map(|existing| (existing.name(), existing)).collect();
    let (mut old, mut new) = (Vec::new(), Vec::new());
    for (name, existing) in &remaining {
        let Ok((address, port)) = split_url(&existing.member_ref().peer_url) else { continue };
        old.push((PeerEndpoint { name, connection: existing.connection.as_ref(), address }, port));
    }
    for ((host, inspected), member) in joining.hosts.iter().zip(&joining.inspection.hosts).zip(&joining.params.members)
    {
        let end = PeerEndpoint {
            name: &host.name,
            connection: inspected.connection.as_ref(),
            address: member.address.clone(),
        };
        new.push((end, joining.params.peer_port));
    }
    let mut probes = Vec::new();
    for (sources, targets) in [(&new, &old), (&old, &new)] {
        for (from, _) in sources {
            probes.push(provision::peer_port_checks(from, targets.iter().map(|(end, port)| (end, *port)).collect()));
        }
    }
    join_all(probes).await.concat()
}

/// The certificates that are already on the new host, for example from a failed member that ran there.
async fn existing_certificates(template: &Template, new: &NewMember, inspected: &InspectedHost) -> TlsFiles {
    let Some(host) = inspected.connection.as_ref().filter(|_| !template.tls.pairs.is_empty()) else {
        return TlsFiles::default();
    };
    let mut files = TlsFiles::read(host, &new.config).await.unwrap_or_default();
    files.pairs.retain(|pair| inspected.ownership.contains_key(&pair.key));
    files
}

/// Checks for the template settings that new members cannot copy.
pub(super) fn template_checks(template: &Template) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut add = |kind: CheckKind, verdict, message: String, advice: &str| {
        checks.push(Check::new(kind, &template.identity.name, verdict, message, advice));
    };
    if is_local_url(&template.peer_url) {
        let message = format!("other hosts cannot reach the peer URL {}", template.peer_url);
        add(CheckKind::PeerUrl, Verdict::Fail, message, "Change this member's peer URL first");
    }
    if let Some(dir) = template.config.get("wal-dir") {
        let message =
            format!("existing members store the WAL in {dir}, but new members store it in the data directory");
        let advice = "To use a dedicated WAL disk, choose Move the data afterwards";
        add(CheckKind::WalDir, Verdict::Warn, message, advice);
    }
    let private = template.config.private_variables();
    if !private.is_empty() {
        let message = format!("variables that may contain secrets are not copied: {}", private.join(", "));
        add(CheckKind::Settings, Verdict::Warn, message, "If the new members need them, add them manually");
    }
    let omitted = template.omitted_etcdctl_variables();
    if !omitted.is_empty() {
        let message = format!("variables that name files on this member's host are not copied: {}", omitted.join(", "));
        let advice = "To use etcdctl on a new host, install a client certificate there and set these variables";
        add(CheckKind::EtcdctlFiles, Verdict::Warn, message, advice);
    }
    checks
}

fn member_checks(template: &Template, new: &NewMember, inspected: &InspectedHost) -> Vec<Check> {
    let mut checks = new.certificates.checks.clone();
    let Ok(facts) = &inspected.facts else { return checks };
    let MemberTranslation { to, dns, .. } = &new.translation;
    let mut add = |kind: CheckKind, verdict, message: String, advice: &str| {
        checks.push(Check::new(kind, &to.name, verdict, message, advice));
    };
    if template.advertised_dns_names().iter().any(|name| !dns.contains_key(name)) {
        let message =
            format!("will advertise its IP address, because the members cannot resolve {} to it", to.hostname);
        add(
            CheckKind::HostName,
            Verdict::Warn,
            message,
            "To advertise a name, add the host to DNS or to the members' /etc/hosts",
        );
    }
    if template.packaged && new.unit == UnitSource::Local && !facts.etcd.packaged {
        let message = "the members use the etcd package, but this host gets the binaries and a copy of the unit".into();
        let advice = "To use the package, refresh the host's package lists so that they offer this version";
        add(CheckKind::Package, Verdict::Warn, message, advice);
    }
    for path in template.required_files().iter().filter(|path| !inspected.ownership.contains_key(*path)) {
        let advice = "The console does not copy token signing keys or revocation lists. Copy the file to this host";
        add(CheckKind::RequiredFile, Verdict::Fail, format!("{path} not found"), advice);
    }
    checks
}

impl JoinPlan {
    /// A result with no new members and a failed check.
    fn without_template(mut self, reason: &str) -> Self {
        let message = format!("cannot copy the configuration of an existing member: {reason}");
        let advice = "At least one member must run as a systemd unit on a registered, reachable host";
        self.checks.push(Check::new(CheckKind::Settings, "", Verdict::Fail, message, advice));
        Self { new_members: Vec::new(), inspection: ProvisionInspection::default(), ..self }
    }
}
