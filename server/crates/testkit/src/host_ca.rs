//! An SSH CA for tests. It signs the keys of lab hosts as an operator would, with ssh-keygen and `HostCertificate` in
//! sshd's configuration. Only the reserved host is changed, and the next reservation wipes it.

use crate::lab::{Lab, LabHost};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The command that restarts sshd. It resets systemd's start limit first, because tests restart sshd many times within
/// seconds.
const RESTART_SSHD: &str = "systemctl reset-failed ssh && systemctl restart ssh";

pub struct HostCa {
    dir: TempDir,
}

impl HostCa {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let ca = Self { dir };
        ca.keygen(&["-q", "-t", "ed25519", "-N", "", "-C", "test authority", "-f"], "ca");
        ca
    }

    /// The CA's public key, such as `ssh-ed25519 AAAA… test authority`.
    pub fn public_key(&self) -> String {
        fs::read_to_string(self.file("ca.pub")).expect("a public key").trim().to_owned()
    }

    /// Gives a host a new Ed25519 key and a certificate for `names`, and restarts sshd. `validity` has the format of
    /// `ssh-keygen -V`.
    pub async fn certify(&self, lab: &Lab, host: &LabHost, names: &str, validity: &str) {
        let key = "/etc/ssh/ssh_host_ed25519_key";
        let generate =
            format!("rm -f {key} {key}.pub {key}-cert.pub && ssh-keygen -q -t ed25519 -N '' -f {key} && cat {key}.pub");
        fs::write(self.file("host.pub"), lab.exec(host, &generate).await).expect("written");
        let ca_key_path = self.file("ca");
        let ca_key_path = ca_key_path.to_str().expect("a plain path");
        self.keygen(&["-q", "-s", ca_key_path, "-h", "-I", &host.name, "-n", names, "-V", validity], "host.pub");
        let certificate = fs::read(self.file("host-cert.pub")).expect("a certificate");
        let install = format!(
            "cat >{key}-cert.pub && sed -i '/^HostCertificate /d' /etc/ssh/sshd_config && \
             sed -i '1i HostCertificate {key}-cert.pub' /etc/ssh/sshd_config && {RESTART_SSHD}"
        );
        let output = lab.exec_with_input(host, &install, &certificate).await;
        assert!(output.status.success(), "certifying {}: {output:?}", host.name);
    }

    /// Makes a host stop presenting its certificate. Its key stays the same.
    pub async fn remove_certificate(lab: &Lab, host: &LabHost) {
        lab.exec(host, &format!("sed -i '/^HostCertificate /d' /etc/ssh/sshd_config && {RESTART_SSHD}")).await;
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn keygen(&self, args: &[&str], file: &str) {
        let status = Command::new("ssh-keygen").args(args).arg(self.file(file)).status().expect("ssh-keygen");
        assert!(status.success(), "ssh-keygen {args:?}");
    }
}

impl Default for HostCa {
    fn default() -> Self {
        Self::new()
    }
}
