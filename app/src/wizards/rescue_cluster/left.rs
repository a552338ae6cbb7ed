//! What is left of a cluster without quorum, as a table. Invariant: the order is the console's ranking; what was not read says why.

use crate::{
    components::{
        badge::Tone,
        table::{Cell, Column, Row},
    },
    format, routes,
};
use quorate_domain::{
    snapshots::{LogEnd, Presence, Remains, Survivor, Survivors},
    wide::Wide,
};

pub(super) const COLUMNS: [Column; 7] = [
    Column::text("Member"),
    Column::text("State"),
    Column::text("Last WAL entry"),
    Column::number("Commit index"),
    Column::number("Applied index"),
    Column::number("Revision"),
    Column::number("Size"),
];

/// All of them; the one that knows most comes first.
pub(super) fn rows(found: &Survivors) -> Vec<Row> {
    found.members.iter().map(|member| row(member, found.comes_back.is_none())).collect()
}

/// `waits`: there is no majority, and none comes back.
fn row(member: &Survivor, waits: bool) -> Row {
    let name = match &member.host {
        Some(host) if member.host_name != member.member => {
            Cell::LinkNote { href: routes::host(host), text: member.member.clone(), note: member.host_name.clone() }
        }
        Some(host) => Cell::Link { href: routes::host(host), text: member.member.clone() },
        None => Cell::Text(member.member.clone()),
    };
    let (tone, text) = state(member, waits);
    let remains = member.remains.as_ref();
    let number = |value: Option<Wide>| value.map_or(Cell::Empty, |value| Cell::count(value.0));
    Row {
        key: member.member.clone(),
        cells: vec![
            name,
            Cell::Badge { tone, text },
            remains.map_or(Cell::Empty, |remains| Cell::text_or_dash(last(remains))),
            number(remains.and_then(Remains::committed)),
            number(remains.and_then(|remains| remains.consistent_index)),
            number(remains.and_then(|remains| remains.revision)),
            remains.map_or(Cell::Empty, |r| Cell::Number { value: r.bytes.0, text: format::bytes(r.bytes.0) }),
        ],
    }
}

/// How a member is, and what is wrong with what it has.
fn state(member: &Survivor, waits: bool) -> (Tone, String) {
    let (tone, words) = match member.presence {
        Presence::Runs if waits => (Tone::Ok, "Running, no quorum"),
        Presence::Runs => (Tone::Ok, "Running"),
        Presence::Stopped => (Tone::Risk, "Stopped: can be started"),
        Presence::Fails => (Tone::Bad, "Failed"),
        Presence::Absent => (Tone::Bad, "No etcd unit"),
        Presence::Silent => (Tone::Bad, "Host unreachable"),
        Presence::Unknown => (Tone::Bad, "Host not registered"),
        Presence::Held => (Tone::Risk, "Blocked by an unfinished operation"),
    };
    let remains = member.remains.as_ref();
    let unread = member.unread().map(|why| format!("cannot read data: {why}"));
    let aside = (!member.aside.is_empty()).then(|| format!("data moved to {}", member.aside));
    let parts = [
        unread.as_deref().unwrap_or(&member.problem),
        aside.as_deref().unwrap_or_default(),
        remains.map_or("", |remains| remains.log_problem.as_str()),
        remains.map_or("", |remains| remains.db_problem.as_str()),
    ];
    let wrong: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    match wrong.is_empty() {
        true => (tone, words.to_owned()),
        false => (tone.max(Tone::Risk), format!("{words}: {}", wrong.join("; "))),
    }
}

/// `term 5, index 300`, and how the log ends if not well.
fn last(remains: &Remains) -> String {
    let at = remains.last.map_or_else(
        || "none".to_owned(),
        |last| format!("term {}, index {}", format::count(last.term.0), format::count(last.index.0)),
    );
    match remains.log_end {
        LogEnd::Whole => at,
        LogEnd::Cut => format!("{at}; truncated after this entry"),
        LogEnd::Damaged => format!("{at}; corrupt"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use quorate_domain::{HostId, snapshots::LogPosition};

    /// A member whose data was read, if its host is reached.
    pub(in crate::wizards::rescue_cluster) fn survivor(n: u8, presence: Presence) -> Survivor {
        let remains = (presence != Presence::Silent).then(|| Remains {
            last: Some(LogPosition { term: Wide(5), index: Wide(1300) }),
            commit: Some(Wide(1290)),
            log_end: LogEnd::Whole,
            log_problem: String::new(),
            consistent_index: Some(Wide(1280)),
            revision: Some(Wide(700)),
            etcd_cluster: "cafe".into(),
            db_problem: String::new(),
            alarms: Vec::new(),
            db_bytes: Wide(1),
            bytes: Wide(2048),
        });
        Survivor {
            member: format!("lab{n}"),
            host: Some(HostId::from_random([n; 10])),
            host_name: format!("lab{n}"),
            presence,
            remains,
            problem: String::new(),
            aside: String::new(),
            unmounted: String::new(),
            unfenced: matches!(presence, Presence::Silent | Presence::Unknown),
        }
    }

    #[test]
    fn a_member_says_how_it_is_and_what_is_wrong_with_its_data() {
        let mut member = survivor(1, Presence::Runs);
        assert_eq!(state(&member, true), (Tone::Ok, "Running, no quorum".to_owned()));
        assert_eq!(state(&member, false).1, "Running", "nobody waits where a majority is there");
        let remains = member.remains.as_mut().expect("read");
        assert_eq!(last(remains).replace('\u{202f}', " "), "term 5, index 1 300");
        (remains.log_end, remains.log_problem) = (LogEnd::Damaged, "a checksum is wrong".into());
        assert!(last(remains).ends_with("corrupt"));
        assert_eq!(state(&member, true), (Tone::Risk, "Running, no quorum: a checksum is wrong".to_owned()));
    }

    #[test]
    fn data_that_could_not_be_read_is_told_from_none() {
        let mut member = Survivor { remains: None, ..survivor(1, Presence::Fails) };
        assert_eq!(state(&member, true), (Tone::Bad, "Failed".to_owned()));
        member.problem = "Input/output error".into();
        let words = "Failed: cannot read data: Input/output error";
        assert_eq!(state(&member, true), (Tone::Bad, words.to_owned()));
        let aside = "/var/lib/etcd/aside-tok/member".to_owned();
        let held = Survivor { aside, remains: None, ..survivor(1, Presence::Held) };
        assert!(state(&held, true).1.ends_with("unfinished operation: data moved to /var/lib/etcd/aside-tok/member"));
    }
}
