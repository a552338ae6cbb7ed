//! Keeps etcd's users, its authentication setting and the console's login across a restore.

mod current;

use super::inspect::{LiveStatus, MemberHost, live_status};
use crate::error::PlanError;
use crate::plan::effect::{
    Action, AuthCall, AuthChange, ClusterTarget, ClusterUpdate, Effect, LaneLocation, UserSource,
};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, StepRole, Warning};
use crate::planner::Planner;
use crate::shared::certificates::credentials_id;
use current::CurrentAuth;
use quorate_domain::SecretId;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::auth::{CONSOLE_USER, EtcdUser};
use quorate_domain::etcd::restored_auth::{AuthChoice, AuthState, SnapshotAuth, restore_warnings};
use quorate_domain::operations::acceptance::{EARLIER_USERS, OPEN_ACCESS};
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_domain::operations::restore::RestoreNewParams;
use quorate_etcd::{Access, stored_auth};
use std::collections::BTreeSet;

const UNKNOWN_USERS_WARNING: &str = "The users in the restored data could not be read. Users and passwords go back \
    with the data.";
const STAYS_ENABLED_WARNING: &str = "Authentication stays on, although it is off in the snapshot. A client whose user \
    is not in the snapshot has no access until you add that user.";
const NO_PASSWORDS_WARNING: &str = "The copy has the etcd users and roles, but not their passwords. Set new passwords \
    on its Security tab.";
const OTHER_CLUSTERS_USERS_WARNING: &str = "The cluster gets the etcd users and roles of the snapshot's cluster, but \
    not their passwords. Set new passwords on its Security tab, or choose the snapshot's users (snapshot_users).";

/// The additions to a plan that replaces a cluster's data.
#[derive(Default)]
pub(crate) struct RestoredAuth {
    /// The console's credentials for the restored cluster.
    pub access: Option<SecretId>,
    pub change: Option<AuthChange>,
    /// Clients can have a token, of this cluster or of the snapshot's.
    pub has_tokens: bool,
    check: Option<Check>,
    /// The restored data rejects the console, which has no login to put there.
    needs_new_login: bool,
    store_login: ReversibleActions,
    state: Option<AuthState>,
    warnings: Vec<String>,
    login_note: Option<String>,
}

/// The users and the setting that restored data gets from its snapshot and from the cluster.
struct MergedAuth {
    restored: Option<SnapshotAuth>,
    change: AuthChange,
    /// `None` if the setting is that of a snapshot that cannot be read.
    enabled: Option<bool>,
}

impl MergedAuth {
    fn new(current: &CurrentAuth, stored: Option<SnapshotAuth>, choice: AuthChoice) -> Self {
        let in_snapshot = stored.as_ref().map(|stored| &stored.auth);
        let decision =
            choice.decide(current.was_enabled, current.auth().filter(|_| !current.follows_loss), in_snapshot);
        let enabled = decision.enabled.or(in_snapshot.map(|auth| auth.enabled));

        let (users, kept) = current.users.clone().filter(|_| decision.keeps_current_users).unzip();
        let mut restored = kept.or(stored);
        if let Some(restored) = &mut restored {
            // An unknown setting can be on.
            restored.auth.enabled = enabled.unwrap_or(true);
        }
        let change =
            AuthChange { users, enabled: decision.enabled, clear_passwords: false, clear_console_password: false };
        Self { restored, change, enabled }
    }

    /// Keeps the logins of the snapshot's cluster from opening the restored one. A caller can ask for the passwords,
    /// but not for the console's.
    fn separate_from_source(&mut self, choice: AuthChoice) {
        if self.change.users.is_some() || self.restored.as_ref().is_some_and(|restored| restored.auth.users.is_empty())
        {
            return;
        }
        self.change.clear_passwords = !choice.snapshot_users;
        self.change.clear_console_password = choice.snapshot_users;
        if let Some(restored) = &mut self.restored {
            restored.root_password_hashes.retain(|name, _| choice.snapshot_users && name != CONSOLE_USER);
        }
    }
}

impl RestoredAuth {
    /// Plans the users of a snapshot that replaces a cluster's data. `live` is `None` in a quorum recovery.
    pub async fn for_restore(
        planner: &Planner,
        record: &ClusterRecord,
        live: Option<&LiveStatus>,
        member_hosts: &[MemberHost],
        snapshot: &Snapshot,
        choice: AuthChoice,
    ) -> Result<Self, PlanError> {
        let read_current = Box::pin(CurrentAuth::read(planner, record, live, member_hosts, Some(snapshot)));
        let (stored, current) = tokio::join!(planner.snapshots.snapshot_auth(snapshot), read_current);
        let current = current?;
        let mut merged = MergedAuth::new(&current, stored, choice);
        // As in a restore to a new cluster, the target replaces a source that is no longer registered.
        if snapshot.cluster.as_ref().is_some_and(|source| *source != record.id) {
            merged.separate_from_source(choice);
        }
        let MergedAuth { restored, change, enabled } = merged;

        let keeps_login = change.users.is_some() && current.accepts_console;
        let mut planned =
            Self::compare(planner, record, &current, restored.as_ref(), Some(snapshot), keeps_login).await;
        if change.users.is_some() {
            // Only the first warning is about the setting.
            planned.warnings.truncate(usize::from(enabled.is_some_and(|enabled| enabled != current.was_enabled)));
        } else if change.enabled == Some(true) {
            planned.warnings.insert(0, STAYS_ENABLED_WARNING.to_owned());
        }
        planned.warnings.extend(change.clear_passwords.then(|| OTHER_CLUSTERS_USERS_WARNING.to_owned()));
        planned.state = match enabled {
            Some(true) => Some(AuthState::Enabled),
            _ => current.was_enabled.then_some(AuthState::Disabled),
        };
        planned.change = change.unless_empty();
        planned.has_tokens = current.was_ever_enabled || enabled != Some(false);
        Ok(planned)
    }

    /// A recovery from the survivor `source` keeps its users and its setting.
    pub async fn for_survivor(
        planner: &Planner,
        record: &ClusterRecord,
        source: Option<&MemberHost>,
    ) -> Result<Self, PlanError> {
        // The database takes many round trips to read, and matters only if the console can be root by its certificate.
        let access = load_access(planner, record.access.as_ref()).await;
        let source = source.filter(|_| record.access.is_some() && access.login().is_none());
        let member_hosts = source.map(std::slice::from_ref).unwrap_or_default();
        let current = Box::pin(CurrentAuth::read(planner, record, None, member_hosts, None)).await?;
        Ok(Self { has_tokens: current.was_ever_enabled, ..Self::default() })
    }

    /// A revert moves the members' earlier files back, and cannot change them. `snapshot` has the same data, and
    /// `stored` are its users.
    pub async fn for_revert(
        planner: &Planner,
        record: &ClusterRecord,
        live: &LiveStatus,
        member_hosts: &[MemberHost],
        snapshot: Option<&Snapshot>,
        stored: Option<SnapshotAuth>,
        accepts_disabling: bool,
    ) -> Result<Self, PlanError> {
        let current = Box::pin(CurrentAuth::read(planner, record, Some(live), member_hosts, None)).await?;
        let current = Box::pin(current.with_password_hashes(planner, member_hosts)).await;
        let enabled = stored.as_ref().map(|stored| stored.auth.enabled);

        let mut planned = Self::compare(planner, record, &current, stored.as_ref(), snapshot, false).await;
        planned.state = AuthState::after_restore(current.was_enabled, enabled);
        if current.was_enabled && enabled == Some(false) {
            planned.state = Some(AuthState::Disabled);
            let advice = "Restore the snapshot from before the restore instead, which keeps authentication on, or \
                accept this with disable_authentication";
            let message = "authentication is off in the earlier data".to_owned();
            planned.check =
                (!accepts_disabling).then(|| Check::new(OPEN_ACCESS.check, "", Verdict::Fail, message, advice));
        } else if current.was_enabled && current.auth().is_some() && planned.warnings.len() > 1 {
            // All but the first warning name users that differ.
            let advice = "Restore the snapshot from before the restore instead, which keeps the current users";
            planned.check = Some(EARLIER_USERS.failure("", planned.warnings.split_off(1).join(" "), advice));
        }
        Ok(planned)
    }

    /// Describes how `restored` differs for the clients and for the console.
    async fn compare(
        planner: &Planner,
        record: &ClusterRecord,
        current: &CurrentAuth,
        restored: Option<&SnapshotAuth>,
        snapshot: Option<&Snapshot>,
        keeps_login: bool,
    ) -> Self {
        let access = load_access(planner, record.access.as_ref()).await;
        let user = access.login().map(|(user, _)| user);

        let taken_at = snapshot.and_then(Snapshot::taken_at);
        let changes = current.password_changes.iter().filter(|(_, at)| taken_at.is_some_and(|taken| **at > taken));
        let both = current.users.as_ref().zip(restored);
        let other_hashes = both.into_iter().flat_map(|((_, current), restored)| current.changed_passwords(restored));
        let changed: BTreeSet<&str> = changes.map(|(name, _)| name).chain(other_hashes).map(String::as_str).collect();
        let changed: Vec<&str> = changed.into_iter().filter(|name| Some(*name) != user).collect();
        let warnings = match restored {
            Some(restored) => restore_warnings(current.was_enabled, current.auth(), &restored.auth, &changed),
            None => vec![UNKNOWN_USERS_WARNING.to_owned()],
        };

        let certificate_user = current.auth().filter(|auth| auth.enabled && user.is_none());
        let certificate_user = certificate_user.and_then(|auth| restored?.auth.user(auth.console_user.as_ref()?));
        let (is_accepted, has_login) = (keeps_login || certificate_user.is_some_and(EtcdUser::is_root), user.is_some());
        let login_note = if is_accepted { None } else { describe_login_change(restored.cloned(), access).await };

        let needs_new_login = !has_login && login_note.is_some();
        Self { access: record.access.clone(), needs_new_login, warnings, login_note, ..Self::default() }
    }

    /// Plans a login if the console needs one, and refers `record` to it.
    pub fn with_login(mut self, record: &mut ClusterRecord, token: &str) -> Self {
        if self.needs_new_login {
            let access = record.access.get_or_insert_with(|| credentials_id(&record.name, token)).clone();
            self.access = Some(access.clone());

            let apply = |call: AuthCall| -> Vec<Action> {
                let reconnect = ClusterUpdate { access: Some(access.clone()), ..Default::default() };
                vec![
                    Effect::Auth { cluster: ClusterTarget::from(&*record), call }.into(),
                    Effect::UpdateCluster(reconnect).into(),
                ]
            };
            // The old data may know the console only by its certificate.
            let undo = apply(AuthCall::RemoveLogin { access: access.clone() });
            self.store_login = ReversibleActions { actions: apply(new_login(access.clone())), undo };
        }
        self
    }

    /// Gives a new cluster the current users and the setting of the snapshot's cluster. Only a replacement also gets
    /// their passwords and the console's login.
    pub async fn for_new_cluster(
        planner: &Planner,
        cluster: ClusterTarget,
        snapshot: &Snapshot,
        source: Option<&ClusterRecord>,
        params: &RestoreNewParams,
    ) -> Result<Self, PlanError> {
        let from = source.filter(|_| !params.is_copy()).and_then(|source| source.access.clone());
        let to = credentials_id(&cluster.name, &params.install.token);
        let access = load_access(planner, from.as_ref()).await;
        let copy = from.filter(|_| access.login().is_some()).map(|from| AuthCall::CopyLogin { from, to: to.clone() });

        let mut current = CurrentAuth::default();
        if let Some(source) = source {
            // The hosts of a lost site would delay the plan, so only etcd is asked.
            let live = live_status(planner, source).await;
            current = Box::pin(CurrentAuth::read(planner, source, Some(&live), &[], Some(snapshot))).await?;
        }
        let stored = planner.snapshots.snapshot_auth(snapshot).await;
        let choice =
            AuthChoice { snapshot_users: params.snapshot_users, disable_authentication: params.disable_authentication };
        let MergedAuth { restored, mut change, enabled } = MergedAuth::new(&current, stored, choice);
        if let Some(UserSource::SafetySnapshot { cluster, .. }) = &mut change.users {
            *cluster = source.map(|source| source.id.clone());
        }

        let turns_off = current.was_enabled && enabled == Some(false);
        let mut warnings: Vec<String> =
            restored.iter().flat_map(|restored| restore_warnings(turns_off, None, &restored.auth, &[])).collect();
        if change.users.is_some() && current.was_enabled && !turns_off {
            warnings.clear();
        } else if change.enabled == Some(true) {
            warnings = vec![STAYS_ENABLED_WARNING.to_owned()];
        }
        // Passwords also matter while authentication is off, because it can be turned on later.
        if params.is_copy() && restored.as_ref().is_none_or(|restored| !restored.auth.users.is_empty()) {
            change.clear_passwords = true;
            warnings.push(NO_PASSWORDS_WARNING.to_owned());
        }
        let keeps_login = change.users.is_some() && current.accepts_console && copy.is_some();
        let login_note = if keeps_login { None } else { describe_login_change(restored, access).await };

        let call = copy.or_else(|| login_note.is_some().then(|| new_login(to.clone())));
        let access = call.is_some().then_some(to);
        // A replacement with the same name and token that was rolled back has left the source's login under this ID.
        let reset = access.clone().filter(|_| params.is_copy()).map(|access| AuthCall::RemoveLogin { access });
        let calls = reset.into_iter().chain(call);
        let actions = calls.map(|call| Effect::Auth { cluster: cluster.clone(), call }.into()).collect();
        let store_login = ReversibleActions { actions, undo: Vec::new() };
        let (change, has_tokens) = (change.unless_empty(), current.was_ever_enabled || enabled != Some(false));
        Ok(Self { access, change, has_tokens, store_login, warnings, login_note, ..Self::default() })
    }

    pub fn add_to(self, mut plan: Plan) -> Plan {
        plan.checks.extend(self.check);

        plan.warnings
            .extend(self.warnings.into_iter().map(Warning::Declared).chain(self.login_note.map(Warning::Cost)));

        if let Some(last) = plan.steps.last_mut().and_then(|step| step.lanes.last_mut()) {
            // First, so that a failed verification of the open cluster does not hide the loss of authentication.
            last.actions.splice(..0, self.state.map(ClusterUpdate::auth_state));
        }

        if !self.store_login.actions.is_empty() {
            let lane = Lane::new(LaneLocation::Console, self.store_login);
            // A new CA resets the credentials.
            let index = plan.steps_with(StepRole::CreateCa).next().map_or(0, |index| index + 1);
            plan.steps.insert(index, Step::new("copy_login", "Store the console's etcd login", vec![lane]));
            plan.point_of_no_return = plan.point_of_no_return.map(|index| index + 1);
        }
        plan
    }
}

fn new_login(access: SecretId) -> AuthCall {
    AuthCall::StoreLogin { access, user: CONSOLE_USER.to_owned() }
}

pub(crate) async fn load_access(planner: &Planner, id: Option<&SecretId>) -> Access {
    let Some(id) = id else { return Access::default() };
    planner.secrets.credentials(id).await.unwrap_or_default()
}

/// `None` if the restored data accepts the console as it is.
async fn describe_login_change(stored: Option<SnapshotAuth>, access: Access) -> Option<String> {
    let user = access.login().map_or(CONSOLE_USER, |(user, _)| user).to_owned();
    let Some(stored) = stored else {
        return Some(format!("If the restored data rejects the console, it adds or resets its etcd user {user}."));
    };
    if !stored.auth.enabled {
        return None;
    }
    if stored.auth.user(&user).is_none() {
        return Some(format!("The console adds its etcd user {user}, with the role root, to the restored data."));
    }
    if access.login().is_none() {
        return Some(format!("The console resets the etcd user {user} to a new password, with the role root."));
    }

    let check =
        move || access.login().is_some_and(|(user, password)| stored_auth::accepts_root_login(&stored, user, password));
    let is_accepted = tokio::task::spawn_blocking(check).await.unwrap_or(false);
    (!is_accepted).then(|| {
        format!(
            "The console resets the etcd user {user} to the password that the console uses now, with the role root."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::etcd::auth::{EtcdAuth, ROOT};

    fn with_users(names: &[&str]) -> SnapshotAuth {
        let users = names.iter().map(|name| EtcdUser { name: (*name).to_owned(), roles: vec![ROOT.to_owned()] });
        SnapshotAuth { auth: EtcdAuth { users: users.collect(), ..EtcdAuth::default() }, ..SnapshotAuth::default() }
    }

    #[test]
    fn passwords_of_another_cluster_are_cleared_unless_the_current_users_replace_them() {
        let cleared = |current: &[&str], stored: Option<&[&str]>, snapshot_users: bool| {
            let source = UserSource::SafetySnapshot { member: "a".into(), cluster: None };
            let current = CurrentAuth { users: Some((source, with_users(current))), ..CurrentAuth::default() };
            let choice = AuthChoice { snapshot_users, ..AuthChoice::default() };
            let mut merged = MergedAuth::new(&current, stored.map(with_users), choice);
            merged.separate_from_source(choice);
            (merged.change.clear_passwords, merged.change.clear_console_password)
        };
        let source: Option<&[&str]> = Some(&["app", CONSOLE_USER]);
        assert_eq!(cleared(&[], source, false), (true, false));
        assert_eq!(cleared(&[], None, false), (true, false), "an unreadable snapshot can have users");
        assert_eq!(cleared(&["own"], source, true), (false, true));
        assert_eq!(cleared(&["own"], source, false), (false, false));
        assert_eq!(cleared(&[], Some(&[]), false), (false, false));
    }
}
