//! The settings that a trial start replaces, and the input of `trial.sh`.
//!
//! etcd runs twice. The first run only validates, so it keeps every setting that writes nothing. The second run serves
//! as a new single-member cluster.

use crate::plan::config::settings::{STANDARD_OUTPUTS, files_in, is_log_file, log_files};
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::shell::quote;
use quorate_domain::etcd::settings::Settings;
use quorate_domain::names::split_url;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The scratch directory, which `trial.sh` keeps open.
const SCRATCH: &str = "/proc/self/fd/9";
const PEER_URL: &str = "http://127.0.0.1:2380";

type Overrides<'a> = BTreeMap<&'a str, Option<String>>;

/// The input of `trial.sh`, and the addresses that etcd listens on. `running` has the settings of the process `pid`.
pub(super) fn input(
    config: &MemberConfig,
    running: &Settings,
    pid: u32,
    uses_capnslog: bool,
) -> Result<(String, BTreeSet<IpAddr>), String> {
    let mut validate = validation_overrides(config, running, pid)?;
    // The default logger of etcd 3.4 rejects every output that would need a redirection.
    validate.retain(|name, _| !(uses_capnslog && name.starts_with("log-output")));
    let serve = serving_overrides(config, validate.clone());

    let listeners = serve.iter().filter(|(name, _)| name.starts_with("listen-"));
    let urls = listeners.flat_map(|(_, urls)| urls.as_deref().unwrap_or_default().split(','));
    let addresses = urls.filter_map(|url| split_url(url.trim()).ok()?.0.parse::<IpAddr>().ok());
    let addresses = addresses.filter(|address| !address.is_loopback() && !address.is_unspecified()).collect();

    let mut input = String::new();
    for (run, overrides, tests) in
        [("validate", validate, log_file_tests(config, pid)), ("serve", serve, String::new())]
    {
        let overrides: Vec<SettingChange> = overrides.into_iter().collect();
        let program = format!("{SCRATCH}/quorate-trial");
        let (script, yaml) = config.launch(&program, &format!("{SCRATCH}/{run}.yaml"), &overrides)?;
        input += &format!("{run}={}\n{run}_yaml={}\n", quote(&(tests + &script)), quote(&yaml));
    }
    Ok((input, addresses))
}

fn validation_overrides<'a>(config: &'a MemberConfig, running: &Settings, pid: u32) -> Result<Overrides<'a>, String> {
    let mut overrides = Overrides::new();
    for (name, written) in config.settings() {
        let mut value = match config.is_calculated(written) {
            true => running.get(name).ok_or_else(|| format!("a shell calculates {name}"))?.clone(),
            false => written.clone(),
        };

        if name.starts_with("log-output") {
            value = redirect_log(&value);
        } else if name == "log-level" && ["error", "dpanic", "panic", "fatal"].contains(&value.to_lowercase().as_str())
        {
            // etcd logs an invalid setting as a warning.
            value = "warn".into();
        } else if config.is_containerized() {
            let locate = |item: &str| match files_in(name, item).pop() {
                Some(path) => item.replace(path, &trial_path(config, pid, path)),
                None => item.to_owned(),
            };
            value = value.split(',').map(locate).collect::<Vec<_>>().join(",");
        }

        if value != *written {
            overrides.insert(name, Some(value));
        }
    }
    overrides.extend([("data-dir", Some(format!("{SCRATCH}/validate"))), ("wal-dir", None)]);
    Ok(overrides)
}

fn serving_overrides<'a>(config: &'a MemberConfig, mut overrides: Overrides<'a>) -> Overrides<'a> {
    // Unix sockets are files, which a network namespace does not isolate.
    let mut ports = 20000..;
    let mut without_socket = |url: &str| match url.trim().to_lowercase().strip_prefix("unix") {
        Some(rest) => {
            let scheme = if rest.starts_with('s') { "https" } else { "http" };
            format!("{scheme}://127.0.0.1:{}", ports.next().unwrap_or_default())
        }
        None => url.to_owned(),
    };

    for (name, value) in config.settings() {
        let lowercase = name.to_lowercase();
        if lowercase.starts_with("listen-") && lowercase.ends_with("-urls") {
            let urls = overrides.get(name.as_str()).and_then(Option::as_ref).unwrap_or(value);
            let urls = urls.split(',').map(&mut without_socket).collect::<Vec<_>>().join(",");
            overrides.insert(name, Some(urls));
        } else if name.starts_with("discovery") || name.contains("distributed-tracing") {
            overrides.insert(name, None);
        }
    }

    overrides.extend(["discovery-token", "discovery-user", "discovery-password"].map(|name| (name, None)));

    // `trial.sh` waits for a message of the default log level.
    overrides.extend(["log-level", "log-package-levels", "proxy", "force-new-cluster"].map(|name| (name, None)));
    let bootstrap = [
        ("name", "trial"),
        ("data-dir", &format!("{SCRATCH}/data")),
        ("initial-advertise-peer-urls", PEER_URL),
        ("initial-cluster", &format!("trial={PEER_URL}")),
        ("initial-cluster-state", "new"),
        ("heartbeat-interval", "10"),
        ("election-timeout", "50"),
    ];
    overrides.extend(bootstrap.map(|(name, value)| (name, Some(value.to_owned()))));
    overrides
}

/// Where the trial finds a file of the member. It runs inside a unit's sandbox, but outside a container.
fn trial_path(config: &MemberConfig, pid: u32, path: &str) -> String {
    if !config.is_containerized() {
        return config.unit_path(path);
    }
    let mounted = config.container().and_then(|_| config.host_path(path));
    mounted.unwrap_or_else(|| format!("/proc/{pid}/root{}", config.unit_path(path)))
}

/// Shell code that fails if etcd could not open the real log files, which the trial must not write to.
fn log_file_tests(config: &MemberConfig, pid: u32) -> String {
    // With rotation, etcd ignores that error. A unit can also create the directory at its start.
    if config.get("enable-log-rotation").is_some_and(|value| value != "false")
        || config.files().iter().any(|file| file.text.contains("LogsDirectory=") || file.text.contains("mkdir"))
    {
        return String::new();
    }

    let test = r#"if [ -e "$log" ]; then [ -w "$log" ]; else [ -w "${log%/*}/" ]; fi"#;
    let line = |path: &str| {
        let error = quote(&format!("log-outputs: cannot write to {path}"));
        format!("log={}; {test} || {{ echo {error}; exit 1; }}\n", quote(&trial_path(config, pid, path)))
    };
    log_files(config).map(line).collect()
}

/// Keeps the number of log files, which etcd validates for log rotation, and adds standard error.
fn redirect_log(outputs: &str) -> String {
    let outputs: Vec<&str> = outputs.split(',').collect();
    // etcd rejects the journal together with another output.
    let is_rejected = outputs.len() > 1 && outputs.contains(&"systemd/journal");
    if is_rejected || outputs.iter().all(|output| STANDARD_OUTPUTS.contains(output)) {
        return outputs.join(",");
    }

    let redirect = |(index, output): (usize, &&str)| match *output {
        "default" => "default".to_owned(),
        file if is_log_file(file) => format!("{SCRATCH}/log{index}"),
        _ => "stderr".to_owned(),
    };
    let outputs: BTreeSet<String> = outputs.iter().enumerate().map(redirect).chain(["stderr".to_owned()]).collect();
    Vec::from_iter(outputs).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serving_run_names_no_file_socket_or_peer_of_the_member() {
        for config in [
            MemberConfig::from_yaml(
                "data-dir: /real\ndata-dir: /real2\nwal-dir: /real\nlog-outputs:\n- /real.log\ndiscovery-srv: real\n\
                 listen-client-urls: unix:///real.sock\nsnapshot-count: many\n",
            ),
            MemberConfig::from_yaml(r#"{"data-dir": "/real", "wal-dir": "/real", "snapshot-count": "many"}"#),
            MemberConfig::from_environment(
                "ETCD_WAL_DIR=/real\nETCD_ROOT_PASSWORD=real\nETCD_INITIAL_CLUSTER=a=http://real:2380\n\
                 DAEMON_ARGS=-data-dir /real --log-outputs=/real.log --snapshot-count many --data-dir=/real\n",
            ),
        ] {
            let (input, _) = input(&config, &Settings::new(), 1, false).unwrap();
            let (_, serve) = input.split_once("\nserve=").unwrap();
            assert!(!serve.contains("real") && serve.contains("many"), "{serve}");
        }
        assert!(input(&MemberConfig::from_yaml("WAL-dir: /real\n"), &Settings::new(), 1, false).is_err());
    }
}
