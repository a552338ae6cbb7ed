//! Declares what the text of each action's audit entries can name. An action that is not declared can name anything, so
//! a reader with key rules never sees its text, and a reader with hidden clusters sees only their own entries of it.

use quorate_domain::Action;
use quorate_domain::auth::key_rules::is_key_action;

/// The most that the object and the detail of an entry can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// No cluster and no key.
    Console,
    /// Any cluster, but no key.
    AnyCluster,
    /// The cluster of the object, but no key.
    Cluster,
    /// The cluster and the key of the object, but no other key.
    Key,
    /// The cluster of the object, and any of its keys.
    ClusterKeys,
}

impl Content {
    pub fn actions(self) -> Vec<String> {
        let permits = Action::ALL.into_iter().filter(|action| match self {
            Self::Cluster => !is_key_action(*action),
            // The reason for a denial lists the prefixes that the user may use.
            Self::ClusterKeys => is_key_action(*action),
            _ => false,
        });
        self.names().split_whitespace().map(str::to_owned).chain(permits.map(denial_audit_action)).collect()
    }

    fn names(self) -> &'static str {
        match self {
            Self::Console => {
                "audit.chain checklist.confirm checklist.dismiss credentials.keep secrets.rotate
                 console.backup console.backup_delete console.confirm_restore console.default_vault console.schedule
                 host.add host.cancel_check host.check host.edit host.fetch_keys host.forget host.known_hosts host.labels
                 host.place_key host.sudo_password host.trust host_ca.add host_ca.remove
                 ssh_key.add ssh_key.delete ssh_key.renew ssh_key.return
                 invite.open invite.redeem setup.redeem settings.login_policy
                 second_factor.enrol second_factor.remove second_factor.renew_codes second_factor.reset
                 session.end session.end_all session.end_others session.login session.logout session.password
                 session.reauthenticate token.confirm token.revoke token.use
                 user.add user.add_service user.change_password user.delete user.disable user.enable user.invite
                 user.reset_password user.set_password user.set_role user.unlock user.withdraw
                 vault.change_keys vault.confirm_identity vault.create vault.delete vault.download_identity vault.edit
                 vault.generate_identity vault.move vault.scan"
            }
            Self::AnyCluster => {
                "ca.inherit cluster.attach_snapshots cluster.inherit_restrictions console.correct_dates console.restore
                 filter.delete filter.save host.begin_maintenance host.check_many host.end_maintenance
                 host_task.forget host_task.void notification.drop notification_channel.create
                 notification_channel.delete notification_channel.edit notification_channel.test
                 settings.single_sign_on token.create user.cluster_roles vault.catalog"
            }
            Self::Cluster => {
                "approval.approve approval.expire approval.reject approval.request approval.void approval.withdraw
                 ca.create ca.import client_certificate.issue client_certificate.retire
                 member_certificate.delete member_certificate.upload
                 cluster.accept_changes cluster.auto_reclaim cluster.auto_renew cluster.connection cluster.default_vault
                 cluster.finding_settings cluster.forget cluster.labels cluster.managed_by cluster.member_host
                 cluster.analyze cluster.rename cluster.take_over_snapshots
                 continuous_backup.disable continuous_backup.discard continuous_backup.enable continuous_backup.move
                 defrag_schedule.delete defrag_schedule.set drill.cancel log.delete log.detach maintenance.begin maintenance.end
                 operation.cancel operation.hand_over operation.plan operation.proceed operation.retry operation.skip
                 operation.start operation.stuck operation.suspend operation.undo
                 schedule.create schedule.delete schedule.edit
                 snapshot.build snapshot.bundle snapshot.cancel snapshot.check snapshot.delete snapshot.detach
                 snapshot.download snapshot.download_start snapshot.drill snapshot.encrypt snapshot.open snapshot.protect
                 snapshot.analyze snapshot.take snapshot.take_up snapshot.unprotect snapshot.upload
                 two_person_rule.off two_person_rule.on two_person_rule.override"
            }
            Self::Key => {
                "cluster.accept_loss cluster.mark_queue cluster.unmark_queue key.delete key.delete_prefix key.export
                 key.export_start key.import key.put key.restore key.reveal key.undo_changes"
            }
            Self::ClusterKeys => {
                "application.add application.credentials application.end_credentials
                 etcd_role.delete etcd_role.put etcd_user.delete etcd_user.put
                 key.download key.download_start key.drop_file key.move key.settings key.upload
                 lease.grant lease.keep_alive lease.revoke silence.create silence.end snapshot.release"
            }
        }
    }
}

/// Returns the audit action name for a denied permit.
pub fn denial_audit_action(action: Action) -> String {
    match serde_json::to_value(action) {
        Ok(serde_json::Value::String(name)) => format!("permit.{name}"),
        _ => "permit".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::Content::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_action_is_declared_once() {
        let all = [Console, AnyCluster, Cluster, Key, ClusterKeys].map(|content| content.actions()).concat();
        assert_eq!(BTreeSet::from_iter(&all).len(), all.len());
        assert!(ClusterKeys.actions().contains(&"permit.read_values".to_owned()));
    }
}
