//! Tells a deliberate stop from a failure. The log is the source, because systemd forgets the times of a unit that is
//! stopped and disabled, and a container has no unit.

use super::MemberInspection;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::SurvivorState;
use serde::{Deserialize, Serialize};

/// How and when a member's etcd last ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberExit {
    /// The time, by the console's clock.
    pub at: Timestamp,
    /// True if a person or a tool stopped etcd, and false if etcd crashed or failed to start.
    pub deliberate: bool,
}

impl MemberExit {
    pub fn stop(at: Timestamp) -> Self {
        Self { at, deliberate: true }
    }

    pub fn failure(at: Timestamp) -> Self {
        Self { at, deliberate: false }
    }

    pub fn stopped_at(self) -> Option<Timestamp> {
        self.deliberate.then_some(self.at)
    }

    /// A sentence without its full stop.
    pub fn message(self, member: &str) -> String {
        let time = &self.at.to_utc_text()[..16];
        match self.deliberate {
            true => format!("Somebody stopped etcd on {member} at {time} UTC"),
            false => format!("etcd last failed on {member} at {time} UTC"),
        }
    }
}

impl MemberInspection {
    /// `time_of` returns the time of the line of `log` with that index.
    pub fn last_exit(&self, time_of: impl Fn(usize) -> Timestamp) -> Option<MemberExit> {
        let lines: Vec<&str> = self.log.iter().map(|line| line.text.as_str()).collect();
        match stop_request(&lines, self.state) {
            _ if self.running.is_some() => None,
            Some(index) => Some(MemberExit::stop(time_of(index))),
            None => lines.len().checked_sub(1).filter(|_| self.has_failed()).map(time_of).map(MemberExit::failure),
        }
    }
}

/// The line that shows a request to stop etcd, if no start has been tried since.
fn stop_request(lines: &[&str], state: SurvivorState) -> Option<usize> {
    let is_start = |line: &str| {
        line.starts_with("Start") || line.starts_with("Dependency failed") || line.contains("starting an etcd server")
    };
    let is_signal = |line: &str| line.contains("received signal") || line.contains("signal, shutting down");
    let is_stop = |line: &str| match state {
        // The console's own operation has stopped the member.
        SurvivorState::Held => false,
        SurvivorState::Stopped | SurvivorState::Absent => {
            line.starts_with("Stopping ") || line.starts_with("Stopped ") || is_signal(line)
        }
        // An automatic restart also logs "Stopped", and a start timeout or a liveness probe also sends a signal.
        _ => line.starts_with("Stopping "),
    };

    let last = lines.iter().copied().rposition(|line| is_start(line) || is_stop(line))?;
    is_stop(lines[last]).then_some(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::backups::snapshots::SurvivorState::{Failed, Held, Stopped};

    const STARTED: &str = "Started etcd.service - etcd.";
    const STOPPING: &str = "Stopping etcd.service - etcd...";
    const STOPPED: &str = "Stopped etcd.service - etcd.";
    const KILLED: &str = "etcd.service: Main process exited, code=killed, status=9/KILL";
    const SIGNAL: &str = r#"{"level":"info","msg":"received signal; shutting down","signal":"terminated"}"#;

    #[test]
    fn stop_is_deliberate_if_it_was_requested_after_the_last_start() {
        for (case, log, state, expected) in [
            ("systemctl stop", vec![STARTED, STOPPING, SIGNAL, STOPPED], Stopped, Some(3)),
            ("a stop that needed SIGKILL", vec![STARTED, STOPPING, KILLED, STOPPED], Failed, Some(1)),
            ("docker stop", vec![SIGNAL, "closed etcd server"], Stopped, Some(0)),
            ("docker restart, then a crash", vec![SIGNAL, "starting an etcd server"], Stopped, None),
            ("a crash, then reset-failed", vec![STOPPING, STOPPED, STARTED, KILLED], Stopped, None),
            ("a crash loop", vec![STARTED, KILLED, STOPPED], Failed, None),
            ("a failed liveness probe", vec![SIGNAL], Failed, None),
            ("a boot without the disk", vec![STOPPING, STOPPED, "Dependency failed for etcd."], Stopped, None),
            ("a restore", vec![STARTED, STOPPING, STOPPED], Held, None),
        ] {
            assert_eq!(stop_request(&log, state), expected, "{case}");
        }
    }
}
