//! Parses the output of the probe script. No input causes a panic, and unknown keys are ignored.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_domain::Timestamp;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::{EtcdFacts, HostFacts, PortInUse};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::diagnosis::Listener;
use quorate_domain::redaction::redact_file;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct ClockSample {
    pub started_at: Timestamp,
    /// The estimated time from the start until the host read its clock.
    pub elapsed: Duration,
    /// The maximum error of `elapsed`: half the round-trip time.
    pub uncertainty: Duration,
    /// The host's clock, nanoseconds since the epoch.
    pub host_nanos: Option<i128>,
}

impl ClockSample {
    /// Returns the minimum clock offset. A difference that latency can explain is not counted.
    fn offset_millis(&self) -> i64 {
        let Some(host) = self.host_nanos else { return 0 };
        let nanos = |d: Duration| i128::try_from(d.as_nanos()).unwrap_or(0);
        let offset = host - i128::from(self.started_at.0) * 1_000_000 - nanos(self.elapsed);
        let min_offset = offset.signum() * (offset.abs() - nanos(self.uncertainty)).max(0);
        i64::try_from(min_offset / 1_000_000).unwrap_or(i64::MAX)
    }
}

/// Parses the output of `probe.sh`. Fails if it is truncated or lacks a required value.
pub fn parse(text: &str, clock_sample: ClockSample) -> Result<HostFacts, String> {
    let lines: Vec<(&str, &str)> = text.lines().filter_map(|line| line.split_once('=')).collect();
    let values = |key: &'static str| lines.iter().filter(move |(k, _)| *k == key).map(|(_, value)| value.trim());
    let first = |key: &'static str| values(key).next().filter(|value| !value.is_empty());
    let has = |key: &'static str| first(key).is_some();
    if !has("end") {
        return Err("the output is truncated".into());
    }
    let machine = first("machine").ok_or("the machine type is missing")?.to_owned();
    let etcd_ports: Vec<u16> =
        first("ports").unwrap_or_default().split_whitespace().filter_map(|port| port.parse().ok()).collect();
    let mut ports_in_use: Vec<PortInUse> = values("listen")
        .filter_map(Listener::parse)
        .map(|Listener { port, process, pid, .. }| PortInUse { port, process: pid.is_some().then_some(process) })
        .chain(values("proc_tcp").filter_map(parse_proc_listener))
        .collect();
    ports_in_use.retain(|used| etcd_ports.contains(&used.port));
    ports_in_use.sort_by_key(|used| (used.port, used.process.is_none()));
    ports_in_use.dedup_by_key(|used| used.port);
    // A size line has the free space followed by the total size.
    let invalid_number_error = |key| format!("{key} is {:?}, which is not a number", first(key).unwrap_or_default());
    let parse_size = |key, part| {
        first(key)
            .and_then(|text| parse_blocks_times_size(text.split_whitespace().nth(part)?))
            .map(JsonU64)
            .ok_or_else(|| invalid_number_error(key))
    };
    let count = |key| first(key).and_then(|text| text.parse::<u64>().ok()).ok_or_else(|| invalid_number_error(key));
    let unit_load = first("unit_LoadState").filter(|state| *state != "not-found");
    Ok(HostFacts {
        taken_at: clock_sample.started_at,
        hostname: first("hostname").unwrap_or_default().to_owned(),
        os: first("os").unwrap_or_default().to_owned(),
        arch: Arch::from_uname(&machine),
        machine,
        kernel: first("kernel").unwrap_or_default().to_owned(),
        reboot_required: has("reboot_required"),
        systemd: first("systemd").and_then(|line| line.split_whitespace().nth(1)?.parse().ok()),
        cpus: count("cpus")?.try_into().map_err(|_| invalid_number_error("cpus"))?,
        memory: JsonU64(count("memory_kib")?.saturating_mul(1024)),
        selinux: first("selinux").unwrap_or("absent").to_owned(),
        selinux_config: first("selinux_config").unwrap_or_default().to_owned(),
        clock_offset_millis: clock_sample.offset_millis(),
        root: has("root"),
        data_free: parse_size("data_free", 0)?,
        data_size: parse_size("data_free", 1)?,
        bin_free: parse_size("bin_free", 0)?,
        curl: has("curl"),
        tar: has("tar"),
        etcd: EtcdFacts {
            binary_version: first("etcd_version")
                .and_then(|line| line.split_whitespace().last()?.parse::<Version>().ok()),
            binaries: values("binary").filter_map(parse_binary_checksum).collect(),
            unit_active: unit_load.and_then(|_| first("unit_ActiveState")).map(str::to_owned),
            unit_enabled: first("unit_UnitFileState").is_some_and(|state| state.starts_with("enabled")),
            unit_load: unit_load.map(str::to_owned),
            unit_path: first("unit_FragmentPath").map(normalize_lib_path),
            unit_drop_ins: merge_drop_ins(first("unit_DropInPaths").unwrap_or_default(), values("unit_drop_in")),
            running: has("running"),
            user_exists: has("user"),
            data_dir_exists: has("data_dir"),
            data_dir_has_member: has("data_member"),
            data_dir_is_mount: has("data_mount"),
            conf_dir_exists: has("conf_dir"),
            conf: decode_content(values("conf").next()),
            unit: decode_content(values("unit").next()),
            local_unit: decode_content(values("local_unit").next()),
            packaged: has("packaged"),
            drop_in: decode_content(values("drop_in").next()),
        },
        ports_in_use,
        addresses: addresses(values("address")),
        disk: None,
        packages: None,
    })
}

/// Evaluates `blocks*size`.
fn parse_blocks_times_size(text: &str) -> Option<u64> {
    let (blocks, size) = text.split_once('*')?;
    Some(blocks.parse::<u64>().ok()?.saturating_mul(size.parse().ok()?))
}

/// Parses a line of sha256sum output: `sha256  /usr/bin/etcd`.
fn parse_binary_checksum(line: &str) -> Option<(String, String)> {
    let (digest, path) = line.split_once("  ")?;
    let name = path.rsplit('/').next()?;
    let hex = digest.len() == 64 && digest.bytes().all(|b| b.is_ascii_hexdigit());
    hex.then(|| (name.to_owned(), digest.to_owned()))
}

/// `/lib` is `/usr/lib` on all current distributions, and systemd may report either path.
fn normalize_lib_path(path: &str) -> String {
    if path.starts_with("/lib/") { format!("/usr{path}") } else { path.to_owned() }
}

/// Merges the space-separated drop-ins that systemd reported with those found on disk. Drop-ins for all services
/// (`service.d`) are excluded.
fn merge_drop_ins<'a>(reported: &'a str, on_disk: impl Iterator<Item = &'a str>) -> Vec<String> {
    let is_unit_specific = |path: &&str| path.contains(".service.d/");
    let mut paths: Vec<String> =
        reported.split_whitespace().chain(on_disk).filter(is_unit_specific).map(normalize_lib_path).collect();
    paths.sort();
    paths.dedup();
    paths
}

/// Facts are stored and shown, so they have only the visible form of a file.
fn decode_content(encoded: Option<&str>) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(encoded?).ok()?;
    Some(redact_file(&String::from_utf8_lossy(&bytes)))
}

/// Parses a line of /proc/net/tcp: `0: 00000000:0016 00000000:0000 0A …`; 0A is LISTEN.
fn parse_proc_listener(line: &str) -> Option<PortInUse> {
    let mut fields = line.split_whitespace();
    let local = fields.nth(1)?;
    (fields.nth(1)? == "0A").then_some(())?;
    let port = u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()?;
    Some(PortInUse { port, process: None })
}

/// Returns the distinct addresses that other hosts can use, excluding loopback and link-local.
fn addresses<'a>(candidates: impl Iterator<Item = &'a str>) -> Vec<String> {
    let link_local = |ip: &Ipv6Addr| ip.segments()[0] & 0xffc0 == 0xfe80;
    let mut usable = Vec::new();
    for text in candidates {
        let Ok(ip) = text.split('/').next().unwrap_or_default().parse::<IpAddr>() else { continue };
        let is_routable = match &ip {
            IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
            IpAddr::V6(ip) => !ip.is_loopback() && !link_local(ip),
        };
        let text = ip.to_string();
        if is_routable && !usable.contains(&text) {
            usable.push(text);
        }
    }
    usable
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CLOCK_SAMPLE: ClockSample = ClockSample {
        started_at: Timestamp(1000),
        elapsed: Duration::from_millis(10),
        uncertainty: Duration::ZERO,
        host_nanos: None,
    };

    const PROBE_OUTPUT: &str = "root=1
hostname=lab1
os=Debian GNU/Linux 12 (bookworm)
machine=x86_64
kernel=6.1.0
systemd=systemd 252 (252.39-1~deb12u1)
cpus=2
memory_kib=2048
selinux=Enforcing
selinux_config=permissive
data_free=100*4096 900*4096
bin_free=7*512
curl=1
tar=1
binary=8e68c55e6d72b791a9e98591c755af36f6f55aa9eca63767822cd8a3817fdb23  /usr/bin/etcd
binary=nonsense  /usr/bin/etcdctl
etcd_version=etcd Version: 3.5.16
unit_LoadState=loaded
unit_ActiveState=active
unit_UnitFileState=enabled
unit_FragmentPath=/lib/systemd/system/etcd.service
unit_DropInPaths=/usr/lib/systemd/system/service.d/10-timeout-abort.conf /etc/systemd/system/etcd.service.d/quorate.conf
unit_drop_in=/etc/systemd/system/etcd.service.d/quorate.conf
unit_drop_in=/run/systemd/system/etcd.service.d/x y.conf
running=1
user=1
data_dir=1
data_member=1
conf_dir=1
conf=bmFtZTogYQo=
ports=2379 2380
listen=LISTEN 0 128 0.0.0.0:22 0.0.0.0:* users:((\"sshd\",pid=1,fd=3))
listen=LISTEN 0 4096 [::]:2379 [::]:* users:((\"etcd\",pid=77,fd=3))
proc_tcp=  1: 00000000:094C 00000000:0000 0A 00000000:00000000
address=127.0.0.1/8
address=10.77.0.11/24
address=fe80::1/64
address=fd00::1/64
address=10.77.0.11/24
a line from somewhere
end=1
";

    #[test]
    fn complete_probe_output_is_parsed_into_host_and_etcd_facts() {
        let facts = parse(PROBE_OUTPUT, CLOCK_SAMPLE).expect("facts");
        assert_eq!((facts.hostname.as_str(), facts.systemd, facts.cpus), ("lab1", Some(252), 2));
        assert_eq!(facts.arch, Some(Arch::Amd64));
        assert_eq!((facts.memory.0, facts.data_free.0, facts.bin_free.0), (2 << 20, 409_600, 3584));
        assert_eq!(facts.data_size.0, 900 * 4096);
        assert_eq!((facts.selinux.as_str(), facts.selinux_config.as_str()), ("Enforcing", "permissive"));
        assert!(facts.root && facts.curl && facts.tar);
        let etcd = &facts.etcd;
        assert_eq!(etcd.binary_version, Some(Version::new(3, 5, 16)));
        assert_eq!(etcd.binaries.len(), 1);
        assert_eq!(etcd.unit_active.as_deref(), Some("active"));
        assert_eq!(etcd.unit_load.as_deref(), Some("loaded"));
        assert_eq!(etcd.unit_path.as_deref(), Some("/usr/lib/systemd/system/etcd.service"));
        let merge_drop_ins =
            ["/etc/systemd/system/etcd.service.d/quorate.conf", "/run/systemd/system/etcd.service.d/x y.conf"];
        assert_eq!(etcd.unit_drop_ins, merge_drop_ins);
        assert!(etcd.unit_enabled && etcd.running && etcd.data_dir_has_member && !etcd.data_dir_is_mount);
        assert_eq!(etcd.conf.as_deref(), Some("name: a\n"));
        assert_eq!(etcd.drop_in, None);
        let used: Vec<(u16, Option<&str>)> =
            facts.ports_in_use.iter().map(|p| (p.port, p.process.as_deref())).collect();
        assert_eq!(used, [(2379, Some("etcd")), (2380, None)]);
        assert_eq!(facts.addresses, ["10.77.0.11", "fd00::1"]);
    }

    #[test]
    fn host_without_etcd_has_default_etcd_facts() {
        let facts = parse(
            "cpus=1\nmemory_kib=1\ndata_free=1*1 1*1\nbin_free=1*1 1*1\nmachine=riscv64\nunit_LoadState=not-found\nunit_ActiveState=inactive\nunit_FragmentPath=\nunit_DropInPaths=\nend=1",
            CLOCK_SAMPLE,
        );
        let facts = facts.expect("facts");
        assert_eq!(facts.etcd, EtcdFacts::default());
        assert_eq!((facts.arch, facts.systemd, facts.root), (None, None, false));
    }

    #[test]
    fn rejects_an_invalid_number() {
        for key in ["cpus", "memory_kib", "data_free", "bin_free"] {
            let error = parse(&format!("{key}=2.2e+09\n{PROBE_OUTPUT}"), CLOCK_SAMPLE).expect_err(key);
            assert!(error.contains(key), "{error}");
        }
    }

    #[test]
    fn rejects_truncated_output() {
        assert!(parse(PROBE_OUTPUT.strip_suffix("end=1\n").expect("end"), CLOCK_SAMPLE).is_err());
        assert!(parse("end=1", CLOCK_SAMPLE).is_err());
    }

    #[test]
    fn clock_offset_is_corrected_for_latency() {
        let offset = |nanos| ClockSample { host_nanos: Some(nanos), ..CLOCK_SAMPLE }.offset_millis();
        assert_eq!(offset(1_010_000_000), 0);
        assert_eq!(offset(1_510_000_000), 500);
        assert_eq!(offset(10_000_000), -1000);
        let slow_offset = |nanos| {
            ClockSample { host_nanos: Some(nanos), uncertainty: Duration::from_millis(600), ..CLOCK_SAMPLE }
                .offset_millis()
        };
        assert_eq!([slow_offset(1_510_000_000), slow_offset(510_000_000), slow_offset(2_010_000_000)], [0, 0, 400]);
    }

    proptest! {
        #[test]
        fn host_facts_parser_does_not_panic_on_arbitrary_text(noise in ".{0,200}", key in "[a-z_]{0,12}") {
            let _ = parse(&format!("machine=x86_64\n{key}={noise}\nlisten={noise}\nproc_tcp={noise}\nend=1"), CLOCK_SAMPLE);
            let _ = parse(&noise, CLOCK_SAMPLE);
        }
    }
}
