//! Finds the endpoints of former members, and probes whether etcd serves clients there again. Changes nothing.

use crate::error::CallError;
use crate::plan::effect::MemberTarget;
use crate::planner::Planner;
use crate::planner::route;
use quorate_domain::clusters::ClusterRecord;
use quorate_etcd::{Access, MemberClient, MemberEndpoint};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(2);

/// The members with a registered host that stored plans name, once for each client URL. A plan that removes a member
/// also names that member. The plans are searched as JSON, because many kinds of effect name members.
pub fn members_in_plans(plans: &[String]) -> Vec<MemberTarget> {
    let mut members = Vec::new();
    for plan in plans {
        collect(&serde_json::from_str::<Value>(plan).unwrap_or_default(), &mut members);
    }
    members
}

fn collect(value: &Value, members: &mut Vec<MemberTarget>) {
    match value {
        Value::Object(fields) if fields.contains_key("client_url") => {
            if let Ok(member) = MemberTarget::deserialize(value)
                && member.host.is_some()
                && members.iter().all(|known| known.client_url != member.client_url)
            {
                members.push(member);
            }
        }
        Value::Object(fields) => fields.values().for_each(|field| collect(field, members)),
        Value::Array(items) => items.iter().for_each(|item| collect(item, members)),
        _ => {}
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Whether an etcd server responds at the client URL of a former member of `record`.
    pub async fn serves_etcd(&self, record: &ClusterRecord, member: &MemberTarget) -> Result<bool, CallError> {
        let host = member.host.clone();
        let host = host.map(|id| async move { self.connect(&id, &member.name).await.map_err(CallError::from) });
        let via =
            Box::pin(route::transport(record.reach, &member.client_url, member.container.as_deref(), host)).await?;
        // The server is unknown, so it must not receive the cluster's password.
        let access = match &record.access {
            Some(id) => self.secrets.credentials(id).await?.with_login_of(&Access::default()),
            None => Access::default(),
        };
        let endpoint = MemberEndpoint { url: member.client_url.clone(), via, access };
        let client = MemberClient::connect(&endpoint).map_err(CallError::from)?;
        match client.status(DEADLINE).await {
            Err(error @ quorate_etcd::EtcdError::Deadline { .. }) => Err(error.into()),
            result => Ok(result.err().is_none_or(|error| error.is_auth_error())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::remove_member;

    #[test]
    fn members_are_extracted_from_removal_plans_without_duplicates() {
        let plan = serde_json::to_string(&remove_member::tests::sample_plan()).expect("JSON");
        let names: Vec<String> =
            members_in_plans(&[plan.clone(), plan]).into_iter().map(|member| member.name).collect();
        for name in ["lab1", "lab2", "lab3"] {
            assert_eq!(names.iter().filter(|named| *named == name).count(), 1, "{names:?}");
        }
    }
}
