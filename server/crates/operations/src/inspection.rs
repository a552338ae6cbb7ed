//! Reads a member on its host into one record, [`Inspection`], from which planners and diagnoses decide.
//!
//! An inspection changes nothing. Trial starts, network probes and the caching of tools are not part of it.

mod directories;
pub(crate) mod discover;
pub(crate) mod host;
pub(crate) mod installation;
pub(crate) mod listen_check;
pub(crate) mod process;
pub mod service;
pub mod survivor;
pub(crate) mod tls;

pub(crate) use directories::Directories;

use crate::error::CallError;
use crate::plan::config::{MemberConfig, ReadError};
use installation::{Binaries, Installation};
use process::Process;
use quorate_domain::clusters::Layout;
use quorate_domain::hosts::HostSummary;
use quorate_remote::{Command, Host};
use service::ServiceStatus;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::TlsFiles;

const NOT_SELECTED: &str = "not inspected";
const ADDRESSES_SCRIPT: &str = r#"PATH=$PATH:/usr/sbin:/sbin
[ "$(cat /proc/sys/net/ipv4/ip_nonlocal_bind)" = 1 ] || ip -o address | awk '{ sub("/.*", "", $4); print $4 }'
"#;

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
    Addresses,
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
    /// Empty if a process can listen on any address.
    pub addresses: Result<Vec<IpAddr>, CallError>,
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
            addresses: Err(error.clone()),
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
        let mut found = Self::failed(summary, NOT_SELECTED.into());
        found.host_access = layout.check_controllable().map_err(CallError::from);
        let read_config = async {
            found.host_access.clone()?;
            let config = MemberConfig::try_read_layout(&host, layout).await;
            found.is_config_unsupported = matches!(config, Err(ReadError::Unsupported(_)));
            config.map_err(CallError::from)
        };
        (found.config, found.service, found.addresses) = tokio::join!(
            Part::Config.read(parts, read_config),
            Part::Service.read(parts, service::status(&host, layout)),
            Part::Addresses.read(parts, read_addresses(&host)),
        );
        if let Err(error @ CallError::Remote(_)) = &found.config {
            return Self {
                service: found.service,
                addresses: found.addresses,
                ..Self::failed(found.host, error.clone())
            };
        }

        let (config, has_own_unit) = (found.config.as_ref(), parts.contains(&Part::OwnUnit));
        (found.tls, found.binaries, found.installation) = tokio::join!(
            Part::Tls.read(parts, async { TlsFiles::read(&host, config.map_err(Clone::clone)?).await }),
            Part::Binaries.read(parts, async { installation::binaries(&host, config.map_err(Clone::clone)?).await }),
            Part::Installation.read(parts, installation::read(&host, layout, config.ok(), has_own_unit)),
        );
        Self { connection: Some(host), ..found }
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

async fn read_addresses(host: &Host) -> Result<Vec<IpAddr>, CallError> {
    let output = host.run(Command::script(ADDRESSES_SCRIPT, &[]).any_user().deadline(Duration::from_secs(15))).await?;
    Ok(output.text().lines().filter_map(|line| line.parse().ok()).collect())
}

impl Part {
    async fn read<T, E>(self, selected: &[Self], read: impl Future<Output = Result<T, E>>) -> Result<T, CallError>
    where
        CallError: From<E>,
    {
        if selected.contains(&self) { Ok(Box::pin(read).await?) } else { Err(CallError::Message(NOT_SELECTED.into())) }
    }
}
