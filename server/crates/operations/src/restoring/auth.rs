//! Keeps the console's etcd login across a restore, and describes what happens to the other users.

use crate::certificates::credentials_id;
use crate::context::Planner;
use crate::effect::{Action, AuthCall, ClusterTarget, ClusterUpdate, Effect, LaneLocation};
use crate::error::PlanError;
use crate::observe::Observation;
use crate::plan::{Lane, Plan, Step, StepRole};
use crate::steps::ReversibleActions;
use quorate_domain::SecretId;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::auth::{CONSOLE_USER, EtcdAuth, EtcdUser};
use quorate_domain::etcd::restored_auth::{AuthState, SnapshotAuth, restore_warnings};
use quorate_etcd::{Access, stored_auth};

const UNKNOWN_USERS_WARNING: &str = "The users in the restored data could not be read. Users, passwords and the \
    authentication setting go back with the data.";

/// The additions to a plan that replaces a cluster's data.
#[derive(Default)]
pub(crate) struct RestoredAuth {
    /// The console's credentials for the restored cluster.
    pub access: Option<SecretId>,
    /// The restored data rejects the console, which has no login to put there.
    needs_new_login: bool,
    store_login: ReversibleActions,
    state: Option<AuthState>,
    warnings: Vec<String>,
    login_note: Option<String>,
}

impl RestoredAuth {
    /// Compares a cluster with the data that replaces it. `observation` is `None` without quorum.
    pub async fn compare(
        planner: &Planner,
        record: &ClusterRecord,
        observation: Option<&Observation>,
        snapshot: Option<&Snapshot>,
    ) -> Result<Self, PlanError> {
        let read_stored = async { planner.snapshots.snapshot_auth(snapshot?).await };
        let (stored, current) = tokio::join!(read_stored, Box::pin(read_current(planner, record, observation)));
        let history = planner.secrets.auth_history(&record.id).await?;
        let access = load_access(planner, record.access.as_ref()).await;

        let user = access.login().map(|(user, _)| user);
        let remembered = history.state.map_or(user.is_some(), |state| state == AuthState::Enabled);
        let was_enabled = current.as_ref().map_or(remembered, |current| current.enabled);
        let restored = stored.as_ref().map(|stored| &stored.auth);

        let taken_at = snapshot.and_then(Snapshot::taken_at);
        let changes = history.password_changes.iter().filter(|(_, at)| taken_at.is_some_and(|taken| **at > taken));
        let changed: Vec<&str> = changes.map(|(name, _)| name.as_str()).filter(|name| Some(*name) != user).collect();
        let warnings = match restored {
            Some(restored) => restore_warnings(was_enabled, current.as_ref(), restored, &changed),
            None => vec![UNKNOWN_USERS_WARNING.to_owned()],
        };

        let certificate_user =
            current.filter(|current| current.enabled && user.is_none()).and_then(|auth| auth.console_user);
        let keeps_certificate = certificate_user.and_then(|name| restored?.user(&name)).is_some_and(EtcdUser::is_root);
        let (state, has_login) =
            (AuthState::after_restore(was_enabled, restored.map(|auth| auth.enabled)), user.is_some());
        let login_note = describe_login_change(stored, access).await.filter(|_| !keeps_certificate);

        let needs_new_login = !has_login && login_note.is_some();
        Ok(Self {
            access: record.access.clone(),
            needs_new_login,
            store_login: ReversibleActions::default(),
            state,
            warnings,
            login_note,
        })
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

    /// Gives a new cluster the login of the snapshot's cluster, or else a new login if it needs one.
    pub async fn for_new_cluster(
        planner: &Planner,
        cluster: ClusterTarget,
        token: &str,
        snapshot: &Snapshot,
        source: Option<&ClusterRecord>,
    ) -> Self {
        let (from, to) = (source.and_then(|source| source.access.clone()), credentials_id(&cluster.name, token));
        let access = load_access(planner, from.as_ref()).await;
        let copy = from.filter(|_| access.login().is_some()).map(|from| AuthCall::CopyLogin { from, to: to.clone() });

        let stored = planner.snapshots.snapshot_auth(snapshot).await;
        let warnings = stored.iter().flat_map(|stored| restore_warnings(false, None, &stored.auth, &[])).collect();
        let login_note = describe_login_change(stored, access).await;

        let call = copy.or_else(|| login_note.is_some().then(|| new_login(to.clone())));
        let access = call.is_some().then_some(to);
        let actions = call.map(|call| Effect::Auth { cluster, call }.into()).into_iter().collect();
        let store_login = ReversibleActions { actions, undo: Vec::new() };
        Self { access, store_login, warnings, login_note, ..Self::default() }
    }

    pub fn add_to(self, mut plan: Plan) -> Plan {
        // Only the outage and the lost writes matter more.
        let position = plan.warnings.len().min(2);
        plan.warnings.splice(position..position, self.warnings.into_iter().chain(self.login_note));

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

async fn load_access(planner: &Planner, id: Option<&SecretId>) -> Access {
    let Some(id) = id else { return Access::default() };
    planner.secrets.credentials(id).await.unwrap_or_default()
}

async fn read_current(planner: &Planner, record: &ClusterRecord, observed: Option<&Observation>) -> Option<EtcdAuth> {
    // A cluster that the console uses without credentials has no authentication.
    record.access.as_ref()?;
    planner.leader_client(&ClusterTarget::from(record), observed?).await.ok()?.auth_state().await.ok()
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

    let check =
        move || access.login().is_some_and(|(user, password)| stored_auth::accepts_root_login(&stored, user, password));
    let is_accepted = tokio::task::spawn_blocking(check).await.unwrap_or(false);
    (!is_accepted).then(|| {
        format!(
            "The console resets the etcd user {user} to the password that the console uses now, with the role root."
        )
    })
}
