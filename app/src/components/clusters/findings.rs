//! The findings panel at the top of the cluster list, and helpers that the cluster pages also use to show findings.

use super::pending_operation;
use crate::clock::Clock;
use crate::components::display::{CopyBox, ProblemBox, Tone, badge, time};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::manual::manual_link;
use crate::components::message::message;
use crate::components::{RequestTask, page_link};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::error::AppError;
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::session::Session;
use crate::{kinds, routes, rpc};
use leptos::prelude::*;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery};
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::diagnosis::HostCommand;
use quorate_domain::monitoring::findings::{Detail, Finding, FindingCode, FindingStatus, FleetFindings, Input};
use quorate_domain::operations::{OperationKind, OperationState, OperationSummary};
use quorate_domain::{Action, ClusterId, Severity};
use std::convert::identity;

/// Returns a signal that starts at `initial` and is reloaded whenever findings change.
pub(crate) fn reload_on_findings_change<T, F>(initial: T, load: impl Fn() -> F + Send + Sync + 'static) -> RwSignal<T>
where
    T: Send + Sync + 'static,
    F: Future<Output = Result<T, AppError>> + 'static,
{
    let value = RwSignal::new(initial);
    let reload = Callback::new(move |()| refresh_signal(value, load(), identity));
    LiveStore::get().keep_current(
        move || _ = reload.try_run(()),
        move |message| {
            if matches!(message, LiveMessage::Findings) {
                reload.try_run(());
            }
        },
    );
    value
}

/// Returns the tone and status label of a finding.
pub(crate) fn status_label(status: &FindingStatus) -> (Tone, &'static str) {
    match status.finding.severity {
        _ if status.dismissed => (Tone::Quiet, "Dismissed"),
        Severity::Advice => (Tone::Info, "Advice"),
        _ if status.silenced => (Tone::Quiet, "Silenced"),
        Severity::Warning => (Tone::Risk, "Warning"),
        Severity::Critical => (Tone::Bad, "Critical"),
    }
}

/// The page with the details of a finding, and the text of a link to it.
pub(crate) fn details_link(status: &FindingStatus) -> Option<(String, &'static str)> {
    use FindingCode as C;
    let Finding { code, subject, .. } = &status.finding;
    let cluster = status.cluster.as_ref();
    Some(match code {
        C::OperationPaused | C::AutoReclaimStarted | C::ApplicationSilent => {
            (routes::operation(&subject.parse().ok()?), "View operation")
        }
        C::BackupFailed | C::BackupOverdue | C::DrillFailed | C::DrillOverdue | C::SplitBrain => {
            (routes::cluster_backups(cluster?), "View snapshots")
        }
        C::DataLost | C::KeysDeleted => (routes::cluster_backups(cluster?), "View backups"),
        C::ContinuousBackupLag
        | C::ContinuousBackupGap
        | C::ContinuousBackupInvalid
        | C::ContinuousBackupMaintenance => (routes::cluster_backups(cluster?), "View continuous backup"),
        C::CertificateExpiry | C::ClientCertificateExpiry => (routes::cluster_security(cluster?), "View certificates"),
        code if code.is_about_quota() => (space_link(cluster?, status.finding.space.as_deref()), "View space usage"),
        C::FrequentElections | C::SlowFsync | C::SlowCommit | C::SlowPeers => {
            (routes::cluster_metrics(cluster?), "View charts")
        }
        C::CompactionDisabled => return None,
        C::RequestsFailing => (routes::cluster_activity(cluster?), "View clients"),
        code if code.policy().input == Input::Activity => (routes::cluster_activity(cluster?), "View activity"),
        C::ConsistencyUnverified => (routes::cluster_maintenance(cluster?), "Check consistency"),
        C::Drift => (routes::cluster_config(cluster?), "View differences"),
        _ if cluster.is_none() && status.finding.fix.as_deref() == Some(OperationKind::CleanUp.name()) => {
            (routes::CONSOLE_CLEANUP.to_owned(), "Clean up")
        }
        C::ChannelFailing => (routes::NOTIFICATIONS.to_owned(), "View channels"),
        C::ConsoleUnprotected | C::StorageUnavailable | C::BackupKeyUnsaved => {
            (routes::BACKUPS.to_owned(), "View backup storage")
        }
        C::ConsoleBackupFailed => (routes::CONSOLE_BACKUPS.to_owned(), "View console backups"),
        _ => return None,
    })
}

fn space_link(cluster: &ClusterId, query: Option<&SpaceQuery>) -> String {
    let page = routes::cluster_space(cluster);
    let Some(query) = query else { return page };
    let (by, prefix) = (query.by.map_or("", SpaceGrouping::name), query.prefix.to_string());
    let parts = [("by", by), ("prefix", prefix.as_str()), ("namespace", query.namespace.as_str())];
    let parts = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let parts: Vec<String> = parts.map(|(name, value)| format!("{name}={}", routes::escape(value))).collect();
    format!("{page}?{}", parts.join("&"))
}

/// The page that starts the fix of a finding, and the text of a link to it.
pub(crate) fn fix_link(status: &FindingStatus) -> Option<(String, String)> {
    let (finding, cluster) = (&status.finding, status.cluster.as_ref()?);
    let kind = OperationKind::parse(finding.fix.as_deref()?)?;
    let href = match (kind, &finding.fix_params) {
        // The path needs a host task, which only the cluster's pages load.
        (OperationKind::FinishRemoval, _) => routes::cluster(cluster),
        // A recovery asks which hosts are off, and an upgrade offers other versions and sources.
        (OperationKind::RescueCluster | OperationKind::UpgradeCluster, _) => kinds::path(cluster, kind, None),
        // If a former host is no longer suitable, the form offers others.
        (OperationKind::AddMember, Some(params)) => {
            let members = params["members"].as_array().into_iter().flatten();
            let hosts: Vec<&str> = members.filter_map(|member| member["host"].as_str()).collect();
            format!("{}?host={}", routes::add_member(cluster), hosts.join(","))
        }
        (_, Some(params)) => kinds::review_path(cluster, kind, params),
        (OperationKind::RepairCorruption, None) => format!("{}#consistency", routes::cluster_maintenance(cluster)),
        (_, None) if finding.subject.is_empty() => kinds::path(cluster, kind, None),
        (_, None) => match LiveStore::get().cluster(cluster) {
            // The subject is a member's name, or its ID if the member has never started.
            Some(view) => view.with_untracked(|view| {
                let member =
                    view.members.iter().find(|m| m.name == finding.subject || m.id.to_string() == finding.subject);
                kinds::path(cluster, kind, member.map(|member| member.id))
            }),
            None => routes::cluster(cluster),
        },
    };
    let label = match kind {
        OperationKind::RescueCluster => "Recover cluster",
        OperationKind::RepairDrift if finding.cause.is_some() => "Repair",
        OperationKind::RepairCorruption if finding.fix_params.is_none() => "Choose the source",
        OperationKind::PromoteMember => "Promote",
        OperationKind::FinishRemoval => "Fence the host",
        OperationKind::RestoreInPlace => "Restore the snapshot",
        OperationKind::UndoChanges => "Restore deleted keys",
        kind => kind.label(),
    };
    Some((href, format!("{label}…")))
}

/// The summary of a finding, its commands and its collapsed evidence. Without a known cause, the first lines are all there is to act
/// on, so they are open.
pub(crate) fn finding_text(finding: &Finding) -> AnyView {
    let line = |detail: &Detail| {
        view! { <p class="evidence-line">{detail.line()}" "<small>{detail.at.map(time::ago)}</small></p> }.boxed()
    };
    let mut open: Vec<AnyView> = finding.details.iter().map(line).collect();
    let folded = open.split_off(finding.open_details());

    let label = if open.is_empty() { "Evidence" } else { "More evidence" };
    let folded = (!folded.is_empty()).then(|| view! { <details><summary>{label}</summary>{folded}</details> }.boxed());
    let commands: Vec<AnyView> = finding.commands.iter().map(command_box).collect();
    view! { <p>{message(&finding.summary())}</p>{commands}{open}{folded} }.boxed()
}

fn command_box(command: &HostCommand) -> AnyView {
    let (label, text) = (command.label(), command.command.clone());
    view! { <div class="finding-command"><p>{label}</p><CopyBox text=text label="Command"/></div> }.boxed()
}

/// A finding or an operation with its buttons.
pub(crate) fn banner_row(tone: Memo<Tone>, title: AnyView, text: AnyView, buttons: Vec<AnyView>) -> AnyView {
    view! {
        <li class=move || format!("banner-row {}", tone.get().class())>
            {move || tone.get().icon().view()}
            <p class="note-title">{title}</p>
            <div class="finding-evidence">{text}</div>
            <div class="finding-actions">{buttons}</div>
        </li>
    }
    .boxed()
}

/// The findings and the waiting operations of all clusters; nothing if there are none.
pub(crate) fn fleet_findings_panel(initial: FleetFindings) -> AnyView {
    let (fleet, live) = (reload_on_findings_change(initial, rpc::findings::fleet_findings), LiveStore::get());
    let content = memo(move || {
        let (fleet, mut waiting) = (fleet.get(), live.unfinished_operations());
        waiting.retain(|operation| {
            operation.state == OperationState::Waiting
                && !fleet.findings.iter().any(|status| !status.silenced && status.cluster == operation.cluster)
        });
        (fleet, waiting)
    });
    let sections = move || {
        let (FleetFindings { findings, more }, waiting) = content.get();
        let (silenced, urgent): (Vec<_>, Vec<_>) = findings.into_iter().partition(|status| status.silenced);
        // Silenced findings sort last, so the count of omitted findings belongs to the last non-empty section.
        let (more_urgent, more_silenced) = if silenced.is_empty() { (more, 0) } else { (0, more) };

        let mut linked = Vec::new();
        let mut button = |cluster: &Option<ClusterId>| cluster_button(cluster.as_ref()?, &mut linked);
        let urgent = urgent.iter().map(|status| finding_row(status, button(&status.cluster))).collect();
        let waiting = waiting.iter().map(|summary| waiting_row(summary.clone(), button(&summary.cluster))).collect();
        let silenced = silenced.iter().map(|status| finding_row(status, None)).collect();
        vec![
            section("attention", "Needs attention", urgent, more_urgent),
            section("attention attention-quiet", "Waiting operations", waiting, 0),
            section("attention attention-quiet", "Silenced", silenced, more_silenced),
        ]
    };
    view! { {move || sections()} }.into_any()
}

/// Links to the banner of each cluster once. The most urgent cluster gets the primary button.
fn cluster_button(cluster: &ClusterId, linked: &mut Vec<ClusterId>) -> Option<AnyView> {
    let variant = if linked.is_empty() { ButtonVariant::Primary } else { ButtonVariant::Plain };
    if linked.contains(cluster) {
        return None;
    }
    linked.push(cluster.clone());
    Some(link_button(variant, routes::cluster(cluster), "View cluster"))
}

fn section(class: &'static str, heading: &'static str, lines: Vec<AnyView>, more: usize) -> AnyView {
    if lines.is_empty() {
        return ().into_any();
    }
    let more = (more > 0).then(|| view! { <p>{format!("And {more} more.")}</p> }.boxed());
    view! { <section class=class aria-label=heading><h2>{heading}</h2><ul>{lines}</ul>{more}</section> }.boxed()
}

fn waiting_row(summary: OperationSummary, button: Option<AnyView>) -> AnyView {
    let (clock, title) = (Clock::get(), summary.title.clone());
    let state = move || badge(Tone::Info, pending_operation::heading(&summary, None, clock.now()));
    view! { <li class="attention-line"><span>{title}</span>{move || state()}{button}</li> }.boxed()
}

fn finding_row(status: &FindingStatus, button: Option<AnyView>) -> AnyView {
    let link = |href: String, text: String| view! { <a href=href>{text}</a> }.boxed();
    let owner_link = match &status.cluster {
        Some(cluster) => Some(link(routes::cluster(cluster), status.cluster_name.clone())),
        None => details_link(status).map(|(href, text)| page_link(None, href, text)),
    };
    view! {
        <li class="attention-line">
            {owner_link}
            {badge(status_label(status).0, status.finding.heading())}
            {button}
            <span class="finding-evidence">{status.finding.summary()}</span>
            {(status.finding.code == FindingCode::ConsoleUnprotected).then(enable_console_backups_button)}
            {manual_link(status.finding.code.manual_section())}
        </li>
    }
    .boxed()
}

/// The fix of `console_unprotected`, for admins. Without external storage, it opens the form that adds some.
pub(crate) fn enable_console_backups_button() -> Option<AnyView> {
    let (task, navigator) = (RequestTask::new(), Navigator::get());
    let on_press = task.callback(move || async move {
        if !rpc::console::has_external_storage().await? {
            navigator.go(routes::SET_UP_STORAGE);
            return Ok(());
        }
        rpc::console::enable_console_backups(None).await
    });
    Session::get().can(Action::ManageSnapshots).then(|| {
        view! { <Button label="Enable console backups" busy=task.busy on_press=on_press/><ProblemBox problem=task.problem/> }.into_any()
    })
}

pub(crate) fn recovery_sheet_link() -> AnyView {
    view! { <a class="button" href="/transfers/recovery-sheet" download="">"Download recovery sheet"</a> }.boxed()
}
