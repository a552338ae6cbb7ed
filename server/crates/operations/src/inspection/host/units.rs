//! systemd's defaults, the units that etcd's is tied to, and the units that a boot would not start.

use super::redactor::Facts;
use super::{HostInventory, Redactor, configuration};
use crate::plan::config::Directives;
use quorate_rules::monitoring::changes::{Reading, Topic};

impl HostInventory {
    pub fn disabled_units(&self) -> impl Iterator<Item = &str> {
        self.all("disabled")
    }

    /// The containers whose restart policy this Podman ignores at boot.
    pub fn ignored_containers(&self) -> impl Iterator<Item = &str> {
        self.get("unless_stopped").lines()
    }

    pub(super) fn add_units(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        let lines = Vec::from_iter(self.file_lines("unit_files"));
        let mut all = Directives::default();
        for file in lines.chunk_by(|a, b| a.0 == b.0) {
            all.add_unit_file(file[0].0, &Vec::from_iter(file.iter().map(|(_, line)| *line)).join("\n"));
        }

        if !all.directives.is_empty() {
            reading.add(Topic::Service, configuration::directives(&all.directives, redactor));
        }
        reading.add(Topic::Systemd, self.systemd_defaults(redactor).into_iter().chain(self.related_units(redactor)));
    }

    pub(super) fn systemd_files(&self) -> Directives {
        let mut all = Directives::default();
        for (path, line) in self.file_lines("systemd_files") {
            all.add_unit_file(path, &format!("[Manager]\n{line}"));
        }
        all
    }

    fn systemd_defaults(&self, redactor: Redactor<'_>) -> Facts {
        let mut all = self.systemd_files();
        for (name, value) in self.get("systemd_variables").lines().filter_map(|line| line.split_once('=')) {
            if !all.variables.contains_key(name) {
                all.add_variable(name, value, "");
            }
        }
        configuration::variables(&all.variables, redactor)
            .chain(configuration::directives(&all.directives, redactor))
            .collect()
    }

    /// The services that can stop etcd or keep it from starting. Their own files can declare that.
    fn related_units(&self, redactor: Redactor<'_>) -> Facts {
        let relations = self.get("relations").lines().filter_map(|line| line.split_once('='));
        let units = self.get("related").split("\n\n").filter_map(|block| {
            let property = |name| block.lines().find_map(|line| line.strip_prefix(name));
            let (unit, state) = (property("Id=")?, property("ActiveState=")?);
            let (relation, _) = relations.clone().find(|(_, units)| units.split(' ').any(|other| other == unit))?;
            Some(redactor.text(format!("{relation}={unit}"), state, ""))
        });
        units.collect()
    }
}
