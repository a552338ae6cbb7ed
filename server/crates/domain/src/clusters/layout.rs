//! The unit and configuration file of etcd on a member's host. If the console does not understand a setup, it records
//! the reason and does not manage it. `operations::discover` detects the layout.

use crate::etcd::conf::CONF_PATH;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The unit name that the console installs.
pub const DEFAULT_UNIT: &str = "etcd.service";

/// The etcd unit and configuration file on a member's host. The default is `etcd.service` with `/etc/etcd/etcd.conf`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Layout {
    /// The systemd unit; empty if etcd has no unit that the console can stop and start.
    pub unit: String,
    /// Path of the YAML configuration file, or of the unit if its configuration is not understood; otherwise empty.
    pub conf: String,
    /// Why the console cannot manage this member's service or files; empty if it can manage both.
    #[serde(rename = "not_here")]
    pub unmanaged_reason: String,
    /// The system that starts etcd. Omitted for systemd, and if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub manager: Option<Manager>,
    /// The member's Docker or Podman container. Omitted if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub container: Option<Box<Container>>,
    /// The settings that the container's image or its start script supplied when the member was discovered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub image_settings: BTreeMap<String, String>,
    /// How the console reaches the member. Omitted if it uses the advertised URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub route: Option<ClientRoute>,
}

/// The route to a member whose advertised URL does not work from the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClientRoute {
    /// The recorded client URL, such as a published port.
    Recorded,
    /// Through the host, into the container's network.
    Container,
}

/// A Docker or Podman container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Container {
    /// The `docker` or `podman` program.
    pub engine: String,
    /// The name of the container, or of the Compose service.
    pub name: String,
    /// The Compose project; empty if a systemd unit runs the container.
    pub project: String,
    /// The directory of the Compose project.
    pub directory: String,
    /// The Compose files, in the order in which they are merged. Empty if the console cannot edit them.
    pub files: Vec<String>,
}

/// A system other than systemd that starts etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Manager {
    /// The kubelet, from a manifest on the host.
    StaticPod,
    /// k3s, which embeds etcd in its own process.
    K3s,
    /// RKE2, which generates a static pod.
    Rke2,
    /// k0s, which runs etcd as a child process.
    K0s,
}

impl Default for Layout {
    fn default() -> Self {
        Self { unit: DEFAULT_UNIT.into(), conf: CONF_PATH.into(), ..Self::unmanaged("") }
    }
}

impl Layout {
    /// Checks that the console can stop and start this member's etcd. The error is the reason why it cannot.
    pub fn check_controllable(&self) -> Result<(), String> {
        if self.unit.is_empty() && !self.is_containerized() { Err(self.reason()) } else { Ok(()) }
    }

    /// A member that the console cannot stop, start or configure.
    pub fn unmanaged(reason: impl Into<String>) -> Self {
        Self {
            unit: String::new(),
            conf: String::new(),
            unmanaged_reason: reason.into(),
            manager: None,
            container: None,
            image_settings: BTreeMap::new(),
            route: None,
        }
    }

    /// Whether etcd is a static pod whose manifest, `conf`, the console manages.
    pub fn is_static_pod(&self) -> bool {
        self.manager == Some(Manager::StaticPod) && !self.conf.is_empty()
    }

    /// Whether etcd is a static pod or a container that the console manages. Its binary is then in an image.
    pub fn is_containerized(&self) -> bool {
        self.is_static_pod() || self.container.is_some()
    }

    /// Whether the console controls a container without knowing its definition.
    pub fn is_plain_container(&self) -> bool {
        self.unit.is_empty() && self.container.as_ref().is_some_and(|container| container.files.is_empty())
    }

    /// This layout, if the member is reached in its container's network.
    pub fn if_reached_in_container(&self) -> Option<&Self> {
        (self.route == Some(ClientRoute::Container)).then_some(self)
    }

    /// A member that `manager` starts and configures.
    pub fn managed_by(manager: Manager) -> Self {
        let reason = match manager {
            Manager::StaticPod => "its etcd runs in a static pod",
            Manager::K3s => "its etcd is managed by k3s",
            Manager::Rke2 => "its etcd is managed by RKE2",
            Manager::K0s => "its etcd is managed by k0s",
        };
        Self { manager: Some(manager), ..Self::unmanaged(reason) }
    }

    /// Why discovery could not read the member's configuration.
    pub(crate) fn unreadable_config_reason(&self) -> Option<&str> {
        Some(self.unmanaged_reason.as_str()).filter(|reason| !reason.is_empty())
    }

    fn reason(&self) -> String {
        match self.unmanaged_reason.as_str() {
            "" => "the console cannot determine how etcd is started on this host".to_owned(),
            reason => reason.to_owned(),
        }
    }
}
