//! The support bundle: one archive that describes a cluster. Each part is read independently and without quorum, and a
//! part that cannot be read is listed in `README.txt`.

use crate::console::Console;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::join_all;
use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::history::MetricRange;
use quorate_domain::redaction::{key_data, redact_file, redact_message};
use quorate_remote::JournalStart;
use serde::Serialize;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

const MAX_EVENTS: u32 = 200;
const MAX_LOG_LINES: u32 = 5000;
const LOG_READ_TIMEOUT: Duration = Duration::from_secs(25);

/// A gzip-compressed tar archive.
pub struct SupportBundle {
    /// The archive's file name. Contains only characters that are safe in an HTTP header and in a path.
    pub file_name: String,
    pub bytes: Vec<u8>,
}

/// A path in the archive, and its content or the reason why it could not be read.
type BundleEntry = (String, Result<String, String>);

#[quorate_macros::boxed_futures]
impl Console {
    /// Builds the support bundle of the permits' cluster. The bundle contains logs and configuration, so it also
    /// requires the permit for reading those from hosts.
    pub async fn support_bundle(
        &self,
        permit: &Permit<act::CheckHosts>,
        view_permit: &Permit<act::ViewClusters>,
    ) -> Result<SupportBundle, CoreError> {
        let view = self.clusters.cluster(view_permit).await?;
        if permit.cluster()? != &view.id {
            return Err(CoreError::internal("the permits are for different clusters"));
        }
        let (record, now) = (self.clusters.load_cluster_record(&view.id).await?, self.now());
        let (links, configs, logs, metrics) = tokio::join!(
            self.clusters.links(view_permit),
            self.backups.collect_member_config_files(&record),
            join_all(record.members.iter().map(|member| self.redacted_log(member))),
            join_all(view.members.iter().map(|member| self.clusters.fetch_member_metrics(&record, member))),
        );
        let events = self.clusters.cluster_events(view_permit, None, MAX_EVENTS).await;
        let history = self.history.metrics(view_permit, MetricRange::Day).await;
        let mut findings = self.monitoring.cluster_findings(view_permit);
        findings.iter_mut().flatten().for_each(|status| status.finding.hide_keys(|_| false));

        let rule_input = self.monitoring.rule_input(&view.id).await;
        let mut parts = vec![
            json_entry("status.json", Ok(serde_json::json!({"health": view.health(), "cluster": view}))),
            json_entry("findings.json", findings),
            json_entry("rule-input.json", rule_input),
            json_entry("events.json", events),
            json_entry("links.json", links),
            json_entry("metric-history.json", history),
        ];
        for (member, log) in record.members.iter().zip(logs) {
            parts.push((format!("members/{}/etcd.log", safe_path_component(&member.name)), log));
        }
        for (member, text) in view.members.iter().zip(metrics) {
            let name = if member.name.is_empty() { member.id.to_string() } else { safe_path_component(&member.name) };
            parts.push((format!("members/{name}/metrics.txt"), text));
        }
        for config in configs {
            let directory = format!("members/{}/config", safe_path_component(&config.member));
            for (path, text) in config.files {
                let path: Vec<String> =
                    path.split('/').filter(|name| !name.is_empty()).map(safe_path_component).collect();
                parts.push((format!("{directory}/{}", path.join("/")), Ok(redact_file(&text))));
            }
            if !config.problem.is_empty() {
                parts.push((directory, Err(config.problem)));
            }
        }
        let title = format!("Support bundle of {}, {}, Quorate {}", view.name, now.to_rfc3339(), self.config.version);
        parts.insert(0, ("README.txt".to_owned(), Ok(readme(&title, &parts))));
        let root = format!("support-{}-{}", safe_path_component(&view.name), now.to_file_name_text());
        let file_name = format!("{root}.tar.gz");
        let packed = tokio::task::spawn_blocking(move || build_archive(&root, now, &parts)).await;
        let bytes = packed.map_err(io::Error::other).and_then(|written| written);
        Ok(SupportBundle {
            file_name,
            bytes: bytes.map_err(|e| CoreError::internal_with_source("cannot write the support bundle", e))?,
        })
    }

    async fn redacted_log(&self, member: &ClusterMemberRecord) -> Result<String, String> {
        let from = JournalStart::Last(MAX_LOG_LINES);
        let read = timeout(LOG_READ_TIMEOUT, self.clusters.read_journal_entries(member, &from)).await;
        let entries = read.unwrap_or_else(|_| Err("the connection to the host timed out".to_owned()))?;
        let messages: Vec<&str> = entries.iter().map(|entry| entry.message.as_str()).collect();
        let mut text = String::new();
        for (entry, line) in entries.iter().zip(key_data::redact_log_lines(&messages)) {
            let at = Timestamp(i64::try_from(entry.micros / 1000).unwrap_or(i64::MAX));
            text.push_str(&format!("{} {line}\n", at.to_rfc3339()));
        }
        Ok(text)
    }
}

fn json_entry(path: &str, content: Result<impl Serialize, CoreError>) -> BundleEntry {
    let text = content.map_err(|error| chain(&error)).and_then(|content| {
        let mut value = serde_json::to_value(content).map_err(|error| error.to_string())?;
        key_data::document(&mut value);
        Ok(format!("{value:#}\n"))
    });
    (path.to_owned(), text)
}

fn readme(title: &str, parts: &[BundleEntry]) -> String {
    let problems = parts.iter().filter_map(|(path, content)| Some(format!("{path}: {}", content.as_ref().err()?)));
    let problems = problems.map(|problem| redact_message(&problem) + "\n").collect::<String>();
    let result = if problems.is_empty() { "All parts were read.\n" } else { "These parts could not be read:\n" };
    format!(
        "{title}\n\nKey names, key values and credentials were removed. The bundle contains host names, addresses and \
         user names.\nReview it before you share it.\n\n{result}{problems}"
    )
}

/// Converts a name into one path component. Names come from etcd and from hosts, and can contain anything.
fn safe_path_component(name: &str) -> String {
    let safe = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-@".contains(c), "_");
    if safe.chars().all(|c| c == '.') { format!("_{safe}") } else { safe }
}

fn build_archive(root: &str, at: Timestamp, parts: &[BundleEntry]) -> io::Result<Vec<u8>> {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (path, content) in parts {
        let Ok(text) = content else { continue };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(at.0 / 1000).unwrap_or_default());
        builder.append_data(&mut header, format!("{root}/{path}"), text.as_bytes())?;
    }
    builder.into_inner()?.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_file_names_are_sanitized_against_path_traversal() {
        assert_eq!(["db-1.a", "../a\"\n", "..", ""].map(safe_path_component), ["db-1.a", ".._a__", "_..", "_"]);
    }
}
