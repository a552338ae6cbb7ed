//! Parses user-supplied `known_hosts` files.
//!
//! ssh-keygen decides which lines match a host, so patterns, ports and hashed names mean the same as in ssh. An invalid
//! line is reported, never skipped.

use crate::error::RemoteError;
use crate::scan::host_key;
use quorate_domain::hosts::HostKey;
use ssh_agent_lib::ssh_key::known_hosts::{self, Entry};
use std::io;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process;
use tokio::time::timeout;

/// The timeout for ssh-keygen, which reads a file of several MiB almost instantly.
const SSH_KEYGEN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// No marker: the host's own key.
    Key,
    /// `@cert-authority`: a CA that signs the keys of matching hosts.
    Authority,
    /// `@revoked`: a key that matching hosts must not use.
    Revoked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownHostsLine {
    /// The 1-based line number.
    pub number: usize,
    pub marker: Marker,
    /// The host patterns, as written.
    pub names: String,
    pub key: HostKey,
    pub comment: String,
}

pub struct KnownHosts {
    /// The text for ssh-keygen, with fields separated by single spaces.
    text: String,
    lines: Vec<KnownHostsLine>,
}

#[quorate_macros::boxed_futures]
impl KnownHosts {
    /// Parses the lines, skipping blank lines and comments. The error has the number and reason of each invalid line.
    pub fn parse(text: &str) -> Result<Self, Vec<(usize, &'static str)>> {
        let (mut normalized, mut lines, mut errors) = (String::new(), Vec::new(), Vec::new());
        for (i, line) in text.lines().enumerate() {
            // Normalize whitespace, because ssh and the parsing library both skip a line with a tab after its marker.
            let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
            match parse_line(i + 1, &line) {
                Ok(parsed) => lines.extend(parsed),
                Err(reason) => errors.push((i + 1, reason)),
            }
            normalized.push_str(&line);
            normalized.push('\n');
        }
        if errors.is_empty() { Ok(Self { text: normalized, lines }) } else { Err(errors) }
    }

    pub fn lines(&self) -> &[KnownHostsLine] {
        &self.lines
    }

    /// Returns the lines that ssh would match for `address` and `port`.
    pub async fn matching(&self, address: &str, port: u16) -> Result<Vec<&KnownHostsLine>, RemoteError> {
        let name = if port == 22 { address.to_owned() } else { format!("[{address}]:{port}") };
        let line_numbers =
            matching_line_numbers(&name, &self.text).await.map_err(RemoteError::local("cannot run ssh-keygen"))?;
        Ok(self.lines.iter().filter(|line| line_numbers.contains(&line.number)).collect())
    }
}

fn parse_line(number: usize, line: &str) -> Result<Option<KnownHostsLine>, &'static str> {
    let fields: Vec<&str> = line.split(' ').filter(|field| !field.is_empty()).collect();
    let Some(first) = fields.first().filter(|field| !field.starts_with('#')) else { return Ok(None) };
    if fields.len() < if first.starts_with('@') { 4 } else { 3 } {
        return Err("expected the known_hosts format “names algorithm key”");
    }
    let entry: Entry = line.parse().map_err(|_| "invalid public key")?;
    let marker = match entry.marker() {
        None => Marker::Key,
        Some(known_hosts::Marker::CertAuthority) => Marker::Authority,
        Some(known_hosts::Marker::Revoked) => Marker::Revoked,
    };
    let public = entry.public_key();
    let key = public.to_openssh().ok().and_then(|line| host_key(&line).ok()).ok_or("invalid public key")?;
    let names = fields[usize::from(marker != Marker::Key)].to_owned();
    Ok(Some(KnownHostsLine { number, marker, names, key, comment: public.comment().to_owned() }))
}

async fn matching_line_numbers(name: &str, text: &str) -> io::Result<Vec<usize>> {
    let mut program = process::Command::new("ssh-keygen");
    program.args(["-F", name, "-f", "/dev/stdin"]).env("LC_ALL", "C").kill_on_drop(true);
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = program.spawn()?;
    let stdin = child.stdin.take();
    // ssh-keygen writes while it reads, so feed it concurrently.
    let feed = async {
        if let Some(mut stdin) = stdin {
            let _ = stdin.write_all(text.as_bytes()).await;
        }
    };
    let feed_and_wait = async { tokio::join!(feed, child.wait_with_output()).1 };
    let output = timeout(SSH_KEYGEN_TIMEOUT, feed_and_wait).await.map_err(|_| io::Error::other("timed out"))??;
    // Each match starts with a comment like `# Host NAME found: line 3 CA`. The matched lines themselves are never
    // comments.
    let number =
        |line: &str| line.strip_prefix("# Host ")?.split(" found: line ").nth(1)?.split(' ').next()?.parse().ok();
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(number).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ED25519_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";

    async fn matching_lines(text: &str, address: &str, port: u16) -> Vec<usize> {
        let known = KnownHosts::parse(text).unwrap_or_else(|errors| panic!("{errors:?}"));
        known.matching(address, port).await.expect("found").iter().map(|line| line.number).collect()
    }

    #[tokio::test]
    async fn host_patterns_match_by_openssh_rules() {
        let text = format!(
            "# rack 1\ndb1,10.0.0.1 {ED25519_KEY} root@db1\n[10.0.0.1]:2222 {ED25519_KEY}\n\n@cert-authority *.corp,!x.corp {ED25519_KEY} corp ca\n@revoked\t*  {ED25519_KEY}\n"
        );
        for (address, port, lines) in [
            ("10.0.0.1", 22, vec![2, 6]),
            ("10.0.0.1", 2222, vec![3, 6]),
            ("a.corp", 22, vec![5, 6]),
            ("x.corp", 22, vec![6]),
            ("10.0.0.2", 22, vec![6]),
        ] {
            assert_eq!(matching_lines(&text, address, port).await, lines, "{address} {port}");
        }
        let known = KnownHosts::parse(&text).unwrap_or_else(|errors| panic!("{errors:?}"));
        let actual: Vec<_> = known.lines().iter().map(|line| (line.marker, line.names.as_str())).collect();
        let expected = [
            (Marker::Key, "db1,10.0.0.1"),
            (Marker::Key, "[10.0.0.1]:2222"),
            (Marker::Authority, "*.corp,!x.corp"),
            (Marker::Revoked, "*"),
        ];
        assert_eq!(actual, expected);
        assert_eq!(
            (known.lines()[2].comment.as_str(), known.lines()[2].key.public_key.as_str()),
            ("corp ca", ED25519_KEY)
        );
    }

    #[tokio::test]
    async fn hashed_names_are_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("known");
        std::fs::write(&file, format!("db1 {ED25519_KEY}\nfd00::7 {ED25519_KEY}\n")).expect("written");
        let hashed = std::process::Command::new("ssh-keygen").arg("-H").arg("-f").arg(&file).output();
        assert!(hashed.expect("ssh-keygen").status.success());
        let text = std::fs::read_to_string(&file).expect("read");
        assert!(text.starts_with("|1|"), "{text}");
        assert_eq!(
            (matching_lines(&text, "db1", 22).await, matching_lines(&text, "fd00::7", 22).await),
            (vec![1], vec![2])
        );
        assert_eq!(matching_lines(&text, "db2", 22).await, [0; 0]);
    }

    #[test]
    fn reports_invalid_lines_by_number() {
        let text =
            format!("db1 {ED25519_KEY}\ndb2 ssh-ed25519\n\ndb3 ssh-ed25519 AAAA\n@other db4 {ED25519_KEY}\nnonsense");
        let errors = KnownHosts::parse(&text).err().expect("refused");
        assert_eq!(errors.iter().map(|(number, _)| *number).collect::<Vec<_>>(), [2, 4, 5, 6]);
        assert!(errors[0].1.contains("names algorithm key"), "{errors:?}");
        assert!(errors[1].1.contains("invalid public key"), "{errors:?}");
    }

    proptest! {
        #[test]
        fn known_hosts_parser_does_not_panic_on_arbitrary_text(text in ".{0,300}") {
            let _ = KnownHosts::parse(&text);
        }
    }
}
