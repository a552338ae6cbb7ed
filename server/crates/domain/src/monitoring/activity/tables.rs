//! The tables that the Activity tab and `quorate ctl top` both show.

use super::{Activity, ClientActivity, KeyActivity, MemberActivity, MemberRates, RequestGroup};
use crate::plural::{format_bytes, format_count};

/// A number for sorting, and its text.
pub type Figure = Option<(f64, String)>;

pub struct ActivityTable {
    pub title: &'static str,
    /// The text for a table without rows.
    pub empty: &'static str,
    /// The columns that identify a row.
    pub names: &'static [&'static str],
    pub figures: &'static [&'static str],
    pub rows: fn(&Activity) -> Vec<Row>,
}

type Row = (Vec<String>, Vec<Figure>);

impl ActivityTable {
    pub const ALL: [Self; 6] = [
        Self {
            title: "Clients",
            empty: "No connections were sampled.",
            names: &["Client", "Member"],
            figures: &["Connections", "Closed/s", "From etcd/s", "To etcd/s", "Packets/s", "Unread", "Rejected/min"],
            rows: |activity| activity.clients.iter().map(client_row).collect(),
        },
        Self {
            title: "Busiest prefixes",
            empty: "No writes in this sample.",
            names: &["Prefix"],
            figures: &["Writes/s", "Size/s"],
            rows: |activity| activity.prefixes.iter().map(key_row).collect(),
        },
        Self {
            title: "Busiest keys",
            empty: "No writes in this sample.",
            names: &["Key"],
            figures: &["Writes/s", "Size/s"],
            rows: |activity| activity.keys.iter().map(key_row).collect(),
        },
        Self {
            title: "Slow requests",
            empty: "No slow request was found in the log of the last minute.",
            names: &["Request", "Client", "Member"],
            figures: &["Count/min", "Total size", "Most keys", "Longest"],
            rows: |activity| activity.requests.iter().map(request_row).collect(),
        },
        Self {
            title: "Members",
            empty: "No members.",
            names: &["Member"],
            figures: &["Requests/s", "CPU", "Mean fsync", "Memory", "Descriptors", "Watchers", "Leases", "Restarts"],
            rows: |activity| activity.members.iter().map(member_row).collect(),
        },
        Self {
            title: "Other processes",
            empty: "No other process was seen using a disk or a CPU.",
            names: &["Process", "Member"],
            figures: &["CPU", "Disk/s", "Waiting for disk"],
            rows: |activity| activity.members.iter().flat_map(process_rows).collect(),
        },
    ];
}

impl Activity {
    /// The sources that are missing from the sample. Members with the same problem share a line.
    pub fn problems(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for problem in self.members.iter().flat_map(|member| &member.problems) {
            let affected = self.members.iter().filter(|member| member.problems.contains(problem));
            let line =
                format!("{}: {problem}", affected.map(|member| member.name.as_str()).collect::<Vec<_>>().join(", "));
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        lines
            .extend((!self.watch_problem.is_empty()).then(|| format!("Cannot watch the keys: {}", self.watch_problem)));
        lines
    }
}

fn with_unit(value: f64, unit: &str) -> Figure {
    let tenths = (value * 10.0).round() as u64;
    let number = if tenths < 100 && !tenths.is_multiple_of(10) {
        format!("{}.{}", tenths / 10, tenths % 10)
    } else {
        format_count(value.round() as u64)
    };
    Some((value, number + unit))
}

fn count(value: impl Into<f64>) -> Figure {
    with_unit(value.into(), "")
}

fn bytes(value: f64) -> Figure {
    Some((value, format_bytes(value as u64)))
}

fn client_row(client: &ClientActivity) -> Row {
    let figures = vec![
        count(client.connections),
        count(client.closed_per_second),
        bytes(client.sent_bytes_per_second),
        bytes(client.received_bytes_per_second),
        count(client.packets_per_second),
        bytes(client.unread_bytes),
        count(client.rejected_handshakes),
    ];
    (vec![client.label(), client.member.clone()], figures)
}

fn key_row(row: &KeyActivity) -> Row {
    (vec![row.key.to_string()], vec![count(row.writes_per_second), bytes(row.bytes_per_second)])
}

fn request_row(group: &RequestGroup) -> Row {
    let key = group.key.as_ref().map(|key| format!(" {key}{}", if group.range { "…" } else { "" }));
    let request = format!("{}{}", group.method, key.unwrap_or_default());
    let figures = vec![
        count(group.count),
        bytes(group.bytes),
        count(group.max_keys),
        with_unit(group.max_seconds * 1000.0, " ms"),
    ];
    (vec![request, group.client.clone().unwrap_or_default(), group.member.clone()], figures)
}

fn member_row(member: &MemberActivity) -> Row {
    let rate = |figure: fn(&MemberRates) -> Figure| member.rates.as_ref().and_then(figure);
    let limit = member.descriptor_limit.map(|limit| format!(" of {}", format_count(limit.into()))).unwrap_or_default();
    let figures = vec![
        rate(|rates| count(rates.requests)),
        rate(|rates| with_unit(rates.cpu_seconds * 100.0, "%")),
        rate(|rates| with_unit(rates.fsync_millis?, " ms")),
        member.memory_bytes.and_then(bytes),
        member.descriptors.and_then(|open| with_unit(open.into(), &limit)),
        member.watchers.and_then(count),
        member.leases.and_then(count),
        member.restarts.and_then(count),
    ];
    (vec![member.name.clone()], figures)
}

fn process_rows(member: &MemberActivity) -> impl Iterator<Item = Row> {
    member.processes.iter().map(|process| {
        let figures =
            vec![with_unit(process.cpu_percent, "%"), bytes(process.disk_bytes_per_second), count(process.blocked)];
        (vec![process.label(), member.name.clone()], figures)
    })
}
