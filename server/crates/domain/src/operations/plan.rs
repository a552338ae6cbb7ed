//! A plan as the user reviews it: steps, effects, checks and warnings. It is rendered from the same data that the
//! executor runs (`operations::effect`), so equal digests mean equal reviewed content.

pub use super::check_kind::CheckKind;
use crate::diff::DiffLine;
use serde::{Deserialize, Serialize};

/// The risk class of an operation, which determines the required role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OperationClass {
    /// Requires the operator role.
    Guarded,
    /// Requires the admin role and re-authentication. API tokens need the `destructive` scope and must send `confirm`.
    Dangerous,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Passed.
    Pass,
    /// Warning. The operation can start.
    Warn,
    /// Failed. The operation cannot start.
    Fail,
}

/// A check with its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Check {
    /// Stable name (`arch`, `peer_port`). Included in the plan digest.
    pub name: String,
    /// The subject, such as a host name; empty for the whole operation. Included in the plan digest.
    pub subject: String,
    /// The result. Included in the plan digest.
    pub verdict: Verdict,
    /// The observed value, such as "x86_64". Not included in the plan digest, because measurements vary.
    #[serde(rename = "answer")]
    pub message: String,
    /// The suggested fix; empty if the check passed.
    pub advice: String,
}

impl Check {
    /// The line in a plan's summary, for the passed checks that count or name the objects that the plan changes.
    pub fn preview(&self) -> Option<String> {
        match (self.verdict, self.kind()?) {
            (Verdict::Pass, CheckKind::Keys) => Some(format!("Keys: {}", self.message)),
            (Verdict::Pass, CheckKind::Item | CheckKind::Cause) => Some(format!("{}: {}", self.subject, self.message)),
            _ => None,
        }
    }

    /// `None` for a check of a port, and for a stored check that only an earlier release had.
    pub fn kind(&self) -> Option<CheckKind> {
        CheckKind::parse(&self.name)
    }

    pub fn is(&self, kind: CheckKind) -> bool {
        self.name == kind.name()
    }

    /// A check that timed out or could not run. It has neither passed nor failed.
    pub fn undecided(
        kind: CheckKind,
        subject: impl Into<String>,
        object: &str,
        reason: impl std::fmt::Display,
    ) -> Self {
        let message = format!("{object} could not be checked: {reason}");
        Self::new(kind, subject, Verdict::Warn, message, "Plan again, or check this yourself before you start")
    }

    /// Creates the check of a port, whose name includes the number.
    pub fn port(port: u16, subject: &str, verdict: Verdict, message: impl Into<String>, advice: &str) -> Self {
        Self::named(format!("port_{port}"), subject.into(), verdict, message.into(), advice.into())
    }

    /// Creates a check with the same name.
    pub fn with_result(&self, subject: &str, verdict: Verdict, message: &str, advice: &str) -> Self {
        Self::named(self.name.clone(), subject.into(), verdict, message.into(), advice.into())
    }

    /// Creates a check. The advice is dropped if the check passed.
    pub fn new(
        kind: CheckKind,
        subject: impl Into<String>,
        verdict: Verdict,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self::named(kind.name().into(), subject.into(), verdict, message.into(), advice.into())
    }

    fn named(name: String, subject: String, verdict: Verdict, message: String, advice: String) -> Self {
        Self { name, subject, verdict, message, advice: if verdict == Verdict::Pass { String::new() } else { advice } }
    }
}

/// A human-readable action of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "effect", from = "FlatEffect")]
pub enum EffectView {
    /// A command on a host, as root.
    Run {
        /// Host name.
        host: String,
        /// The command line, quoted for a POSIX shell.
        command: String,
        /// The condition under which the command is skipped as unnecessary.
        unless: String,
    },
    /// A file written on a host.
    PutFile {
        /// Host name.
        host: String,
        /// Path of the file on the host.
        path: String,
        /// `owner:group mode`.
        ownership: String,
        /// Diff against the current file.
        diff: Vec<DiffLine>,
    },
    /// A request to etcd.
    Etcd {
        /// The equivalent etcdctl command.
        call: String,
    },
    /// A wait for a condition.
    Wait {
        /// Description of the condition.
        condition: String,
        /// Timeout in seconds.
        deadline_seconds: u32,
    },
    /// An update of the console's own records.
    Record {
        /// Description of the update.
        #[serde(rename = "what")]
        description: String,
    },
}

/// A flat form of `EffectView` for deserialization. serde buffers the input of tagged enums and compiles that code
/// again for each inner type, which adds 8 KiB of WebAssembly each time.
#[derive(Deserialize)]
struct FlatEffect {
    effect: EffectKind,
    #[serde(default)]
    host: String,
    #[serde(default)]
    command: String,
    #[serde(default)]
    unless: String,
    #[serde(default)]
    path: String,
    #[serde(default)]
    ownership: String,
    #[serde(default)]
    diff: Vec<DiffLine>,
    #[serde(default)]
    call: String,
    #[serde(default)]
    condition: String,
    #[serde(default)]
    deadline_seconds: u32,
    #[serde(default)]
    #[serde(rename = "what")]
    description: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum EffectKind {
    Run,
    PutFile,
    Etcd,
    Wait,
    Record,
}

impl From<FlatEffect> for EffectView {
    fn from(flat: FlatEffect) -> Self {
        let FlatEffect {
            host,
            command,
            unless,
            path,
            ownership,
            diff,
            call,
            condition,
            deadline_seconds,
            description: what,
            ..
        } = flat;
        match flat.effect {
            EffectKind::Run => Self::Run { host, command, unless },
            EffectKind::PutFile => Self::PutFile { host, path, ownership, diff },
            EffectKind::Etcd => Self::Etcd { call },
            EffectKind::Wait => Self::Wait { condition, deadline_seconds },
            EffectKind::Record => Self::Record { description: what },
        }
    }
}

/// A confirmation prompt before a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Question))]
pub struct Confirmation {
    /// Button label, such as "Open to clients".
    pub label: String,
    /// The current state and the effect of continuing.
    #[serde(rename = "sentence")]
    pub prompt: String,
}

/// A step of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlanStep {
    /// Zero-based index. The UI numbers steps from 1.
    pub index: u32,
    /// Stable key within the kind (`install_binaries`).
    pub key: String,
    /// Short title.
    pub title: String,
    /// Names of the affected hosts, or the cluster. Targets are processed in parallel.
    pub targets: Vec<String>,
    /// All actions, in order for each target.
    pub effects: Vec<EffectView>,
    /// The rollback actions, in order.
    pub undo: Vec<EffectView>,
    /// Whether a user can skip the step after it fails.
    pub skippable: bool,
    /// The confirmation required before the step starts; null if it starts automatically.
    #[serde(default)]
    #[serde(rename = "waits")]
    pub confirmation: Option<Confirmation>,
}

/// A plan, as returned by `POST /plans`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlanView {
    /// Operation kind, such as `install_cluster`.
    pub kind: String,
    /// Title, such as "Install demo: 3 members, etcd 3.5.16".
    pub title: String,
    /// The plan digest, which the start request must include.
    pub digest: String,
    /// The parameters with all default and generated values filled in. Send these in the start request.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub params: serde_json::Value,
    /// The steps, in execution order.
    pub steps: Vec<PlanStep>,
    /// Checks with their results.
    pub checks: Vec<Check>,
    /// Warnings, followed by the entries of `notes`.
    pub warnings: Vec<String>,
    /// The entries of `warnings` that are only informational.
    #[serde(default)]
    pub notes: Vec<String>,
    /// Index of the first step that cannot be rolled back; null if all steps can be.
    pub point_of_no_return: Option<u32>,
    /// The loss that a rollback causes; null if there is none. Such a rollback must accept `rollback_loss`.
    #[serde(default)]
    pub rollback_harm: Option<String>,
    /// Estimated duration in seconds.
    pub expected_seconds: u32,
    /// The plan as a shell script. For a started operation, only the remaining steps.
    pub runbook: String,
    /// Operation class.
    pub class: OperationClass,
    /// The name that the start request must send as `confirm`; null if no confirmation is required.
    pub confirm: Option<String>,
    /// Whether the two-person rule applies, so that a start request creates an approval request. Not included in the
    /// plan digest.
    #[serde(default)]
    #[serde(rename = "second_person")]
    pub needs_approval: bool,
}

impl OperationClass {
    /// Returns the permission that is required to plan and start an operation of this class.
    pub fn action(self) -> crate::Action {
        match self {
            Self::Guarded => crate::Action::RunGuarded,
            Self::Dangerous => crate::Action::RunDangerous,
        }
    }
}

impl PlanView {
    /// Whether no check has failed.
    pub fn can_start(&self) -> bool {
        self.checks.iter().all(|check| check.verdict != Verdict::Fail)
    }
}

/// The body of `POST /plans`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlanRequest {
    /// Operation kind, such as `install_cluster`.
    pub kind: String,
    /// The parameters. The schema `OperationKind` names the type for each kind.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub params: serde_json::Value,
}

/// The body of `POST /operations`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StartRequest {
    /// Operation kind.
    pub kind: String,
    /// The completed parameters of the reviewed plan.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub params: serde_json::Value,
    /// The digest of the reviewed plan.
    pub digest: String,
    /// The confirmation name, if the plan requires one.
    #[serde(default)]
    pub confirm: Option<String>,
    /// A one-line reason for the approver. Required only if the plan has `second_person` set.
    #[serde(default)]
    pub reason: Option<String>,
}

/// The result of `POST /operations`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "outcome")]
pub enum StartOutcome {
    /// The operation started.
    Started {
        /// ID of the operation that started.
        operation: crate::ids::OperationId,
    },
    /// The two-person rule applies. The operation starts once another user approves it.
    Requested {
        /// The approval request.
        request: crate::ids::ApprovalId,
    },
    /// The plan changed after the review. Nothing was started.
    PlanChanged {
        /// The new plan.
        plan: Box<PlanView>,
        /// What has changed, as sentences.
        #[serde(default)]
        changes: Vec<String>,
    },
}
