//! Certificate effects as OpenSSL commands. The console exports no private key, so the script keeps its CAs in the
//! local directory `$PKI`.

use super::remote_command_from_args;
use crate::plan::effect::{Effect, Issuer, PkiWork};
use crate::plan::shell::quote;
use crate::plan::{Login, Plan};
use crate::shared::certificates::{MANAGED_CA_PATH, MANAGED_CERTIFICATE_PATH, MANAGED_KEY_PATH};
use quorate_domain::pki::CaSlot;
use std::net::IpAddr;

const SHELL_FUNCTIONS: &str = include_str!("pki.sh");

/// Replaces the key `$1` with standard input. The new key has the owner `$2`, and the previous group and mode.
const REPLACE_KEY_SCRIPT: &str =
    r#"install -o "$2" -g "$(stat -L -c %g "$1")" -m "$(stat -L -c %a "$1")" /dev/stdin "$1""#;

/// The shell functions, if the plan has certificate effects.
pub fn preamble(plan: &Plan) -> String {
    let is_import = |work: &PkiWork| matches!(work, PkiWork::ImportCredentials { .. } | PkiWork::ImportCa { .. });
    if !plan.effects().any(|effect| matches!(effect, Effect::Pki(work) if !is_import(work))) {
        return String::new();
    }
    let directory = quote(&format!("./{}-pki", plan.cluster_name));
    let mut script = format!("\n[ -n \"${{PKI:-}}\" ] || PKI={directory}\n{SHELL_FUNCTIONS}");
    if plan.cluster.is_none() {
        script.push_str(&format!(
            "# etcdctl on the hosts uses the members' certificates.\n\
             ETCDCTL_CACERT={MANAGED_CA_PATH} ETCDCTL_CERT={MANAGED_CERTIFICATE_PATH} ETCDCTL_KEY={MANAGED_KEY_PATH}\n"
        ));
    }
    script
}

/// The commands for `work`. `login` is the host of its lane, if it has one.
pub fn script(work: &PkiWork, login: Option<&Login>) -> String {
    let put = |owner: &str, group: &str, mode: &str, path: &str| {
        let install = ["install", "-D", "-o", owner, "-g", group, "-m", mode, "/dev/stdin", path];
        login.map_or_else(|| "false".to_owned(), |login| remote_command_from_args(login, &install))
    };
    match work {
        PkiWork::CreateCa { slot } => format!("new_ca {}", slot.as_str()),
        PkiWork::CopyCa { .. } => {
            "# Quorate exports no CA key. This creates a new CA, unless $PKI has current.crt and current.key.\n\
             new_ca current"
                .into()
        }
        PkiWork::DiscardCa { slot } => format!("rm -f \"$PKI\"/{0}.crt \"$PKI\"/{0}.key", slot.as_str()),
        PkiWork::ActivateNextCa => {
            "for f in key crt; do [ ! -e \"$PKI/next.$f\" ] || mv \"$PKI/next.$f\" \"$PKI/current.$f\"; done".into()
        }
        PkiWork::WriteCertificate {
            issuer,
            common_name,
            names,
            lifetime_days,
            rsa,
            keep_mode,
            certificate,
            key,
            owner,
            group,
        } => {
            let (source, cleanup) = match issuer {
                Issuer::Ca(slot) => (
                    issue_member_certificate_script(*slot, common_name, names, *lifetime_days, *rsa),
                    "\nrm \"$pair\" \"$pair\".*",
                ),
                Issuer::Supplied { member } => {
                    let name = quote(&format!("member-{member}"));
                    (format!("need {name}.crt {name}.key; pair=\"$PKI\"/{name}"), "")
                }
            };
            let put_key = match login.filter(|_| *keep_mode) {
                Some(login) => remote_command_from_args(
                    login,
                    &["sh", "-c", REPLACE_KEY_SCRIPT, "sh", key.as_str(), owner.as_str()],
                ),
                None => put(owner, group, "0600", key),
            };
            let write = if key == certificate {
                format!("cat \"$pair.key\" \"$pair.crt\" | {put_key}")
            } else {
                format!("{put_key} <\"$pair.key\"\n{} <\"$pair.crt\"", put(owner, group, "0644", certificate))
            };
            format!("{source}\n{write}{cleanup}")
        }
        PkiWork::WriteTrust { cas, extra_pem: extra_certificates, path, owner, group } => {
            let files: Vec<String> = cas.iter().map(|slot| format!("{}.crt", slot.as_str())).collect();
            let print_cas: String = files.iter().map(|file| format!("openssl x509 -in \"$PKI\"/{file}; ")).collect();
            let put = put(owner, group, "0644", path);
            format!("need {}\n{{ {print_cas}printf %s {}; }} | {put}", files.join(" "), quote(extra_certificates))
        }
        PkiWork::ConsoleCredentials { issuer: Some(slot), .. } => format!(
            "# In Quorate: import the CA, and use console.crt and console.key as the cluster's credentials.\n\
             issue {} \"$PKI/console\" /OU=console -addext extendedKeyUsage=clientAuth",
            slot.as_str()
        ),
        PkiWork::ImportCredentials { .. }
        | PkiWork::ImportCa { .. }
        | PkiWork::BackUpCredentials { .. }
        | PkiWork::RestoreCredentials { .. } => {
            format!(": # in Quorate: {}", work.summary().replace('\n', " "))
        }
        PkiWork::ConsoleCredentials { issuer: None, .. } => {
            ": # in Quorate: update the CA certificates in the cluster's credentials".into()
        }
    }
}

/// Returns the commands that issue a member certificate and key as `$pair.crt` and `$pair.key`.
fn issue_member_certificate_script(
    slot: CaSlot,
    common_name: &str,
    names: &[String],
    lifetime_days: Option<u32>,
    rsa: bool,
) -> String {
    let key_type = if rsa { "KEY_TYPE=rsa KEY_OPTION=rsa_keygen_bits:2048 " } else { "" };
    let days = lifetime_days.map(|days| format!("LIFETIME_DAYS={days} ")).unwrap_or_default();
    let kind = |name: &str| if name.parse::<IpAddr>().is_ok() { "IP" } else { "DNS" };
    let names: Vec<String> = names.iter().map(|name| format!("{}:{name}", kind(name))).collect();
    let mut subject = "/OU=etcd member".to_owned();
    if !common_name.is_empty() {
        subject += &format!("/CN={}", common_name.replace('\\', "\\\\").replace('/', "\\/").replace('+', "\\+"));
    }
    format!(
        "pair=$(mktemp -p \"$PKI\")\n{key_type}{days}issue {} \"$pair\" {} -addext extendedKeyUsage=serverAuth,clientAuth -addext {}",
        slot.as_str(),
        quote(&subject),
        quote(&format!("subjectAltName={}", names.join(",")))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_pki::{KeyPair, inspect};
    use std::fs;
    use std::process::Command;

    #[test]
    fn runbook_commands_create_a_usable_member_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join("tls").join(name).display().to_string();
        let (owner, group) = (nix::unistd::getuid().to_string(), nix::unistd::getgid().to_string());
        let work = [
            PkiWork::CreateCa { slot: CaSlot::Next },
            PkiWork::ActivateNextCa,
            PkiWork::WriteTrust {
                cas: vec![CaSlot::Current],
                extra_pem: String::new(),
                path: path("ca.crt"),
                owner: owner.clone(),
                group: group.clone(),
            },
            PkiWork::WriteCertificate {
                issuer: Issuer::Ca(CaSlot::Current),
                common_name: "it's/m1".into(),
                names: vec!["db1".into(), "10.0.0.1".into()],
                lifetime_days: Some(30),
                rsa: true,
                keep_mode: false,
                certificate: path("m.crt"),
                key: path("m.key"),
                owner,
                group,
            },
        ];
        let login = Login { destination: "local".into(), port: 22, sudo: false, container: None };
        let commands: Vec<String> = work.iter().map(|work| script(work, Some(&login))).collect();
        let script =
            format!("set -euo pipefail; PKI=pki; on() {{ sh -c \"$3\"; }}\n{SHELL_FUNCTIONS}{}", commands.join("\n"));
        let output = Command::new("bash").args(["-c", &script]).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

        let [ca, certificate, key] = ["ca.crt", "m.crt", "m.key"].map(|name| fs::read_to_string(path(name)).unwrap());
        let info = inspect(&certificate).unwrap();
        KeyPair::validate_member(&certificate, &key, Some(&ca), info.not_before).unwrap();
        assert_eq!(info.common_name, "it's/m1");
        assert_eq!((info.not_after.since(info.not_before) + 60_000) / 86_400_000, 30);
        assert_eq!(info.names, ["db1", "10.0.0.1"]);
        assert_eq!(fs::read_dir(dir.path().join("pki")).unwrap().count(), 2, "only the CA stays");
    }
}
