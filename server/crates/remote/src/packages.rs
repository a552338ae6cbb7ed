//! Queries a host's package manager for etcd packages. It uses only cached metadata and changes nothing.
//! `domain::packages` maps packages to releases.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::hosts::packages::{Package, PackageManager, Packages};
use std::time::Duration;

/// The timeout for the package query. It allows for dnf loading the metadata of all packages.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

const PROBE_SCRIPT: &str = include_str!("packages/probe.sh");

/// Returns the etcd packages of `host`, or `None` if it has neither apt nor dnf.
pub async fn inspect(host: &Host) -> Result<Option<Packages>, RemoteError> {
    let output = host.run_ok(Command::script(PROBE_SCRIPT, &[]).root().deadline(QUERY_TIMEOUT)).await?;
    parse(&output.text()).map_err(|detail| host.unexpected_output_error("the package manager", detail))
}

fn parse(text: &str) -> Result<Option<Packages>, &'static str> {
    let lines: Vec<(&str, &str)> = text.lines().filter_map(|line| line.split_once('=')).collect();
    let value_of = |key: &str| lines.iter().find(|(k, _)| *k == key).map(|(_, value)| *value);
    value_of("end").ok_or("the output is truncated")?;
    let manager = match value_of("manager") {
        Some("apt") => PackageManager::Apt,
        Some("dnf") => PackageManager::Dnf,
        _ => return Ok(None),
    };
    let mut packages: Vec<Package> = Vec::new();
    for (key, value) in &lines {
        let mut parts = value.split('|');
        let (Some(name), Some(version), Some(state)) = (parts.next(), parts.next(), parts.next()) else { continue };
        if !packages.iter().any(|package| package.name == name) {
            packages.push(Package { name: name.into(), installed: None, held: false, offered: Vec::new() });
        }
        let Some(package) = packages.iter_mut().find(|package| package.name == name) else { continue };
        match (*key, state.get(..2)) {
            // A removed package with leftover configuration (`rc`) is not installed.
            ("have", Some("ii" | "hi")) => {
                (package.installed, package.held) = (Some(version.into()), state.starts_with('h'))
            }
            ("offer", _) if !package.offered.iter().any(|offered| offered == version) => {
                package.offered.push(version.into());
            }
            _ => {}
        }
    }
    packages.retain(|package| package.installed.is_some() || !package.offered.is_empty());
    Ok(Some(Packages { manager, can_hold: value_of("can_hold").is_some(), packages }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_apt_output() {
        let text = "manager=apt\ncan_hold=1\nhave=etcd-client|3.5.16-4|hi \nhave=etcd-server|3.5.16-4|rc \n\
                    offer=etcd-server|3.5.30-2|http://m./Packages\noffer=etcd-server|3.5.16-4|http://m./Packages\n\
                    offer=etcd-server|3.5.16-4|http://n./Packages\nend=1\n";
        let packages = parse(text).expect("complete output").expect("apt");
        assert_eq!((packages.manager, packages.can_hold), (PackageManager::Apt, true));
        let [client, server] = packages.packages.as_slice() else { panic!("{packages:?}") };
        assert_eq!((client.installed.as_deref(), client.held, client.offered.len()), (Some("3.5.16-4"), true, 0));
        assert_eq!((server.installed.as_deref(), server.held), (None, false), "removed");
        assert_eq!(server.offered, ["3.5.30-2", "3.5.16-4"]);
    }

    #[test]
    fn parses_dnf_output_and_a_host_without_a_package_manager() {
        let text = "manager=dnf\npackage etcd is not installed\noffer=etcd|3.5.30-1.fc41|\n\noffer=etcd|3.5.16-1.fc41|\nend=1\n";
        let packages = parse(text).expect("complete output").expect("dnf");
        assert_eq!((packages.manager, packages.can_hold), (PackageManager::Dnf, false));
        assert_eq!(packages.packages[0].offered, ["3.5.30-1.fc41", "3.5.16-1.fc41"]);
        assert_eq!(parse("end=1\n"), Ok(None));
        assert!(parse("manager=apt\n").is_err(), "truncated output");
    }

    proptest! {
        #[test]
        fn package_query_parser_does_not_panic_on_arbitrary_text(noise in ".{0,200}") {
            let _ = parse(&format!("manager=apt\nhave={noise}\noffer={noise}\nend=1"));
            let _ = parse(&noise);
        }
    }
}
