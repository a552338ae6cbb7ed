//! Everything that the rules for causes read about one member.

use super::{Cause, ExpectedMemberState, MemberDiagnosis, MemberInspection, Trial, causes, partial};
use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::etcd::version::Version;
use quorate_domain::redaction::{hide_misplaced_values, key_data, redact_setting};
use serde::{Deserialize, Serialize};

/// An inspection with the owned fields of [`ExpectedMemberState`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInput {
    pub inspection: MemberInspection,
    pub trial: Option<Trial>,
    pub member: ClusterMemberRecord,
    pub healthy: bool,
    pub version: Version,
    pub cluster_id: Option<String>,
    pub foreign_cluster: Option<(String, bool)>,
    pub can_renew: bool,
    pub has_peers: bool,
    pub now: Timestamp,
}

impl MemberInput {
    pub fn causes(&self) -> Vec<Cause> {
        let Self { healthy, version, can_renew, has_peers, now, .. } = *self;
        let foreign_cluster = self.foreign_cluster.as_ref().map(|(id, has_leader)| (id.as_str(), *has_leader));
        let (member, cluster_id) = (&self.member, self.cluster_id.as_deref());
        let expected =
            ExpectedMemberState { member, healthy, version, cluster_id, foreign_cluster, can_renew, has_peers, now };

        let mut diagnosis = MemberDiagnosis { causes: causes(&self.inspection, &expected), ..Default::default() };
        if let (Some(trial), Ok(next), Some(running)) = (&self.trial, &self.inspection.next, &self.inspection.running) {
            diagnosis.add_trial(trial, next, &running.settings);
            partial::withhold(&mut diagnosis.causes, partial::changed_settings(&self.inspection, member, healthy));
        }
        diagnosis.causes
    }

    pub(crate) fn redacted(&self) -> Self {
        let mut input = self.clone();
        let MemberInspection { running, next, log, file_log, .. } = &mut input.inspection;

        if let Ok(next) = next {
            for line in log.iter_mut().chain(file_log.iter_mut()) {
                line.text = hide_misplaced_values(&line.text, &next.settings);
            }
        }

        let settings = running.iter_mut().map(|running| &mut running.settings);
        for (name, value) in settings.chain(next.iter_mut().map(|next| &mut next.settings)).flatten() {
            *value = redact_setting(name, value);
        }

        for lines in [log, file_log] {
            let texts: Vec<&str> = lines.iter().map(|line| line.text.as_str()).collect();
            let redacted = Vec::from_iter(key_data::redact_log_lines(&texts));
            lines.iter_mut().zip(redacted).for_each(|(line, text)| line.text = text);
        }
        input
    }
}
