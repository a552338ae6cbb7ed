//! The files of the layout that the console installs: `/etc/etcd/etcd.conf`, the unit and its drop-in. Existing files
//! are read and edited by `operations::config`, whose YAML library stays out of WebAssembly.

pub const CONF_PATH: &str = "/etc/etcd/etcd.conf";
pub const UNIT_PATH: &str = "/usr/lib/systemd/system/etcd.service";
/// The unit's path if a package owns [`UNIT_PATH`]. systemd prefers this path, and package upgrades do not replace it.
pub const LOCAL_UNIT_PATH: &str = "/etc/systemd/system/etcd.service";
/// The console's drop-in, which leaves the unit itself unchanged.
pub const DROP_IN_PATH: &str = "/etc/systemd/system/etcd.service.d/quorate.conf";
/// The name of the drop-in that keeps etcd from starting on a host that a quorum recovery excluded.
pub const FENCE_DROP_IN: &str = "quorate-fence.conf";
/// The name of the drop-in that overrides a member's settings. It sorts after other drop-ins, so that it overrides them.
pub const OVERRIDE_DROP_IN: &str = "zz-quorate.conf";
/// The name of the drop-in that keeps a member from starting without the disks of its data.
pub const MOUNTS_DROP_IN: &str = "quorate-mounts.conf";
/// The name of the drop-in that lets a member start without the disk that its data has left.
pub const OLD_DISK_DROP_IN: &str = "quorate-former-disk.conf";
/// The drop-in that removes an adopted unit's start timeout. The last name in alphabetical order takes precedence.
pub const START_TIMEOUT_DROP_IN: &str = "zz-quorate-start-timeout.conf";

/// The content of the standard unit file.
pub const UNIT: &str = "[Unit]
Description=\"etcd service\"
After=network.target
[Service]
LimitNOFILE=65536
Restart=always
Type=notify
ExecStart=/usr/bin/etcd --config-file /etc/etcd/etcd.conf
User=etcd
Group=etcd
[Install]
WantedBy=multi-user.target
";

/// The drop-in for the standard unit. It starts etcd after the network is online, restarts it indefinitely with a
/// delay, and disables the start timeout: etcd sends READY only when it has quorum, so a member of a new cluster must
/// wait for its peers.
pub const DROP_IN_CONTENT: &str = "# Written by Quorate; the unit itself is untouched.
[Unit]
Wants=network-online.target
After=network-online.target
StartLimitIntervalSec=0
[Service]
RestartSec=5
TimeoutStartSec=infinity
";

/// The value of etcd's `initial-cluster-state` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// Bootstraps a new cluster together with the other members.
    New,
    /// Joins an existing cluster. Also written after bootstrap, so that a wiped member cannot bootstrap alone.
    Existing,
}

/// One member's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdConf {
    pub name: String,
    pub data_dir: String,
    pub state: InitialState,
    /// `initial-cluster-token`.
    pub token: String,
    /// The name and peer URL of every member.
    pub initial_cluster: Vec<(String, String)>,
    pub peer_url: String,
    pub client_url: String,
    /// The client URL on loopback (`http://localhost:2379`).
    pub local_client_url: String,
    /// Additional settings, by etcd's flag names.
    pub settings: Vec<(String, Setting)>,
}

/// A setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    Number(u64),
    Text(String),
}

impl EtcdConf {
    /// Renders the YAML file: the nine standard keys in a fixed order, then the additional settings.
    pub fn render(&self) -> String {
        let state = match self.state {
            InitialState::New => "new",
            InitialState::Existing => "existing",
        };
        let cluster: Vec<String> = self.initial_cluster.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let listen_clients = format!("{},{}", self.client_url, self.local_client_url);
        let mut out = String::new();
        for (key, value) in [
            ("name", self.name.as_str()),
            ("data-dir", &self.data_dir),
            ("initial-cluster-state", state),
            ("initial-cluster-token", &self.token),
            ("initial-cluster", &cluster.join(",")),
            ("initial-advertise-peer-urls", &self.peer_url),
            ("advertise-client-urls", &self.client_url),
            ("listen-peer-urls", &self.peer_url),
            ("listen-client-urls", &listen_clients),
        ] {
            out.push_str(&format!("{key}: {}\n", single_quoted(value)));
        }
        for (key, value) in &self.settings {
            match value {
                Setting::Number(n) => out.push_str(&format!("{key}: {n}\n")),
                Setting::Text(text) => out.push_str(&format!("{key}: {}\n", single_quoted(text))),
            }
        }
        out
    }
}

/// A YAML single-quoted scalar: the only special character inside is the quote itself.
fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_the_standard_keys_in_order() {
        let conf = EtcdConf {
            name: "lab1".into(),
            data_dir: "/var/lib/etcd".into(),
            state: InitialState::New,
            token: "tok".into(),
            initial_cluster: vec![
                ("lab1".into(), "http://10.77.0.11:2380".into()),
                ("lab2".into(), "http://10.77.0.12:2380".into()),
            ],
            peer_url: "http://10.77.0.11:2380".into(),
            client_url: "http://10.77.0.11:2379".into(),
            local_client_url: "http://localhost:2379".into(),
            settings: vec![("quota-backend-bytes".into(), Setting::Number(2_147_483_648))],
        };
        assert_eq!(
            conf.render(),
            "name: 'lab1'\n\
             data-dir: '/var/lib/etcd'\n\
             initial-cluster-state: 'new'\n\
             initial-cluster-token: 'tok'\n\
             initial-cluster: 'lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2380'\n\
             initial-advertise-peer-urls: 'http://10.77.0.11:2380'\n\
             advertise-client-urls: 'http://10.77.0.11:2379'\n\
             listen-peer-urls: 'http://10.77.0.11:2380'\n\
             listen-client-urls: 'http://10.77.0.11:2379,http://localhost:2379'\n\
             quota-backend-bytes: 2147483648\n"
        );
    }

    #[test]
    fn single_quote_is_escaped_in_a_yaml_scalar() {
        assert_eq!(single_quoted("a'b"), "'a''b'");
    }
}
