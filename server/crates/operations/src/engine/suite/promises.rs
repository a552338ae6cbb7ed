//! Promises that hold for the plan of every operation kind.

use super::plans;
use crate::engine::runbook;
use crate::plan::Warning;
use crate::plan::effect::Effect;
use quorate_domain::operations::OperationKind as Kind;
use quorate_domain::operations::plan::Verdict;
use std::process::Command;

#[test]
fn every_plan_exports_as_a_valid_shell_script() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for plan in plans() {
        std::fs::write(file.path(), runbook::render(&plan)).unwrap();
        let output = Command::new("bash").arg("-n").arg(file.path()).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{}: {output:?}", plan.kind);
    }
}

#[test]
fn no_plan_deletes_a_directory_other_than_its_own_scratch_directories() {
    let mut deleted = Vec::new();
    for plan in plans() {
        let lanes = plan.steps.iter().flat_map(|step| &step.lanes);
        for action in lanes.flat_map(|lane| lane.actions.iter().chain(&lane.undo)) {
            if let Effect::Run(run) = &action.effect
                && run.argv[0] == "rm"
                && run.argv[1] != "-f"
            {
                deleted.extend(run.argv.iter().filter(|argument| argument.starts_with('/')).cloned());
            }
        }
    }
    assert!(!deleted.is_empty());

    // A scratch directory is hidden or incomplete.
    deleted.retain(|path| !path.contains("/.") && !path.ends_with(".part"));
    assert_eq!(deleted, [""; 0]);
}

/// A warning that every plan shows teaches users to ignore the others.
#[test]
fn healthy_plans_warn_only_about_their_purpose_and_its_cost() {
    // These samples have a fault, such as an unreachable host, or leave a cluster of two or four members.
    let has_fault = [
        Kind::AddMember,
        Kind::AdoptCluster,
        Kind::RebootHosts,
        Kind::ReclaimSpace,
        Kind::RemoveMember,
        Kind::RepairCorruption,
        Kind::ReplaceMember,
        Kind::RescueCluster,
        Kind::RestoreNew,
        Kind::RotateSshKey,
        Kind::SetAuthentication,
        Kind::UninstallCluster,
    ];
    let loses_data_or_clients = [
        Kind::CleanUp,
        Kind::Compact,
        Kind::DeleteKeys,
        Kind::EnableTls,
        Kind::RestoreInPlace,
        Kind::ReturnFromRestore,
        Kind::RotateCa,
        Kind::UndoChanges,
    ];

    let mut unexpected = Vec::new();
    for mut plan in plans() {
        let Some(kind) = plan.kind().filter(|kind| !has_fault.contains(kind)) else { continue };
        if loses_data_or_clients.contains(&kind) {
            plan.warnings.retain(|warning| !matches!(warning, Warning::Declared(_) | Warning::Cost(_)));
        }
        let checks = plan.checks.iter().filter(|check| check.verdict == Verdict::Warn);
        let texts = plan.warning_texts().into_iter().chain(checks.map(|check| check.message.clone()));
        unexpected.extend(texts.map(|text| format!("{}: {text}", plan.kind)));
    }
    // The samples run an old release without TLS.
    unexpected.retain(|text| !text.contains("etcd 3.5.16") && !text.contains("plain HTTP"));
    assert_eq!(unexpected, [""; 0]);
}
