//! Checks and cleans up v2 data before an upgrade to etcd 3.6, which does not start with keys in the v2 store or with
//! v2 requests in the WAL.

use super::{REQUEST_TIMEOUT, v2_files};
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::effect::{Action, Condition, Effect, Run};
use crate::plan::steps::undo_dir;
use crate::plan::{Lane, Step};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use quorate_domain::etcd::settings;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::acceptance::BROKEN_CLIENTS;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::V2Store;
use std::collections::BTreeSet;

/// The first 3.6 release with `--v2-deprecation=write-only-skip-check`.
const FIRST_WITH_SKIP_CHECK: Version = Version::new(3, 6, 13);
const MAX_NAMES_SHOWN: usize = 5;

/// Runs `etcdutl check v2store` on a copy of the Raft snapshots, because etcdutl deletes and renames files in their
/// directory. `$4` is an etcdutl error message that counts as success.
const CHECK_SCRIPT: &str = r#"copy=$(mktemp -d) && trap 'rm -rf -- "$copy"' EXIT && mkdir -p "$copy/member/snap" || exit
cp -- "$2"/member/snap/*.snap "$copy/member/snap" 2>/dev/null
found=$("$1" check v2store --data-dir "$copy" --wal-dir "$3" 2>&1) || printf '%s\n' "$found" | grep -qxF "Error: $4" ||
  { printf '%s\n' "$found" >&2; exit 1; }"#;

#[derive(Debug, Default)]
pub(crate) struct V2CleanupPlan {
    pub checks: Vec<Check>,
    /// Whether 3.6 discards the v2 store: it has only empty directories, or the user has accepted the loss.
    discard_v2_store: bool,
}

pub(crate) async fn plan_v2_cleanup(
    planner: &Planner,
    context: &PlanningContext,
    path: &[Version],
    overridden: bool,
) -> V2CleanupPlan {
    let first_3_6_release = path.iter().copied().find(|next| next.minor == 6 && context.version().minor < 6);
    let Some((first_3_6_release, observed)) = first_3_6_release.zip(context.observation.as_ref().ok()) else {
        return V2CleanupPlan::default();
    };
    for target in observed.targets.values() {
        if let Ok(client) = planner.client(&context.target(), target).await
            && let Some(store) = client.v2_store(REQUEST_TIMEOUT).await
        {
            return evaluate_v2_store(&store, first_3_6_release, overridden);
        }
    }
    // All members have the same v2 store, so the files of one member are enough.
    let readable = context
        .members
        .iter()
        .find_map(|member| Some((member, member.connection.as_ref()?, member.config.as_ref().ok()?)));
    let Some((member, host, config)) = readable else { return V2CleanupPlan::default() };
    match v2_files::read(host, &directories(member, config)).await {
        Ok(store) => evaluate_v2_store(&store, first_3_6_release, overridden),
        Err(error) => {
            let message = format!("cannot search the data directory for v2 keys: {error}");
            let advice = "The operation runs etcdutl check v2store before 3.6 starts, and pauses if v2 keys exist";
            V2CleanupPlan {
                checks: vec![Check::new(CheckKind::V2Data, member.name(), Verdict::Warn, message, advice)],
                discard_v2_store: false,
            }
        }
    }
}

fn evaluate_v2_store(store: &V2Store, first_3_6_release: Version, overridden: bool) -> V2CleanupPlan {
    let check = |verdict, message: String, advice: &str| Check::new(CheckKind::V2Data, "", verdict, message, advice);
    let mut checks = vec![if store.keys.is_empty() {
        check(Verdict::Pass, "the v2 store has no keys".into(), "")
    } else {
        let message =
            format!("etcd 3.6 removes the v2 API and its keys. The v2 store has {}", describe_keys(&store.keys));
        let advice = "Move these clients to the v3 API (Patroni: replace the etcd section with etcd3). Then delete the \
                      keys with ETCDCTL_API=2 etcdctl rm --recursive, which needs enable-v2. Snapshots do not contain them";
        BROKEN_CLIENTS.apply(check(Verdict::Fail, message, advice), overridden)
    }];
    if store.used && first_3_6_release < FIRST_WITH_SKIP_CHECK {
        let message =
            format!("the v2 store was used, and etcd {first_3_6_release} cannot discard its remaining contents");
        checks.push(check(Verdict::Fail, message, &format!("Upgrade to etcd {FIRST_WITH_SKIP_CHECK} or later")));
    }
    V2CleanupPlan { checks, discard_v2_store: store.used }
}

fn describe_keys(keys: &[String]) -> String {
    let top_level: BTreeSet<&str> =
        keys.iter().map(|key| key.match_indices('/').nth(1).map_or(&key[..], |(at, _)| &key[..=at])).collect();
    let more = (top_level.len() > MAX_NAMES_SHOWN).then_some("…");
    let names = top_level.into_iter().take(MAX_NAMES_SHOWN).chain(more).collect::<Vec<_>>().join(", ");
    format!("{} {}: {names}", keys.len(), if keys.len() == 1 { "key" } else { "keys" })
}

fn directories(member: &ClusterMember, config: &MemberConfig) -> [String; 2] {
    v2_files::directories(config, member.record.as_ref().map_or("", |record| &record.data_dir))
}

impl V2CleanupPlan {
    /// The settings that a member needs on 3.6, after its other settings are translated.
    pub fn settings(&self) -> Vec<SettingChange<'static>> {
        self.discard_v2_store.then(|| ("v2-deprecation", Some("write-only-skip-check".into()))).into_iter().collect()
    }

    /// Disables the v2 API of a member and updates `config`; `None` if it is disabled already. This must happen on all
    /// members before any cleanup: while the API is enabled, each `/health` request adds a v2 entry to the Raft log.
    pub fn disable_v2_api_step(
        &self,
        context: &PlanningContext,
        member: &ClusterMember,
        config: &mut MemberConfig,
        token: &str,
    ) -> Result<Option<Step>, String> {
        if config.get("enable-v2").is_none_or(|enabled| !settings::is_true(enabled)) {
            return Ok(None);
        }
        // Use a separate token, so that this step keeps its own backups of the configuration files and the rollback
        // restores each version in order.
        let (after, token) = (config.with(&[("enable-v2", None)])?, format!("{token}-v2-api"));
        let files = after.write(config, &token);
        *config = after;
        let name = ("disable_v2", format!("Disable the v2 API on {}", member.name()));
        membership::write_and_restart_step(context, member, files, name, &token).map(Some)
    }

    /// Verifies a member that runs 3.5.32 or later with `config`. If its WAL has v2 requests, a restart with
    /// `snapshot-count=1` forces a Raft snapshot, so that they are never replayed. A second restart restores `config`.
    pub fn cleanup_step(
        &self,
        context: &PlanningContext,
        member: &ClusterMember,
        config: &MemberConfig,
        etcdutl: &str,
        token: &str,
    ) -> Result<Step, String> {
        let name = member.name();
        let [data, wal] = directories(member, config);
        let tolerated_error = if self.discard_v2_store { "detected custom content in v2store" } else { "none" };
        let check = ["/bin/sh", "-c", CHECK_SCRIPT, "sh", etcdutl, &data, &wal, tolerated_error];
        let token = format!("{token}-v2");
        let marker = format!("{}/in-progress", undo_dir(&token));
        let files = config.with(&[("snapshot-count", Some("1".into()))])?.write(config, &token);
        let (guard, restart) = membership::guarded_restart(context, member);
        let run = |argv: &[&str]| vec![Action::from(Run::new(argv.iter().copied()))];
        let restore_config =
            [files.undo, membership::skip_if_member_down(&guard, member), restart.clone(), run(&["rm", "-f", &marker])]
                .concat();
        let verify = Effect::Guard {
            condition: Condition::succeeds(check),
            otherwise: format!(
                "{name} still has v2 data after a forced Raft snapshot. Stop all v2 clients, delete their keys, and retry"
            ),
        };
        let create_marker = run(&["install", "-D", "/dev/null", &marker]);
        // The marker keeps a resumed step from being skipped while the temporary setting is in place.
        let unless_in_progress = ["/bin/sh", "-c", "test ! -e \"$0\" && exec \"$@\"", &marker];
        let lane = Lane {
            location: member.location().ok_or("host not reachable")?,
            unless: Some(Condition::succeeds(unless_in_progress.into_iter().chain(check))),
            actions: [guard, create_marker, files.actions, restart, restore_config.clone(), vec![verify.into()]]
                .concat(),
            undo: restore_config,
            rolls_back: true,
            undo_unless: Some(Condition::absent(&marker)),
            diagnose: vec![Run::new(check), config.service().log_tail_command()],
        };
        let title = format!("Check {name} for v2 data, and remove deleted v2 keys from its WAL");
        Ok(Step::new(format!("check_v2_{name}"), title, vec![lane]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_v2_keys_fail_the_check_and_are_listed() {
        let keys = ["/flag", "/service/pg/initialize", "/service/pg/leader"].map(String::from).into();
        let (live, current) = (V2Store { keys, used: true }, Version::new(3, 6, 17));
        let verdicts = |store: &V2Store, first_3_6_release, overridden| -> Vec<Verdict> {
            evaluate_v2_store(store, first_3_6_release, overridden).checks.iter().map(|check| check.verdict).collect()
        };
        assert_eq!(verdicts(&live, current, false), [Verdict::Fail]);
        assert_eq!(verdicts(&live, current, true), [Verdict::Warn]);
        assert_eq!(verdicts(&live, Version::new(3, 6, 11), true), [Verdict::Warn, Verdict::Fail]);
        assert_eq!(describe_keys(&live.keys), "3 keys: /flag, /service/");

        let empty_directories = V2Store { keys: Vec::new(), used: true };
        assert_eq!(verdicts(&empty_directories, current, false), [Verdict::Pass]);
        assert_eq!(evaluate_v2_store(&empty_directories, current, false).settings().len(), 1);
        assert_eq!(evaluate_v2_store(&V2Store::default(), current, false).settings(), []);
    }
}
