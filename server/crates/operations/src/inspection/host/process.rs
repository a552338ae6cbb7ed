//! The environment and the limits of etcd's process, and the kernel that it runs on.

use super::redactor::{Facts, squeezed};
use super::{HostInventory, Redactor, configuration, of_kind};
use crate::plan::config::Directives;
use quorate_rules::monitoring::changes::{FactKind, Reading, Topic};
use std::collections::BTreeMap;

/// These differ at every start.
const VOLATILE_VARIABLES: [&str; 9] = [
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "SYSTEMD_EXEC_PID",
    "WATCHDOG_PID",
    "LISTEN_PID",
    "NOTIFY_SOCKET",
    "HOSTNAME",
    "SHLVL",
    "_",
];
const STATUS_FIELDS: [&str; 7] = ["Uid", "Gid", "Groups", "TracerPid", "CapEff", "Seccomp", "Cpus_allowed_list"];
/// A smaller offset has its own finding, and breaks no certificate or token.
const CLOCK_TOLERANCE_MILLIS: i64 = 60_000;

impl HostInventory {
    pub(super) fn add_process(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        let mut environment = Directives::default();
        let variables = self.all("variable").filter_map(|variable| variable.split_once('='));
        for (name, value) in variables.filter(|(name, _)| !VOLATILE_VARIABLES.contains(name)) {
            environment.add_variable(name, value, "");
        }
        // The process has ended, or was not running.
        if !self.get("process").contains("/oom_score_adj:") {
            return;
        }

        let facts = self.file_lines("process").filter_map(|(path, line)| {
            let (name, value) = match path.rsplit('/').next()? {
                "limits" => line
                    .split_at_checked(25)
                    .filter(|(name, _)| !name.starts_with("Max processes") && !name.starts_with("Max pending"))?,
                "status" if line.starts_with("State:\tT") => ("the state", "stopped by a signal"),
                "status" => line.split_once(':').filter(|(name, _)| STATUS_FIELDS.contains(name))?,
                "current" => ("the security label", line),
                file => (file, line),
            };
            Some(redactor.text(name.trim(), &squeezed(value), ""))
        });
        reading.add(Topic::Process, facts.chain(configuration::variables(&environment.variables, redactor)));

        let defaults = self.systemd_files().variables;
        let configured = reading.facts.get(&Topic::Environment).into_iter().flat_map(BTreeMap::keys);
        let configured =
            configured.map(|name| (Topic::Environment, name)).chain(defaults.keys().map(|name| (Topic::Systemd, name)));
        // A container does not inherit the variables of its unit.
        let inherits = self.all("variable").any(|variable| variable.starts_with("INVOCATION_ID="));
        let lacking = configured.filter(|(_, name)| inherits && !environment.variables.contains_key(*name));
        reading.running_with.extend(Vec::from_iter(lacking.map(|(topic, name)| (topic, name.clone(), None))));
    }

    pub(super) fn kernel(&self, redactor: Redactor<'_>) -> Facts {
        let values = self.file_lines("kernel").map(|(path, value)| match path {
            "kernel/random/boot_id" => of_kind(FactKind::BootId, redactor.hidden("the boot ID", value, "")),
            "/proc/cmdline" => redactor.hidden("the command line", value, ""),
            _ if path.starts_with('/') => redactor.text(path, value, ""),
            _ => redactor.text(path.replace('/', "."), &squeezed(value), ""),
        });
        // The total varies slightly with each boot.
        let memory = self.file_lines("memory").filter_map(|(name, value)| {
            let kibibytes: f64 = value.trim().trim_end_matches(" kB").parse().ok()?;
            Some(redactor.text(name, &format!("{:.1} GiB", kibibytes / 1_048_576.0), ""))
        });

        let clock = match self.scope.clock_offset_millis {
            CLOCK_TOLERANCE_MILLIS.. => "ahead",
            offset if offset <= -CLOCK_TOLERANCE_MILLIS => "behind",
            _ => "correct",
        };
        values.chain(memory).chain([redactor.text("the clock", clock, "")]).collect()
    }
}
