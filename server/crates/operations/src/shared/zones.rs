//! Warns if a plan leaves the quorum dependent on one zone.

use crate::error::PlanError;
use crate::plan::{Plan, Warning, final_members};
use crate::planner::Planner;
use quorate_rules::clusters::zones::{critical_among, spread_advice, zone_of};

impl Planner {
    pub(crate) async fn add_zone_warning(&self, plan: &mut Plan) -> Result<(), PlanError> {
        let mut hosts = Vec::new();
        for member in final_members(plan).unwrap_or_default() {
            hosts.push(self.host_of(&member).await?);
        }

        let placed = hosts.iter().map(|host| zone_of(&host.as_ref()?.labels));
        let zones = critical_among(placed.clone()).join(" or ");
        if !zones.is_empty() {
            let advice = spread_advice(placed.flatten());
            plan.warnings.push(Warning::Risk(format!(
                "With these members as voters, losing the zone {zones} loses quorum. {advice}"
            )));
        }
        Ok(())
    }
}
