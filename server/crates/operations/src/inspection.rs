//! Reads a member on its host into one record, [`Inspection`], from which planners and diagnoses decide.
//!
//! An inspection changes nothing. Trial starts, network probes and the caching of tools are not part of it.

mod directories;
pub(crate) mod host;
pub(crate) mod installation;
pub(crate) mod process;
pub mod service;
pub(crate) mod tls;

pub(crate) use directories::Directories;

use crate::config::{MemberConfig, ReadError};
use crate::error::CallError;
use installation::{Binaries, Installation};
use process::Process;
use quorate_domain::clusters::Layout;
use quorate_domain::hosts::HostSummary;
use quorate_remote::Host;
use service::ServiceStatus;
use std::sync::Arc;
use tls::TlsFiles;

const NOT_SELECTED: &str = "not inspected";

/// Each part costs commands on the host, so a caller selects those that it needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Config,
    Service,
    /// The certificates that the configuration names. Needs `Config`.
    Tls,
    /// Needs `Config`.
    Binaries,
    Installation,
    /// Adds the unit files that the console installed to `Installation`.
    OwnUnit,
}

/// The parts of a member, each with its value or with the reason why it was not read.
pub(crate) struct Inspection {
    pub host: Option<HostSummary>,
    /// `None` if the host does not respond.
    pub connection: Option<Arc<Host>>,
    /// Whether the console can manage the member on its host, or why not.
    pub host_access: Result<(), CallError>,
    pub config: Result<MemberConfig, CallError>,
    /// Whether the console cannot interpret the start command, which may still work.
    pub is_config_unsupported: bool,
    pub service: Result<ServiceStatus, CallError>,
    pub tls: Result<TlsFiles, CallError>,
    pub binaries: Result<Binaries, CallError>,
    pub installation: Result<Installation, CallError>,
    /// See [`Self::read_process`].
    pub process: Result<Process, CallError>,
}

#[quorate_macros::boxed_futures]
impl Inspection {
    pub fn failed(host: Option<HostSummary>, error: CallError) -> Self {
        Self {
            host,
            connection: None,
            config: Err(error.clone()),
            is_config_unsupported: false,
            service: Err(error.clone()),
            tls: Err(error.clone()),
            binaries: Err(error.clone()),
            installation: Err(error.clone()),
            process: Err(error.clone()),
            host_access: Err(error),
        }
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
        let mut is_config_unsupported = false;
        let read_config = async {
            host_access.clone()?;
            let config = MemberConfig::try_read_layout(&host, layout).await;
            is_config_unsupported = matches!(config, Err(ReadError::Unsupported(_)));
            config.map_err(CallError::from)
        };
        let (config, service) = tokio::join!(
            Part::Config.read(parts, read_config),
            Part::Service.read(parts, service::status(&host, layout)),
        );
        if let Err(error @ CallError::Remote(_)) = config {
            return Self { service, ..Self::failed(summary, error) };
        }

        let (readable, has_own_unit) = (|| config.as_ref().map_err(Clone::clone), parts.contains(&Part::OwnUnit));
        let (tls, binaries, installation) = tokio::join!(
            Part::Tls.read(parts, async { TlsFiles::read(&host, readable()?).await }),
            Part::Binaries.read(parts, async { installation::binaries(&host, &readable()?.binary).await }),
            Part::Installation.read(parts, installation::read(&host, layout, config.as_ref().ok(), has_own_unit)),
        );
        let unread = Self::failed(summary, NOT_SELECTED.into());
        Self {
            connection: Some(host),
            host_access,
            config,
            is_config_unsupported,
            service,
            tls,
            binaries,
            installation,
            ..unread
        }
    }

    pub fn config(&self) -> Option<&MemberConfig> {
        self.config.as_ref().ok()
    }

    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref().ok()
    }

    pub fn clock_offset_millis(&self) -> i64 {
        self.process().map_or(0, |process| process.clock_offset_millis)
    }

    /// Whether the service manager reports etcd as ready.
    pub fn is_ready(&self) -> bool {
        self.service.as_ref().is_ok_and(|status| status.ready)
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
