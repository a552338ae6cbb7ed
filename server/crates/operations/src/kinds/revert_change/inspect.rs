//! Reads the files, the data and the member lists that the decision needs.

use super::decision::{Decision, Found, Inputs, StoredList, Target, future_files};
use super::host;
use crate::diagnosis::InspectedMember;
use crate::diagnosis::known_good::FileSet;
use crate::error::CallError;
use crate::inspection::{Directories, survivor};
use crate::plan::config::FileRevert;
use futures::future::join_all;
use quorate_rules::operations::revert::rule::StoredData;

impl Inputs<'_> {
    pub async fn decide(&self) -> Decision {
        let (targets, mut refusals) = self.targets();
        let reads =
            self.members.iter().map(|member| Box::pin(self.read(member, targets.get(&member.record.name).copied())));
        let mut found = Vec::new();
        for (member, result) in self.members.iter().zip(join_all(Vec::from_iter(reads)).await) {
            match result {
                Ok(read) => found.extend(read),
                Err(error) if targets.contains_key(&member.record.name) => {
                    refusals.push((member.record.name.clone(), error.into()));
                }
                Err(_) => {}
            }
        }

        let stored = if self.needs_stored_lists(&found) { Box::pin(stored_lists(&found)).await } else { Vec::new() };
        let (membership, roles) = self.membership(&stored);
        let voting = self.voting(&found, membership.as_ref().ok(), &roles);
        let files: Vec<(&String, FileSet)> = found.iter().map(|one| (one.name(), future_files(one, &voting))).collect();
        let mut reverts = Vec::new();
        for one in &found {
            let Some((target, file_revert)) = &one.revert else { continue };
            let peers = files.iter().filter(|(name, _)| *name != one.name()).map(|(_, files)| files).collect();
            let result = match &membership {
                Ok(membership) => Box::pin(self.revert(one, (*target, file_revert), membership, peers, &voting)).await,
                Err(reason) => Err((*reason).into()),
            };
            match result {
                Ok(revert) => reverts.push(revert),
                Err(refusal) => refusals.push((one.name().clone(), refusal)),
            }
        }
        Decision { reverts, refusals, voting, roles }
    }

    async fn read<'s>(
        &'s self,
        member: &'s InspectedMember,
        target: Option<Target<'s>>,
    ) -> Result<Option<Found<'s>>, CallError> {
        let Some(process) = member.inspection.process() else { return Ok(None) };
        let (host, present) = (host::of(member)?, member.inspection.config());
        let revert = match target {
            Some(target) => {
                Some((target, FileRevert::read(host, &member.record.layout, &target.set.files.config).await?))
            }
            None => None,
        };
        let Some(config) = revert.as_ref().map(|(_, file_revert)| &file_revert.known_good).or(present) else {
            return Ok(None);
        };

        let (directories, pid) = (Directories::of(config), process.pid);
        let is_open = host::is_open(host, &directories, pid).await?;
        let served = self.status(member).map(|reply| StoredData {
            cluster: format!("{:x}", reply.cluster_id),
            is_intact: true,
            revision: Some(reply.status.revision.0),
            is_open: true,
            index: reply.status.raft_index.0,
            database_bytes: reply.status.db_size.0,
        });
        let (data, other_data) = match (served, present.map(Directories::of).filter(|other| *other != directories)) {
            (Some(served), _) if is_open => (Some(served), None),
            (Some(served), _) => (host::data(host, &directories, false).await?, Some(served)),
            (None, Some(other)) if !is_open => {
                let is_other_open = host::is_open(host, &other, pid).await?;
                (host::data(host, &directories, false).await?, host::data(host, &other, is_other_open).await?)
            }
            (None, _) => (host::data(host, &directories, is_open).await?, None),
        };
        Ok(Some(Found { member, present, revert, directories, data, other_data }))
    }
}

/// The member lists in the intact databases.
async fn stored_lists(found: &[Found<'_>]) -> Vec<StoredList> {
    let mut lists = Vec::new();
    for one in found {
        let Some(data) = one.data.as_ref().filter(|data| data.is_intact) else { continue };
        let Ok(host) = host::of(one.member) else { continue };
        let members = survivor::stored_members(host, &one.directories.data).await.unwrap_or_default();
        lists.extend((!members.is_empty()).then(|| (data.cluster.clone(), members)));
    }
    lists
}
