//! Reads a member on its host into one record, [`Inspection`], from which planners and diagnoses decide.
//!
//! An inspection changes nothing. Trial starts, network probes and the caching of tools are not part of it.

pub(crate) mod host;
pub mod service;
pub(crate) mod tls;

use crate::config::MemberConfig;
use crate::error::CallError;
use quorate_domain::clusters::Layout;
use quorate_domain::hosts::HostSummary;
use quorate_remote::Host;
use std::sync::Arc;

const NOT_SELECTED: &str = "not inspected";

/// Each part costs commands on the host, so a caller selects those that it needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Config,
}

/// The parts of a member, each with its value or with the reason why it was not read.
pub(crate) struct Inspection {
    pub host: Option<HostSummary>,
    /// `None` if the host does not respond.
    pub connection: Option<Arc<Host>>,
    /// Whether the console can manage the member on its host, or why not.
    pub host_access: Result<(), CallError>,
    pub config: Result<MemberConfig, CallError>,
}

#[quorate_macros::boxed_futures]
impl Inspection {
    pub fn failed(host: Option<HostSummary>, error: CallError) -> Self {
        Self { host, connection: None, config: Err(error.clone()), host_access: Err(error) }
    }

    pub async fn read(
        summary: Option<HostSummary>,
        connection: Result<Arc<Host>, CallError>,
        layout: &Layout,
        parts: &[Part],
    ) -> Self {
        let host = match connection {
            Ok(host) => host,
            Err(error) => return Self::failed(summary, error),
        };
        let host_access = layout.check_controllable().map_err(CallError::from);
        let read_config = async {
            host_access.clone()?;
            MemberConfig::read_layout(&host, layout).await
        };
        let config = Part::Config.read(parts, read_config).await;
        if let Err(error @ CallError::Remote(_)) = config {
            return Self::failed(summary, error);
        }

        Self { host: summary, connection: Some(host), host_access, config }
    }

    pub fn config(&self) -> Option<&MemberConfig> {
        self.config.as_ref().ok()
    }
}

impl Part {
    async fn read<T, E>(self, selected: &[Self], read: impl Future<Output = Result<T, E>>) -> Result<T, CallError>
    where
        CallError: From<E>,
    {
        if selected.contains(&self) { Ok(Box::pin(read).await?) } else { Err(CallError::Message(NOT_SELECTED.into())) }
    }
}
