//! The roles of steps. A rule that must find a step asks for its role, so that no rule depends on a key.

use super::Step;
use quorate_domain::etcd::version::Version;
use serde::{Deserialize, Deserializer, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepRole {
    CreateCa,
    /// Switches the console to a new CA.
    ActivateCa,
    /// Puts a release on the hosts, without running it.
    Stage(Version),
    /// Blocks etcd from starting. The cluster's outage begins here.
    Hold,
    /// Restricts the client listeners to loopback.
    Close,
    Start,
    /// Compares restored members with their snapshot, and changes nothing.
    VerifyContent,
    /// Opens one closed member to clients.
    Open,
}

/// Reads stored steps. Releases up to 0.6.0 stored no roles, so their keys decide.
pub(super) fn deserialize_steps<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Step>, D::Error> {
    let mut steps = Vec::<Step>::deserialize(deserializer)?;
    let mut is_closed = false;
    for step in &mut steps {
        step.role = step.role.or_else(|| released_role(&step.key, is_closed));
        is_closed |= step.role == Some(StepRole::Close);
    }
    Ok(steps)
}

fn released_role(key: &str, is_closed: bool) -> Option<StepRole> {
    Some(match key.split_once('_').unwrap_or((key, "")) {
        ("create", "ca") => StepRole::CreateCa,
        ("activate", "") => StepRole::ActivateCa,
        ("stage", version) => StepRole::Stage(version.parse().ok()?),
        ("hold", "") => StepRole::Hold,
        ("close", "") => StepRole::Close,
        ("start", _) => StepRole::Start,
        ("content", "") => StepRole::VerifyContent,
        // `open_firewall` comes first in its plan.
        ("open", _) if is_closed => StepRole::Open,
        _ => return None,
    })
}
