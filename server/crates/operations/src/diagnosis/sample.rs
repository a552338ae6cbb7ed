//! Sample inspections for planner tests.

use super::InspectedMember;
use crate::inspection::Inspection;
use crate::shared::membership::sample;
use quorate_rules::monitoring::diagnosis::MemberDiagnosis;

/// The members of `membership::sample::context(3, &[])`, stopped and without faults.
pub(crate) fn stopped_members() -> Vec<InspectedMember> {
    let members = sample::context(3, &[]).members.into_iter().map(|member| InspectedMember {
        diagnosis: MemberDiagnosis { member: member.name(), ..MemberDiagnosis::default() },
        record: member.record.unwrap(),
        inspection: Inspection { tls: Ok(Default::default()), process: Ok(Default::default()), ..member.inspection },
    });
    members.collect()
}
