//! Parses the `log` setting. `tracing` reads any unknown word as a module name, which would turn all logging off.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Parses a `tracing` filter, and also accepts the level names of syslog and etcd. Fails if the filter consists only of
/// words that look like misspelled levels.
pub(super) fn parse(setting: &str) -> Result<EnvFilter, String> {
    let directives = setting.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let directives: Vec<String> = directives
        .map(|directive| match directive.rsplit_once('=') {
            Some((target, name)) => format!("{target}={}", normalize_level(name)),
            None => normalize_level(directive).to_owned(),
        })
        .collect();
    let is_unknown = |word: &String| {
        word.chars().all(|c| c.is_ascii_alphabetic()) && word != "quorate" && word.parse::<LevelFilter>().is_err()
    };
    if directives.iter().all(is_unknown) {
        return Err("expected error, warn, info, debug, trace or MODULE=LEVEL".into());
    }
    EnvFilter::try_new(directives.join(",")).map_err(|error| error.to_string())
}

fn normalize_level(name: &str) -> &str {
    match name.to_ascii_lowercase().as_str() {
        "warning" => "warn",
        "err" | "crit" | "critical" | "fatal" | "panic" => "error",
        "notice" => "info",
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Overrides, Settings};
    use std::path::Path;

    #[test]
    fn accepts_level_aliases_and_rejects_misspelled_levels() {
        let parsed = |setting: &str| parse(setting).map(|filter| filter.to_string()).ok();
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases/log-warning.toml");
        let settings = Settings::load(Some(&file), &Overrides::default()).expect("settings");
        assert_eq!(parsed(&settings.log).as_deref(), Some("warn"));
        assert_eq!(parsed("FATAL, hyper=Warning").as_deref(), Some("hyper=warn,error"));
        assert_eq!(parsed("quorate_core").as_deref(), Some("quorate_core=trace"));
        assert_eq!((parsed("inof"), parsed("")), (None, None));
    }
}
