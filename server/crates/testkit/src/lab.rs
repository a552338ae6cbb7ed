//! Lab hosts for tests, each with real systemd, real sshd and its own IP address.
//!
//! A test reserves hosts exclusively, even across processes, and gets them freshly wiped. Tests do not start the lab
//! (`make test` and `make lab-up` do); without it, [`Lab::reserve`] panics. `end2end/lab/lab.sh` creates the hosts,
//! injects faults and defines the addresses.

use crate::until::{until, until_some};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// How long a test waits for other tests to release hosts.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(900);
/// How long to wait for hosts that another test is recreating.
const RECREATE_TIMEOUT: Duration = Duration::from_secs(20);
/// The possible host numbers.
const HOST_NUMBERS: std::ops::RangeInclusive<u8> = 1..=9;

/// The users that every host has.
pub mod logins {
    /// The root user, who logs in only with a key.
    pub const ROOT: &str = "root";
    /// The user who may use sudo without a password.
    pub const SUDO: &str = "ops";
    /// The user who may use sudo with the password [`SUDO_PASSWORD`].
    pub const SUDO_WITH_PASSWORD: &str = "opspw";
    /// The sudo password of [`SUDO_WITH_PASSWORD`].
    pub const SUDO_PASSWORD: &str = "lab-opspw";
    /// The user who may not use sudo.
    pub const NO_SUDO: &str = "guest";
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabHost {
    /// The host number, from 1 to 9.
    pub number: u8,
    /// The hostname, from `lab1` to `lab9`.
    pub name: String,
    pub address: String,
}

impl LabHost {
    fn new(number: u8) -> Self {
        Self { number, name: format!("lab{number}"), address: format!("10.77.0.1{number}") }
    }

    /// The SSH target `user@address:22`, as used to register a host.
    pub fn target(&self, user: &str) -> String {
        format!("{user}@{}:22", self.address)
    }
}

/// A reservation of lab hosts. Dropping it releases them and, unless the test failed, powers them off.
pub struct Lab {
    hosts: Vec<LabHost>,
    dir: PathBuf,
    // Kept open to hold the file locks.
    _locks: Vec<File>,
}

impl Lab {
    /// Waits up to 15 minutes for `n` free hosts, then reserves and wipes them.
    pub async fn reserve(n: usize) -> Self {
        let dir = lab_dir();
        let description = format!("{n} lab hosts are up (`make lab-up HOSTS={}`)", n.max(3));
        // A host is briefly missing while another test recreates it.
        let available = until_some(RECREATE_TIMEOUT, &description, async || {
            let available: Vec<u8> = HOST_NUMBERS.filter(|i| dir.join(format!("hosts/{i}/created")).exists()).collect();
            (available.len() >= n).then_some(available)
        })
        .await;
        let (numbers, locks) = lock_hosts(n, &available).await;
        let lab = Self { hosts: numbers.into_iter().map(LabHost::new).collect(), dir, _locks: locks };
        lab.wipe_used_hosts().await;
        lab
    }

    /// The lab's directory, which contains its SSH key, `ssh_config` and `known_hosts`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn hosts(&self) -> &[LabHost] {
        &self.hosts
    }

    /// The base URL of the lab's mirror of etcd releases, which has the upstream layout.
    pub fn mirror(&self) -> String {
        "http://10.77.0.1:8000".to_owned()
    }

    /// This machine's address as seen from the hosts.
    pub fn console_address(&self) -> &'static str {
        "10.77.0.1"
    }

    /// The host's public keys (`ssh-ed25519 AAAA…`), to compare with the keys that the console fetches.
    pub fn host_keys(&self, host: &LabHost) -> Vec<String> {
        let text = fs::read_to_string(self.dir.join("known_hosts")).expect("the lab's known_hosts");
        let prefix = format!("{} ", host.address);
        text.lines().filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned).collect()
    }

    /// Authorizes a public key for all users on all reserved hosts.
    pub async fn authorize(&self, public_key: &str) {
        for host in &self.hosts {
            self.authorize_on(host, public_key).await;
        }
    }

    /// Authorizes a public key for all users on one host. A wipe removes it.
    pub async fn authorize_on(&self, host: &LabHost, public_key: &str) {
        let script = "key=$(cat); for home in /root /home/ops /home/opspw /home/guest; do
            printf '%s\\n' \"$key\" >>$home/.ssh/authorized_keys; done";
        let output = self.exec_with_input(host, script, public_key.trim().as_bytes()).await;
        assert!(output.status.success(), "authorizing a key on {}: {output:?}", host.name);
    }

    /// Runs a shell script as root on the host and asserts success. It does not use SSH, so it works while the network
    /// is down.
    pub async fn exec(&self, host: &LabHost, script: &str) -> String {
        let output = self.try_exec(host, script).await;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "`{script}` on {}: {}\n{text}{}", host.name, output.status, stderr(&output));
        text
    }

    /// Like [`Lab::exec`], for scripts that may fail.
    pub async fn try_exec(&self, host: &LabHost, script: &str) -> Output {
        self.exec_with_input(host, script, b"").await
    }

    /// Runs a shell script on the host with bytes on its standard input.
    pub async fn exec_with_input(&self, host: &LabHost, script: &str, input: &[u8]) -> Output {
        let number = host.number.to_string();
        let mut command = lab_sh(&["exec", &number, "sh", "-c", script]);
        let mut child = command.stdin(Stdio::piped()).spawn().expect("lab.sh starts");
        let mut stdin = child.stdin.take().expect("a piped stdin");
        // A script that does not read its input may close the pipe early.
        let _ = stdin.write_all(input).await;
        drop(stdin);
        child.wait_with_output().await.expect("lab.sh ends")
    }

    /// Allows SSH forwarding, as a jump host needs.
    pub async fn allow_forwarding(&self, host: &LabHost) {
        self.run_lab_sh_on("forwarding", host, &[]).await;
    }

    /// Replaces the host with a new one that runs Debian 13.
    pub async fn use_debian_13(&self, host: &LabHost) {
        self.run_lab_sh_on("debian13", host, &[]).await;
        self.mark_used(host);
    }

    /// Replaces the host with a VM that enforces SELinux.
    pub async fn use_vm(&self, host: &LabHost) {
        self.run_lab_sh_on("vm", host, &[]).await;
        self.mark_used(host);
    }

    /// Replaces a program such as `uname`, `getenforce` or `date` with a shell script, to simulate facts that lab hosts
    /// cannot have.
    pub async fn fake_program(&self, host: &LabHost, name: &str, script: &str) {
        let install = format!("cat >/usr/local/bin/{name} && chmod 0755 /usr/local/bin/{name}");
        let output = self.exec_with_input(host, &install, format!("#!/bin/sh\n{script}\n").as_bytes()).await;
        assert!(output.status.success(), "replacing {name} on {}: {output:?}", host.name);
    }

    /// Builds a cluster on the first `members` hosts with `layouts.sh`, which lists the layouts.
    pub async fn build_layout(&self, layout: &str, members: usize) {
        self.build_cluster("layouts.sh", layout, members).await;
    }

    /// Builds a cluster on the first `members` hosts with `layouts.sh`, `kubeadm.sh` or `containers.sh`.
    pub async fn build_cluster(&self, script_name: &str, layout: &str, members: usize) {
        let numbers = self.hosts[..members].iter().map(|host| host.number.to_string());
        let output = script(script_name, &[layout]).args(numbers).output().await.expect("the script starts");
        assert!(output.status.success(), "{script_name} {layout}: {}\n{}", output.status, stderr(&output));
    }

    /// Installs Debian packages that the base image lacks. The first use downloads them.
    pub async fn install(&self, host: &LabHost, packages: &[&str]) {
        self.run_lab_sh_on("install", host, &packages.iter().map(|package| (*package).to_owned()).collect::<Vec<_>>())
            .await;
    }

    /// Powers the host off abruptly. Its disk is kept.
    pub async fn kill(&self, host: &LabHost) {
        self.run_lab_sh_on("kill", host, &[]).await;
    }

    /// Boots the host and waits until it accepts logins.
    pub async fn start(&self, host: &LabHost) {
        self.run_lab_sh_on("start", host, &[]).await;
    }

    /// Freezes the host. Its connections stay open, but it does not respond.
    pub async fn pause(&self, host: &LabHost) {
        self.run_lab_sh_on("pause", host, &[]).await;
    }

    /// Runs another command of `lab.sh` for the host, such as `slow` or `slowdisk`.
    pub async fn inject(&self, host: &LabHost, command: &str, arguments: &[&str]) {
        self.run_lab_sh_on(command, host, &arguments.iter().map(ToString::to_string).collect::<Vec<_>>()).await;
    }

    /// Puts one slow link between this machine and all reserved hosts. Open connections do not use it.
    pub async fn move_away(&self, round_trip_millis: u32, kbit_per_second: u32) {
        let numbers =
            [round_trip_millis, kbit_per_second].into_iter().chain(self.hosts.iter().map(|host| host.number.into()));
        let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
        run_lab_sh(&["distant"].into_iter().chain(numbers.iter().map(String::as_str)).collect::<Vec<_>>()).await;
    }

    /// Resumes a frozen host.
    pub async fn resume(&self, host: &LabHost) {
        self.run_lab_sh_on("resume", host, &[]).await;
    }

    /// Drops all packets between `host` and `others`. This machine can still reach them all.
    pub async fn partition(&self, host: &LabHost, others: &[&LabHost]) {
        let others: Vec<String> = others.iter().map(|other| other.number.to_string()).collect();
        self.run_lab_sh_on("partition", host, &others).await;
    }

    /// Disconnects the host from the network.
    pub async fn unplug(&self, host: &LabHost) {
        self.run_lab_sh_on("unplug", host, &[]).await;
    }

    /// Also accepts SSH logins on `ports` ports starting at 3001, so that one host can simulate many.
    pub async fn open_extra_ssh_ports(&self, host: &LabHost, ports: u16) {
        self.run_lab_sh_on("ports", host, &[ports.to_string()]).await;
    }

    /// Gives the host a disk that can be filled, and that loses unsynced data in [`Lab::kill`]. Reboots the host.
    pub async fn use_volatile_disk(&self, host: &LabHost) {
        self.run_lab_sh_on("volatile", host, &[]).await;
    }

    /// Leaves no free space on the host. Needs [`Lab::use_volatile_disk`].
    pub async fn fill_disk(&self, host: &LabHost) {
        self.run_lab_sh_on("filldisk", host, &[]).await;
    }

    /// Removes all injected faults: partition, unplug, slow network and full disk.
    pub async fn heal(&self, host: &LabHost) {
        self.run_lab_sh_on("heal", host, &[]).await;
    }

    /// Reinstalls the host with a new disk and new host keys. Authorized keys are lost.
    pub async fn wipe(&self, host: &LabHost) {
        self.run_lab_sh_on("wipe", host, &[]).await;
        self.mark_used(host);
    }

    async fn run_lab_sh_on(&self, verb: &str, host: &LabHost, extra_args: &[String]) {
        assert!(self.hosts.contains(host), "{} is not leased by this test", host.name);
        let number = host.number.to_string();
        let args: Vec<&str> = [verb, &number].into_iter().chain(extra_args.iter().map(String::as_str)).collect();
        run_lab_sh(&args).await;
    }

    /// Wipes the hosts that an earlier reservation used, and marks all hosts as used.
    async fn wipe_used_hosts(&self) {
        let used: Vec<String> =
            self.hosts.iter().filter(|host| self.was_used(host)).map(|host| host.number.to_string()).collect();
        if !used.is_empty() {
            run_lab_sh(&["wipe"].into_iter().chain(used.iter().map(String::as_str)).collect::<Vec<_>>()).await;
        }
        for host in &self.hosts {
            self.mark_used(host);
        }
    }

    /// Makes the next reservation wipe the host's current disk.
    fn mark_used(&self, host: &LabHost) {
        fs::write(used_marker_path(host.number), self.host_keys(host).join("\n"))
            .expect("the lease folder is writable");
    }

    /// Whether an earlier test used the host's current disk. Each disk has new host keys, so the keys in the marker
    /// file identify the disk.
    fn was_used(&self, host: &LabHost) -> bool {
        fs::read_to_string(used_marker_path(host.number)).is_ok_and(|keys| keys == self.host_keys(host).join("\n"))
    }
}

impl Drop for Lab {
    /// Powers the hosts off. A member left running would keep calling its former peers and flood a later test's
    /// journals with "cluster ID mismatch".
    fn drop(&mut self) {
        // The hosts of a failed test stay up for inspection.
        if std::thread::panicking() {
            return;
        }
        let numbers: Vec<String> = self.hosts.iter().map(|host| host.number.to_string()).collect();
        // The next reservation wipes these hosts even if this fails.
        let _ = lab_sh(&["kill"]).args(numbers).as_std_mut().output();
    }
}

/// Locks `n` of the `available` hosts. The waiting test holds the queue lock, so that a test that needs many hosts is
/// not starved.
async fn lock_hosts(n: usize, available: &[u8]) -> (Vec<u8>, Vec<File>) {
    let queue = open_lock_file("queue");
    until(RESERVATION_TIMEOUT, "the queue for lab hosts", async || try_lock(&queue)).await;
    until_some(RESERVATION_TIMEOUT, "other tests release enough lab hosts", async || {
        let free = available
            .iter()
            .map(|&number| (number, open_lock_file(&format!("host{number}"))))
            .filter(|(_, file)| try_lock(file));
        let locked: (Vec<u8>, Vec<File>) = free.take(n).unzip();
        (locked.0.len() == n).then_some(locked)
    })
    .await
}

fn try_lock(file: &File) -> bool {
    match file.try_lock() {
        Ok(()) => true,
        Err(TryLockError::WouldBlock) => false,
        Err(TryLockError::Error(error)) => panic!("locking a lab host: {error}"),
    }
}

fn reservation_dir() -> PathBuf {
    let dir = std::env::temp_dir().join("quorate-lab-leases");
    fs::create_dir_all(&dir).expect("a temporary folder for leases");
    dir
}

fn open_lock_file(name: &str) -> File {
    let path = reservation_dir().join(format!("{name}.lock"));
    File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn used_marker_path(number: u8) -> PathBuf {
    reservation_dir().join(format!("host{number}.used"))
}

fn lab_dir() -> PathBuf {
    std::env::var_os("QUORATE_LAB_DIR").map_or_else(|| PathBuf::from("/var/lib/quorate-lab"), PathBuf::from)
}

/// `lab.sh` with arguments, as root.
fn lab_sh(args: &[&str]) -> Command {
    script("lab.sh", args)
}

/// One of the lab's scripts with arguments, as root.
pub(crate) fn script(name: &str, args: &[&str]) -> Command {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../end2end/lab").join(name);
    // The owner of /proc/self is this process's user.
    let is_root = fs::metadata("/proc/self").is_ok_and(|meta| std::os::unix::fs::MetadataExt::uid(&meta) == 0);
    let mut command = Command::new(if is_root { "env" } else { "sudo" });
    if !is_root {
        command.args(["-n", "env"]);
    }
    command.arg(format!("LAB_DIR={}", lab_dir().display())).arg(script).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

async fn run_lab_sh(args: &[&str]) {
    let output = lab_sh(args).output().await.expect("lab.sh starts");
    let status: ExitStatus = output.status;
    assert!(status.success(), "lab.sh {}: {status}\n{}", args.join(" "), stderr(&output));
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
