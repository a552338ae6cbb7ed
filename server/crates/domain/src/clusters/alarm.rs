//! etcd's alarms, as each member reports them in its status.

use crate::ids::MemberId;

/// etcd's alarm for a database that has reached its quota.
pub const NOSPACE: &str = "NOSPACE";
/// etcd's alarm for members whose data differs.
pub const CORRUPT: &str = "CORRUPT";

/// An alarm in the cluster. Every member reports the alarms of all members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Alarm {
    /// The member that raised the alarm.
    pub member: MemberId,
    /// `NOSPACE` or `CORRUPT`.
    pub name: String,
}

/// Parses the alarms in `Status.errors`, which have the form `memberID:<decimal> alarm:<NAME>`. Other errors are
/// ignored.
pub fn alarms(errors: &[String]) -> Vec<Alarm> {
    let parse = |line: &String| {
        let field = |name: &str| line.split_whitespace().find_map(|word| word.strip_prefix(name));
        // etcd omits the ID 0, which means that it cannot tell which member is corrupt.
        let member = field("memberID:").unwrap_or("0").parse().ok()?;
        let name = field("alarm:")?;
        Some(Alarm { member: MemberId(member), name: name.to_owned() })
    };
    errors.iter().filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_parsed_from_status_errors_and_other_errors_are_ignored() {
        let errors = ["memberID:10501334649042878790 alarm:NOSPACE ".to_owned(), "etcdserver: no leader".to_owned()];
        let parsed = alarms(&errors);
        assert_eq!(parsed, [Alarm { member: MemberId(10_501_334_649_042_878_790), name: "NOSPACE".into() }]);
        assert!(alarms(&["memberID:x alarm:NOSPACE".into(), String::new()]).is_empty());
        assert_eq!(alarms(&["alarm:CORRUPT ".into()]), [Alarm { member: MemberId(0), name: CORRUPT.into() }]);
    }
}
