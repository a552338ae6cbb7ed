//! Runs certificate effects. A private key is sent to its host on standard input and appears in no command line or
//! output.

use super::StepExecutor;
use crate::error::OperationError;
use crate::plan::effect::{LaneLocation, PkiWork};
use crate::shared::certificates::{CLOCK_ADVICE, host_time, read_ca};
use quorate_pki::{KeyPair, KeyType};
use quorate_remote::{Command, PutFile};
use secrecy::ExposeSecret;

const WRITE_KEY_PAIR_SCRIPT: &str = include_str!("write_key_pair.sh");

impl StepExecutor {
    pub(super) async fn run_pki_work(&self, location: &LaneLocation, work: &PkiWork) -> Result<(), OperationError> {
        let (Some(store), Some(cluster)) = (self.planner.secrets.certificate_store(), &self.task.cluster) else {
            return Err(OperationError::Verify("the operation has no cluster with certificates".into()));
        };
        self.print(location, work.summary());
        match work {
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
                let key_type = if *rsa { KeyType::Rsa } else { KeyType::P256 };
                let pair =
                    store.member_certificate(cluster, issuer, common_name, names, *lifetime_days, key_type).await?;
                self.check_dates_on_host(location, &pair.certificate).await?;

                let command = write_key_pair_command(&pair, [key, certificate, owner, group], *keep_mode);
                let (name, host) = self.connect_host(location).await?;
                let output = host.run(command).await.map_err(|source| OperationError::Host { host: name, source })?;
                if output.success() {
                    return Ok(());
                }
                let reason = host.redact(String::from_utf8_lossy(&output.stderr).trim().to_owned());
                Err(OperationError::Verify(format!(
                    "{}: cannot write {certificate} and {key}: {reason}",
                    location.name()
                )))
            }
            PkiWork::WriteTrust { cas, extra_pem: extra_ca_pem, path, owner, group } => {
                let pem = store.trust_bundle_pem(cluster, cas, extra_ca_pem).await?;
                let (name, host) = self.connect_host(location).await?;
                let file = PutFile { path, owner, group, mode: 0o644, content: pem.as_bytes() };
                host.put_file(&file).await.map_err(|source| OperationError::Host { host: name, source })
            }
            PkiWork::ImportCredentials { access, keep_login, files } => {
                let (_, host) = self.connect_host(location).await?;
                let imported = files.read(&host).await?;
                store.import_credentials(cluster, access, *keep_login, imported).await.map_err(OperationError::Call)
            }
            PkiWork::ImportCa { certificate, key } => {
                let (_, host) = self.connect_host(location).await?;
                let ca = read_ca(&host, certificate, key, self.planner.environment.now()).await?;
                store.import_ca(cluster, &ca).await.map_err(OperationError::Call)
            }
            _ => store.apply(cluster, work).await.map_err(OperationError::Call),
        }
    }

    /// The plan has checked the clocks too, but a step can run days later.
    async fn check_dates_on_host(&self, location: &LaneLocation, pem: &str) -> Result<(), OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let now = host_time(&host).await.map_err(|source| OperationError::Host { host: name, source })?;
        let Some(now) = now else { return Ok(()) };

        quorate_pki::check_dates(pem, now).map_err(|error| {
            let now = now.to_utc_text();
            OperationError::Verify(format!(
                "the host's clock shows {now}, and the new certificate {error}. {CLOCK_ADVICE}"
            ))
        })
    }
}

fn write_key_pair_command(pair: &KeyPair, [key, certificate, owner, group]: [&str; 4], keep_mode: bool) -> Command {
    let mut content = pair.key.expose_secret().to_owned();
    if key == certificate {
        content.push_str(&pair.certificate);
    }
    let size = content.len().to_string();
    let keep = if keep_mode { "keep" } else { "reset" };
    Command::script(WRITE_KEY_PAIR_SCRIPT, &[key, certificate, owner, group, &pair.certificate, &size, keep])
        .root()
        .stdin(content.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::WRITE_KEY_PAIR_SCRIPT;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    #[test]
    fn replaced_private_key_keeps_its_file_mode_unless_a_reset_is_requested() {
        let dir = tempfile::tempdir().unwrap();
        let (key, source) = (dir.path().join("m.key"), dir.path().join("source"));
        fs::write(&source, "key").unwrap();
        let (owner, group) = (nix::unistd::getuid().to_string(), nix::unistd::getgid().to_string());
        let write = |keep: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", WRITE_KEY_PAIR_SCRIPT, "sh"]).arg(&key).arg(dir.path().join("m.crt"));
            command.args([owner.as_str(), group.as_str(), "certificate", "3", keep]);
            assert!(command.stdin(fs::File::open(&source).unwrap()).status().unwrap().success());
            fs::metadata(&key).unwrap().permissions().mode() & 0o777
        };
        assert_eq!(write("keep"), 0o600);
        fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!([write("keep"), write("reset")], [0o640, 0o600]);
    }
}
