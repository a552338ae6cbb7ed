//! The check of a cluster's applications after an operation that can cut clients off.

use super::{OperationKind, Replaces};
use crate::auth::private::NamesKeys;
use crate::clusters::applications::list::{ApplicationKind, ListedApplication};
use crate::ids::OperationId;
use crate::keys::Key;
use serde::{Deserialize, Serialize};

/// The change by which an operation can cut clients off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientRisk {
    /// The cluster gets another database.
    Data,
    /// Another cluster replaces the one that the clients use.
    NewCluster,
    Tls,
    Ca,
    Login,
    Version,
    /// The members or their URLs change.
    Endpoints,
    /// The rollback of a change that clients may already have followed.
    Rollback,
}

impl OperationKind {
    /// `None` if the applications are not checked after this kind.
    pub fn client_risk(self) -> Option<ClientRisk> {
        match self {
            Self::RestoreNew => Some(ClientRisk::NewCluster),
            Self::EnableTls => Some(ClientRisk::Tls),
            Self::SetAuthentication => Some(ClientRisk::Login),
            Self::AddMember
            | Self::MoveMembers
            | Self::RemoveMember
            | Self::ReplaceMember
            | Self::ShrinkCluster
            | Self::UpdateMemberUrls => Some(ClientRisk::Endpoints),
            other => match other.replaces() {
                Replaces::Data => Some(ClientRisk::Data),
                Replaces::Ca => Some(ClientRisk::Ca),
                Replaces::Binary => Some(ClientRisk::Version),
                Replaces::Nothing | Replaces::Keys | Replaces::Certificates => None,
            },
        }
    }
}

/// Whether an application works after an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ApplicationStatus {
    /// The application was regularly active before, and has shown no activity for several of its periods.
    Silent,
    /// There is no verdict yet.
    Waiting,
    /// The console has no evidence either way.
    Unknown,
    /// The application has written a key or renewed a lease since the operation ended.
    Back,
}

impl ApplicationStatus {
    pub fn label(self) -> &'static str {
        match self {
            Self::Silent => "Silent",
            Self::Waiting => "Waiting",
            Self::Unknown => "Unknown",
            Self::Back => "Back",
        }
    }
}

/// An application with its verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CheckedApplication {
    /// The type of application.
    pub kind: ApplicationKind,
    /// The prefix of its keys.
    pub prefix: Key,
    /// The verdict.
    pub status: ApplicationStatus,
    /// The evidence, or why there is none.
    pub reason: String,
    /// The likely cause and the cure; empty unless the application is silent.
    pub advice: String,
}

impl CheckedApplication {
    pub fn name(&self) -> String {
        ListedApplication { kind: self.kind, prefix: self.prefix.clone() }.name()
    }
}

/// The verdicts on the applications after an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationVerdicts {
    /// The applications, silent ones first. Empty if the operation is not checked.
    pub applications: Vec<CheckedApplication>,
    /// Whether the applications are checked after this operation.
    pub is_checked: bool,
    /// Whether the operation has not ended, or an application has no verdict yet.
    pub is_waiting: bool,
    /// Whether a verdict can still change, because an application is waiting or its silence is being polled.
    pub is_open: bool,
    /// Whether applications can be missing, because of an incomplete listing or the caller's key rules.
    pub is_partial: bool,
    /// The later operation that took over the applications that were waiting or silent.
    pub continued_by: Option<OperationId>,
}

impl ApplicationVerdicts {
    pub fn count(&self, status: ApplicationStatus) -> usize {
        self.applications.iter().filter(|application| application.status == status).count()
    }
}

impl NamesKeys for ApplicationVerdicts {
    fn hide_names(&mut self, is_visible: &dyn Fn(&Key) -> bool) {
        let listed = self.applications.len();
        self.applications.retain(|application| is_visible(&application.prefix));
        self.is_partial |= self.applications.len() < listed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_that_can_cut_clients_off_are_checked() {
        let checked = OperationKind::ALL.iter().filter(|kind| kind.client_risk().is_some());
        assert_eq!(
            Vec::from_iter(checked.map(|kind| kind.name())).join(" "),
            "add_member downgrade_cluster enable_tls move_members remove_member replace_member rescue_cluster \
             restore_in_place restore_new return_from_restore rotate_ca set_authentication shrink_cluster \
             update_member_urls upgrade_cluster"
        );
    }

    #[test]
    fn hidden_application_makes_the_verdicts_partial() {
        let silent = |prefix| CheckedApplication {
            kind: ApplicationKind::Folder,
            prefix: Key::raw(prefix),
            status: ApplicationStatus::Silent,
            reason: String::new(),
            advice: String::new(),
        };
        let mut verdicts =
            ApplicationVerdicts { applications: ["/a/", "/b/"].map(silent).into(), ..Default::default() };

        verdicts.hide_names(&|_| true);
        assert!(!verdicts.is_partial);
        verdicts.hide_names(&|key| key.as_bytes() == b"/a/");
        assert_eq!((verdicts.applications, verdicts.is_partial), (vec![silent("/a/")], true));
    }
}
