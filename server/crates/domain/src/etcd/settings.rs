//! etcd's server settings under their flag names: which releases have them, which values they accept, and what replaces
//! them.

mod defaults;
mod table;
pub(crate) mod value;

pub use defaults::{default_compaction_mode, default_value};
pub use value::{Value, duration_nanos, is_true, parse_gates};

use crate::etcd::version::Version;
use std::collections::BTreeMap;
use table::{GATE_VERSIONS, SETTINGS};

/// The setting that switches features on and off from etcd 3.6 on.
pub const FEATURE_GATES: &str = "feature-gates";

/// An etcd server setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The flag name without dashes. A final `*` stands for all remaining names with that prefix.
    pub name: &'static str,
    pub value: Value,
    /// Whether etcd reads the setting from a YAML file under this name.
    pub in_yaml: bool,
    since: Version,
    /// The last minor version that has this setting.
    last_minor: u16,
    pub successor: Successor,
}

/// The replacement for a setting that a later minor version removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    /// No replacement, so the user is warned.
    None,
    /// No replacement is needed: a running member behaves the same without the setting.
    Obsolete,
    Renamed(&'static str),
    Gate(&'static str),
}

impl Setting {
    pub fn exists_in(&self, version: Version) -> bool {
        self.since <= version && version.minor <= self.last_minor
    }
}

/// The setting with this flag name, in any release.
pub fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| match setting.name.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => setting.name == name,
    })
}

/// The settings that `edit_settings` can change on `version`, sorted by name.
pub fn editable(version: Version) -> Vec<&'static Setting> {
    let is_editable = |setting: &&Setting| setting.exists_in(version) && !matches!(setting.value, Value::Managed(_));
    let mut settings: Vec<&Setting> = SETTINGS.iter().filter(is_editable).collect();
    settings.sort_by_key(|setting| setting.name);
    settings
}

/// The feature gates of `version`.
pub fn feature_gates(version: Version) -> impl Iterator<Item = &'static str> {
    GATE_VERSIONS.into_iter().filter(move |(_, first_minor)| *first_minor <= version.minor).map(|(gate, _)| gate)
}

/// Validates a change by `edit_settings`. An empty value removes the setting, even if `version` no longer has it.
pub fn check(name: &str, value: &str, version: Version) -> Result<(), String> {
    let setting = find(name).ok_or_else(|| format!("Unknown etcd setting “{name}”. Use a flag name without “--”"))?;
    if let Value::Managed(advice) = setting.value {
        return Err(format!("Cannot change {name} here. {advice}"));
    }
    if value.is_empty() {
        return Ok(());
    }
    if version < setting.since {
        let replacement_hint = predecessor(name, version).map(|old| format!(". Use {}", old.name)).unwrap_or_default();
        return Err(format!(
            "{name} requires etcd {} or later, but the cluster runs {version}{replacement_hint}",
            setting.since
        ));
    }
    if !setting.exists_in(version) {
        let replacement_hint = match setting.successor {
            Successor::Renamed(new) => format!(". Use {new}"),
            Successor::Gate(gate) => format!(". Use {FEATURE_GATES} with {gate}"),
            Successor::None | Successor::Obsolete => String::new(),
        };
        return Err(format!("{name} was removed in etcd 3.{}{replacement_hint}", setting.last_minor + 1));
    }
    setting.value.check(value, version).map_err(|expected| format!("Invalid value “{value}” for {name}: {expected}"))
}

/// Checks the settings of one member for combinations that prevent etcd from starting. The error describes the first
/// invalid combination.
pub fn check_setting_conflicts(settings: &Settings) -> Result<(), String> {
    let get = |name: &str| settings.get(name).map(String::as_str);
    let gates = value::parse_gates(get(FEATURE_GATES).unwrap_or_default());
    for old in settings.keys().filter_map(|name| find(name)) {
        let new = match old.successor {
            Successor::Renamed(new) if settings.contains_key(new) => new,
            Successor::Gate(gate) if gates.contains_key(gate) => gate,
            _ => continue,
        };
        return Err(format!("{} and {new} cannot both be set. Remove {0}", old.name));
    }
    let millis = |name: &str, default: u32| get(name).and_then(|value| value.parse().ok()).unwrap_or(default);
    check_raft_timing(millis("heartbeat-interval", 100), millis("election-timeout", 1000))
}

/// Checks that a change of the auto-compaction settings does not disable compaction by accident. `default_mode` is the
/// mode that etcd uses if none is set, and `sets_retention` is whether the change sets the retention.
pub fn check_auto_compaction_change(
    before: &Settings,
    after: &Settings,
    default_mode: &str,
    sets_retention: bool,
) -> Result<(), String> {
    const MODE: &str = "auto-compaction-mode";
    const RETENTION: &str = "auto-compaction-retention";
    let [old_mode, mode] = [before, after].map(|settings| settings.get(MODE).map_or(default_mode, String::as_str));
    let Some(retention) = after.get(RETENTION).filter(|retention| !matches!(retention.as_str(), "" | "0")) else {
        return Ok(());
    };
    if mode == old_mode && !sets_retention {
        return Ok(());
    }
    let is_number = retention.parse::<u64>().is_ok();
    match mode {
        "" => Err(format!("without {MODE} in the YAML file, this etcd version does not compact. Set {MODE} too")),
        "revision" if !is_number => Err(format!(
            "in revision mode, etcd keeps one revision for each nanosecond of {RETENTION} {retention}, which can \
             switch compaction off. Set {RETENTION} to the number of revisions to keep"
        )),
        _ if is_number && !sets_retention && !old_mode.is_empty() => Err(format!(
            "{RETENTION} {retention} means hours in periodic mode and revisions in revision mode. Set {RETENTION} too"
        )),
        _ => Ok(()),
    }
}

/// The setting that `version` has in place of `name`.
pub fn predecessor(name: &str, version: Version) -> Option<&'static Setting> {
    SETTINGS.iter().find(|old| {
        old.exists_in(version) && matches!(old.successor, Successor::Renamed(new) | Successor::Gate(new) if new == name)
    })
}

/// A member's effective settings, by etcd's flag names.
pub type Settings = BTreeMap<String, String>;

/// Checks the ratio of election timeout to heartbeat interval. etcd enforces it at every start (`Validate` in its embed
/// package).
pub(crate) fn check_raft_timing(heartbeat_millis: u32, election_millis: u32) -> Result<(), String> {
    if election_millis < heartbeat_millis.saturating_mul(5) {
        return Err(
            "etcd requires an election timeout of at least 5 times the heartbeat interval; 10 times is recommended"
                .into(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_for_a_rejected_setting_suggests_its_replacement() {
        for (name, value, minor, expected) in [
            ("max-request-bytes", "10485760", 5, ""),
            ("enable-v2", "", 6, ""),
            ("feature-gates", "PriorityRequest=true", 7, ""),
            ("feature-gates", "PriorityRequest=true", 6, "InitialCorruptCheck"),
            ("max-request-bytes", "10MB", 5, "whole number"),
            ("--max-wals", "3", 5, "Unknown etcd setting"),
            ("discovery-password", "x", 6, "Cannot change"),
            ("cert-file", "", 5, "Cannot change"),
            ("corrupt-check-time", "1h", 5, "Use experimental-corrupt-check-time"),
            ("experimental-initial-corrupt-check", "true", 7, "removed in etcd 3.7. Use feature-gates"),
        ] {
            let error = check(name, value, Version::new(3, minor, 16)).err().unwrap_or_default();
            assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{name}: {error}");
        }
    }

    #[test]
    fn experimental_setting_and_its_replacement_cannot_both_be_set() {
        let check_pair =
            |pairs: [(&str, &str); 2]| check_setting_conflicts(&pairs.map(|(k, v)| (k.into(), v.into())).into());
        assert!(check_pair([("experimental-memory-mlock", "true"), ("memory-mlock", "true")]).is_err());
        let old = ("experimental-initial-corrupt-check", "true");
        assert!(check_pair([old, (FEATURE_GATES, "InitialCorruptCheck=true")]).is_err());
        assert_eq!(check_pair([old, (FEATURE_GATES, "CompactHashCheck=true")]), Ok(()));
        assert!(check_pair([old, ("heartbeat-interval", "500")]).is_err());
    }

    #[test]
    fn compaction_retention_must_be_valid_for_the_compaction_mode() {
        let parse = |text: &str| -> Settings {
            let names = ["auto-compaction-mode", "auto-compaction-retention"];
            let pairs = names.into_iter().zip(text.split(' ')).filter(|(_, value)| *value != "-");
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        };
        for (before, after, default_mode, sets_retention, valid) in [
            ("- -", "- 1", "", true, false),
            ("- -", "- 1h", "", true, false),
            ("- -", "- 1", "periodic", true, true),
            ("periodic 1h", "- 1h", "", false, false),
            ("periodic 1h", "revision 1h", "periodic", false, false),
            ("periodic 1h", "revision 1000", "periodic", true, true),
            ("periodic 1h", "revision 0", "periodic", true, true),
            ("revision 1000", "periodic 1000", "periodic", false, false),
            ("revision 1h", "periodic 1h", "periodic", false, true),
            ("- 1", "periodic 1", "", false, true),
            // An existing mistake does not block other changes.
            ("revision 1h", "revision 1h", "periodic", false, true),
        ] {
            let result = check_auto_compaction_change(&parse(before), &parse(after), default_mode, sets_retention);
            assert_eq!(result.is_ok(), valid, "{before} to {after}: {result:?}");
        }
    }

    #[test]
    fn replacement_of_a_removed_setting_exists_in_the_etcd_version_that_removes_it() {
        for old in SETTINGS {
            let next = Version::new(3, old.last_minor.saturating_add(1), 0);
            match old.successor {
                Successor::Renamed(new) => assert!(find(new).is_some_and(|new| new.exists_in(next)), "{new}"),
                Successor::Gate(gate) => assert!(feature_gates(next).any(|known| known == gate), "{gate}"),
                Successor::None | Successor::Obsolete => {}
            }
        }
    }
}
