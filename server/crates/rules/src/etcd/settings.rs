//! Translates a member's settings to another etcd release. etcd ignores a removed setting in YAML and in the
//! environment, so nothing else would report its loss.

use quorate_domain::etcd::settings::{
    FEATURE_GATES, Settings, Successor, feature_gates, find, is_true, parse_gates, predecessor,
};
use quorate_domain::etcd::version::Version;
use std::collections::BTreeMap;

/// The changes that keep a member's behavior on another release.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Translation {
    /// The settings to remove (`None`), followed by those to set.
    pub changes: Vec<(String, Option<String>)>,
    /// The state that `etcd_server_feature_enabled` must report afterwards.
    pub gates: Vec<(String, bool)>,
    /// The settings and feature gates that were in use and have no equivalent.
    pub dropped: Vec<String>,
}

/// Translates `settings` to a release with the same or an adjacent minor version. Unknown settings are unchanged.
pub fn translate(settings: &Settings, from: Version, to: Version) -> Translation {
    let (mut after, mut dropped) = (settings.clone(), Vec::new());
    let configured_gates = settings.get(FEATURE_GATES).map(|gates| parse_gates(gates)).unwrap_or_default();
    let mut gates = configured_gates.clone();
    let is_upgrade = to.minor > from.minor;
    for (name, value) in settings.iter().filter(|(name, _)| *name != FEATURE_GATES) {
        let Some(setting) = find(name) else { continue };
        let new_name = match setting.successor {
            Successor::Gate(gate) if is_upgrade && feature_gates(to).any(|known| known == gate) => {
                gates.entry(gate.to_owned()).or_insert(is_true(value));
                None
            }
            Successor::Renamed(new) if is_upgrade && find(new).is_some_and(|new| new.exists_in(to)) => Some(new),
            _ if setting.exists_in(to) || !(setting.exists_in(from) || is_upgrade) => continue,
            successor => {
                let old = predecessor(name, to).map(|old| old.name);
                let is_off = matches!(value.as_str(), "false" | "False" | "0");
                dropped.extend((old.is_none() && successor != Successor::Obsolete && !is_off).then(|| name.clone()));
                old
            }
        };
        after.remove(name);
        if let Some(new_name) = new_name {
            after.entry(new_name.to_owned()).or_insert_with(|| value.clone());
        }
    }
    if to.minor < from.minor {
        for (gate, on) in configured_gates.iter().filter(|(gate, _)| !feature_gates(to).any(|known| known == *gate)) {
            gates.remove(gate);
            match predecessor(gate, to) {
                Some(old) => drop(after.insert(old.name.into(), on.to_string())),
                None => dropped.push(format!("feature gate {gate}")),
            }
        }
    }
    if gates != configured_gates {
        after.remove(FEATURE_GATES);
        after.extend((!gates.is_empty()).then(|| (FEATURE_GATES.to_owned(), format_gates(&gates))));
    }
    if to.minor != from.minor {
        replace_retired_values(settings, &mut after);
    }
    let removed = settings.keys().filter(|name| !after.contains_key(*name)).map(|name| (name.clone(), None));
    let set = after.iter().filter(|(name, value)| settings.get(*name) != Some(value));
    let changes = removed.chain(set.map(|(name, value)| (name.clone(), Some(value.clone())))).collect();
    gates.retain(|gate, _| !gate.starts_with("All") && feature_gates(to).any(|known| known == gate));
    Translation { changes, gates: gates.into_iter().collect(), dropped }
}

/// Translates the settings whose validity depends on their value.
fn replace_retired_values(before: &Settings, after: &mut Settings) {
    if before.get("debug").is_some_and(|debug| is_true(debug)) {
        after.entry("log-level".into()).or_insert_with(|| "debug".into());
    }
    // Each minor version accepts different `v2-deprecation` stages, and 3.5 does not start with the logger of 3.4.
    after.retain(|name, value| name != "v2-deprecation" && (name != "logger" || value == "zap"));
}

fn format_gates(gates: &BTreeMap<String, bool>) -> String {
    gates.iter().map(|(gate, on)| format!("{gate}={on}")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Translates `settings`, given as space-separated `name:value` pairs. Returns the resulting settings in the same
    /// format, and the translation.
    fn apply_translation(settings: &str, from: &str, to: &str) -> (String, Translation) {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once(':'));
        let mut settings: Settings = pairs.map(|(name, value)| (name.into(), value.into())).collect();
        let translation = translate(&settings, from.parse().expect("a version"), to.parse().expect("a version"));
        for (name, value) in translation.changes.clone() {
            settings.remove(&name);
            settings.extend(value.map(|value| (name, value)));
        }
        (settings.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(" "), translation)
    }

    #[test]
    fn experimental_settings_survive_an_upgrade_and_a_downgrade() {
        let old = "experimental-corrupt-check-time:1h experimental-initial-corrupt-check:true mine:1 name:a";
        let (new, translation) = apply_translation(old, "3.5.36", "3.6.17");
        assert_eq!(new, "corrupt-check-time:1h feature-gates:InitialCorruptCheck=true mine:1 name:a");
        assert_eq!((translation.gates, translation.dropped), (vec![("InitialCorruptCheck".into(), true)], vec![]));
        assert_eq!(apply_translation(old, "3.6.17", "3.7.4").0, new);
        assert_eq!(apply_translation(&new, "3.6.17", "3.7.4").1.changes, []);
        let (back, translation) = apply_translation(&new, "3.6.17", "3.5.36");
        assert_eq!((back.as_str(), translation.gates), (old, vec![]));
    }

    #[test]
    fn patch_upgrade_leaves_etcd_settings_unchanged() {
        let settings = "enable-v2:true experimental-memory-mlock:true log-format:json v2-deprecation:not-yet";
        assert_eq!(apply_translation(settings, "3.5.16", "3.5.36").1, Translation::default());
    }

    #[test]
    fn reports_only_dropped_settings_that_had_an_effect() {
        let sample =
            "discovery-fallback:proxy enable-v2:false proxy:off proxy-dial-timeout:1000 v2-deprecation:not-yet";
        let (after, translation) = apply_translation(sample, "3.5.36", "3.6.17");
        assert_eq!((after.as_str(), translation.dropped), ("", vec![]));
        assert_eq!(apply_translation("enable-v2:true", "3.5.36", "3.6.17").1.dropped, ["enable-v2"]);
        assert_eq!(apply_translation("max-learners:2", "3.6.17", "3.5.36").1.dropped, ["max-learners"]);
        let (after, translation) =
            apply_translation("feature-gates:PriorityRequest=true,LeaseCheckpoint=true", "3.7.4", "3.6.17");
        assert_eq!(after, "feature-gates:LeaseCheckpoint=true");
        assert_eq!(translation.dropped, ["feature gate PriorityRequest"]);
    }

    #[test]
    fn the_log_settings_of_3_4_are_replaced() {
        let old = "debug:true experimental-initial-corrupt-check:true log-output:stderr logger:capnslog";
        let new = "experimental-initial-corrupt-check:true log-level:debug log-outputs:stderr";
        assert_eq!(apply_translation(old, "3.4.23", "3.5.36").0, new);
    }
}
