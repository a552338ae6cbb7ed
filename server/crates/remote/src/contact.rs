//! Reports when a host stops or starts accepting logins, or granting root access.
//!
//! Only a login or a root command decides. A timeout, a lost connection or a cancelled call proves nothing, and only
//! asks for a probe.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::HostId;
use std::mem::discriminant;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A call that is cancelled earlier has not waited long enough to suggest a silent host.
const MIN_UNANSWERED: Duration = Duration::from_secs(1);
/// Enough for ssh to give up a dead connection, and for the next login to fail.
const PROBE_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Eq)]
pub enum ContactEvent {
    /// [`Host::take_login_change`] has a result.
    Changed(HostId),
    /// A call got no response. [`Host::probe`] finds out whether the host is down.
    Unanswered(HostId),
}

#[derive(Default)]
struct State {
    last_login: Option<Result<(), RemoteError>>,
    /// The last root command that ran or that sudo refused, since the result of the login changed.
    last_root_access: Option<Result<(), RemoteError>>,
    has_changed: bool,
    is_probing: bool,
}

#[derive(Default)]
pub(crate) struct ContactState(Mutex<State>);

impl ContactState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the result is of another kind than the last one.
    fn record_login(&self, error: Option<&RemoteError>) -> bool {
        // These are faults of the console.
        if matches!(error, Some(RemoteError::Local { .. } | RemoteError::Invalid { .. })) {
            return false;
        }
        let mut state = self.lock();
        let has_changed = replace_result(&mut state.last_login, error);
        if has_changed {
            (state.has_changed, state.last_root_access) = (true, None);
        }
        has_changed
    }

    /// Like `record_login`, for a root command. Only sudo's errors say something about root access.
    fn record_root_access(&self, error: Option<&RemoteError>) -> bool {
        if error.is_some_and(|error| !error.is_sudo_failure()) {
            return false;
        }
        let mut state = self.lock();
        let has_changed = replace_result(&mut state.last_root_access, error);
        state.has_changed |= has_changed;
        has_changed
    }
}

fn replace_result(last: &mut Option<Result<(), RemoteError>>, error: Option<&RemoteError>) -> bool {
    let previous = last.replace(error.cloned().map_or(Ok(()), Err));
    previous.map(|result| result.as_ref().err().map(discriminant)) != Some(error.map(discriminant))
}

/// A call that waits for the host. It counts as unanswered if it is dropped after a long wait.
pub(crate) struct PendingCall<'a> {
    host: &'a Host,
    started: Option<Instant>,
}

impl PendingCall<'_> {
    pub(crate) fn finish_login(mut self, error: Option<&RemoteError>) {
        self.started = None;
        if self.host.contact.record_login(error) {
            self.host.report(ContactEvent::Changed);
        }
    }

    pub(crate) fn finish_command(mut self, error: Option<&RemoteError>) {
        self.started = None;
        if matches!(error, Some(RemoteError::Deadline { .. } | RemoteError::ConnectionLost { .. })) {
            self.host.report_unanswered();
        }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if self.started.is_some_and(|started| started.elapsed() >= MIN_UNANSWERED) {
            self.host.report_unanswered();
        }
    }
}

#[quorate_macros::boxed_futures]
impl Host {
    pub(crate) fn begin_call(&self) -> PendingCall<'_> {
        PendingCall { host: self, started: Some(Instant::now()) }
    }

    pub(crate) fn finish_root_command(&self, error: Option<&RemoteError>) {
        if self.contact.record_root_access(error) {
            self.report(ContactEvent::Changed);
        }
    }

    /// Whether the last root command ran or sudo refused it. `None` if there was none since the login's result changed.
    pub fn last_root_access(&self) -> Option<Result<(), RemoteError>> {
        self.contact.lock().last_root_access.clone()
    }

    /// Returns the result of the last login, if it or [`Self::last_root_access`] has changed since the last call.
    pub fn take_login_change(&self) -> Option<Result<(), RemoteError>> {
        let mut state = self.contact.lock();
        let has_changed = std::mem::take(&mut state.has_changed);
        state.last_login.clone().filter(|_| has_changed)
    }

    /// Logs in over a second connection, and closes it. The open connection is not affected.
    pub async fn test_login(&self) -> Result<(), RemoteError> {
        self.open().await.map(drop)
    }

    /// Tests the connection, and logs in again if it is dead. Do not cancel it.
    pub async fn probe(&self) {
        let was_probing = std::mem::replace(&mut self.contact.lock().is_probing, true);
        if was_probing {
            return;
        }
        let result = self.run(Command::new(["true"]).deadline(PROBE_DEADLINE)).await;
        if matches!(result, Err(RemoteError::ConnectionLost { .. })) {
            let _ = self.connect().await;
        }
        self.contact.lock().is_probing = false;
    }

    fn report_unanswered(&self) {
        let state = self.contact.lock();
        if !state.is_probing && !matches!(state.last_login, Some(Err(_))) {
            self.report(ContactEvent::Unanswered);
        }
    }

    fn report(&self, event: fn(HostId) -> ContactEvent) {
        if let Some(events) = self.runtime().contact_events.get() {
            let _ = events.send(event(self.id().clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_kind_of_login_result_is_a_change() {
        let refused = RemoteError::ConnectionRefused { host: "db1".into(), address: "db1:22".into() };
        let no_route = RemoteError::NoRoute { host: "db1".into(), address: "db1:22".into() };
        let local = RemoteError::local("cannot run ssh")(std::io::Error::other("no memory"));
        let state = ContactState::default();
        let logins = [None, None, Some(&local), Some(&refused), Some(&refused), Some(&no_route), None];
        assert_eq!(logins.map(|error| state.record_login(error)), [true, false, false, true, false, true, true]);
    }

    #[test]
    fn root_access_changes_only_between_success_and_a_sudo_failure() {
        let wrong = RemoteError::SudoPasswordWrong { host: "db1".into(), user: "ops".into() };
        let refused = RemoteError::ConnectionRefused { host: "db1".into(), address: "db1:22".into() };
        let state = ContactState::default();
        state.record_login(None);
        let commands = [None, None, Some(&wrong), Some(&refused), Some(&wrong), None];
        assert_eq!(commands.map(|error| state.record_root_access(error)), [true, false, true, false, false, true]);

        state.record_login(None);
        assert!(state.lock().last_root_access.is_some());
        state.record_login(Some(&refused));
        assert!(state.lock().last_root_access.is_none(), "sudo may change during an outage");
    }
}
