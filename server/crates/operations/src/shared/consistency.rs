//! Compares the data of members, and adds that comparison to each plan that makes a member copy from the others.

use crate::error::CallError;
use crate::plan::effect::{Action, ClusterTarget, Effect, MemberCall, MemberTarget, SpaceCall};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::planner::open_clients;
use futures::future::join_all;
use quorate_domain::MemberId;
use quorate_domain::clusters::consistency::{ConsistencyReport, ConsistencyVerdict, MemberHash};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::{EtcdError, KvHash, MemberClient, Range};
use std::time::{Duration, Instant};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// etcd finishes a hash even after its caller has left, so giving up early would only lose the result. The connection's
/// keep-alive pings detect a dead or frozen member within seconds.
pub(crate) const HASH_TIMEOUT: Duration = quorate_domain::etcd::progress::MAX_WAIT;
/// A plan must be ready within one HTTP request.
const PLAN_TIMEOUT: Duration = Duration::from_secs(45);
/// A compaction makes hashes incomparable, and a difference must show twice.
const MAX_ATTEMPTS: usize = 4;
/// How often the revisions of differing members are read, in search of a moment without writes.
const MAX_REVISION_PASSES: usize = 30;

pub(crate) const CHOOSE_SOURCE: &str = "Run Check consistency on the Maintenance tab, and choose the member whose data is kept (source of repair_corruption)";

/// A member during one attempt. After a failed request, it gets no further ones.
#[derive(Clone)]
struct Participant {
    row: MemberHash,
    client: Option<MemberClient>,
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Compares the hashes of all voting members. Changes nothing.
    ///
    /// # Errors
    /// The cluster has no quorum.
    pub async fn compare_hashes(&self, cluster: &ClusterTarget) -> Result<ConsistencyReport, CallError> {
        let observation = self.observe(cluster).await?;
        let mut voters = Vec::new();
        for member in observation.list.members.iter().filter(|member| !member.is_learner) {
            let client = match observation.targets.get(&member.id) {
                Some(target) => self.client(cluster, target).await,
                None => Err(observation.errors.get(&member.id).cloned().unwrap_or_default().into()),
            };
            voters.push(Participant::new(member.id, &member.name, client));
        }
        Ok(compare(&voters).await)
    }

    /// Compares exactly the members of `sources`, so that a dead member causes no wait. The report has no member IDs.
    pub(crate) async fn compare_sources(&self, sources: &ClusterTarget) -> ConsistencyReport {
        let connect = |member| async move {
            let is_open = open_clients::get(sources, member).is_some();
            let mut participant = Participant::new(MemberId(0), &member.name, self.client(sources, member).await);
            // The comparison asks one member after another, so connect to all of them first.
            if !is_open {
                participant.revision().await;
            }
            participant
        };
        compare(&join_all(Vec::from_iter(sources.members.iter().map(connect))).await).await
    }

    /// If `plan` adds a member, checks that the possible sources of its data agree: now, before the first removal and
    /// before the first addition.
    pub(crate) async fn check_sources(&self, kind: OperationKind, plan: &mut Plan) {
        // A repair chooses among members that are known to differ.
        let is_guard = |effect: &Effect| matches!(effect, Effect::Space { call: SpaceCall::CompareSources { .. }, .. });
        if let Some(sources) = sources_of(plan)
            && kind != OperationKind::RepairCorruption
            && !plan.effects().any(is_guard)
        {
            self.compare_for_plan(sources).await.add_to(kind, plan);
        }
    }

    /// A planner that knows its sources early can call this beside its other readings.
    pub(crate) async fn compare_for_plan(&self, sources: ClusterTarget) -> SourceComparison {
        let check = tokio::time::timeout(PLAN_TIMEOUT, self.compare_sources(&sources)).await.ok().map(source_check);
        SourceComparison { sources, check }
    }
}

pub(crate) struct SourceComparison {
    sources: ClusterTarget,
    /// `None` if the comparison is left to the guard, which gives the same digest as a passed check.
    check: Option<Check>,
}

impl SourceComparison {
    /// Does nothing if `plan` copies from other members than the compared ones.
    pub(crate) fn add_to(self, kind: OperationKind, plan: &mut Plan) {
        let Self { sources, check } = self;
        if sources_of(plan).as_ref() != Some(&sources) {
            return;
        }
        if check.is_none() {
            let warning = "Comparing the members' data takes too long for a review. The operation compares it before the \
                           membership changes, and pauses if it differs. Clients can stall during the comparison";
            plan.warnings.push(Warning::Cost(warning.into()));
        }
        let accept_incomplete = check.as_ref().is_some_and(|check| check.verdict == Verdict::Warn);
        plan.checks.extend(check);

        let call = SpaceCall::CompareSources { accept_incomplete };
        let guard = Action::from(Effect::Space { cluster: sources, call });
        let is_removal = |effect: &Effect| matches!(effect, Effect::Member { call: MemberCall::Remove(_), .. });
        // A move removes members only after the copies.
        let changes = [is_removal, |effect: &Effect| added_member(effect).is_some()];
        for is_guarded in changes.into_iter().skip(usize::from(kind == OperationKind::MoveMembers)) {
            let mut lanes = plan.steps.iter_mut().flat_map(|step| &mut step.lanes);
            if let Some(lane) = lanes.find(|lane| lane.actions.iter().any(|action| is_guarded(&action.effect))) {
                lane.actions.insert(0, guard.clone());
            }
        }
    }
}

fn source_check(report: ConsistencyReport) -> Check {
    let (verdict, advice) = match report.verdict {
        ConsistencyVerdict::Consistent => (Verdict::Pass, ""),
        ConsistencyVerdict::Incomplete => {
            (Verdict::Warn, "The members' data could not be compared. Check it with etcdctl endpoint hashkv --cluster")
        }
        ConsistencyVerdict::Diverged | ConsistencyVerdict::NoMajority => (Verdict::Fail, CHOOSE_SOURCE),
    };
    Check::new(CheckKind::Consistency, "", verdict, report.summary(), advice)
}

fn added_member(effect: &Effect) -> Option<&String> {
    match effect {
        Effect::Member { call: MemberCall::AddLearner(member), .. } => Some(&member.name),
        _ => None,
    }
}

/// The working members that stay, if the plan adds a member and there are several to compare.
fn sources_of(plan: &Plan) -> Option<ClusterTarget> {
    let added: Vec<&String> = plan.effects().filter_map(added_member).collect();
    let (cluster, down) = crate::plan::final_health_check_target(plan)?;
    // The sources of a move do not stay.
    let mut before_joins = plan.effects().filter_map(|effect| match effect {
        Effect::Member { cluster, call: MemberCall::AddLearner(_), .. } => Some(cluster),
        _ => None,
    });
    let cluster = before_joins.next().filter(|_| plan.kind() == Some(OperationKind::MoveMembers)).unwrap_or(cluster);

    let is_source = |member: &&MemberTarget| !added.contains(&&member.name) && !down.contains(&member.name);
    let members: Vec<MemberTarget> = cluster.members.iter().filter(is_source).cloned().collect();
    (!added.is_empty() && members.len() > 1).then(|| ClusterTarget { members, ..cluster.clone() })
}

async fn compare(members: &[Participant]) -> ConsistencyReport {
    let mut has_differed = false;
    for _ in 0..MAX_ATTEMPTS {
        let passes = if has_differed { MAX_REVISION_PASSES } else { 1 };
        match attempt(members.to_vec(), passes).await {
            Some(report) if has_differed || !report.has_difference() => return report,
            Some(_) => has_differed = true,
            None => {}
        }
    }

    let undecided = |member: &Participant| MemberHash {
        error: "the compact revisions keep differing".into(),
        ..member.row.clone()
    };
    ConsistencyReport::compare(JsonU64(0), members.iter().map(undecided).collect())
}

/// Returns `None` if the hashes cover different revisions.
async fn attempt(mut members: Vec<Participant>, passes: usize) -> Option<ConsistencyReport> {
    let (revision, exact_revisions) = measure_revisions(&mut members, passes).await;

    // These reads are linearizable, so each intact member has the revision afterwards. Do not request a hash at the
    // compact revision: etcd 3.4 rejects the request, and later versions return a cached hash unless they have restarted.
    let reads: Vec<_> = members.iter_mut().map(|member| member.is_compacted_to(revision)).collect();
    let is_compacted = join_all(reads).await.contains(&true);

    // One member at a time, so that a quorum of undisturbed members remains.
    let mut ranges = Vec::new();
    for member in &mut members {
        let Some(client) = &member.client else { continue };
        let started = Instant::now();
        match client.hash_kv((!is_compacted).then_some(revision), HASH_TIMEOUT).await {
            Ok(KvHash { hash, compact_revision, revision: hashed }) => {
                (member.row.hash, member.row.compact_revision) = (Some(hash), compact_revision);
                member.row.hash_millis = u32::try_from(started.elapsed().as_millis()).unwrap_or(u32::MAX);
                member.row.lacks_revision = hashed < revision;
                ranges.push((compact_revision, hashed));
            }
            Err(error) if error.is_compacted() => return None,
            Err(error) => {
                (member.row.lacks_revision, member.row.error) = (error.is_future_revision(), error.to_string())
            }
        }
    }

    // A member that lacks revisions also rejects compactions, so its range need not match.
    let has_gap = members.iter().any(|member| member.row.lacks_revision || member.row.missing_revisions.0 > 0);
    let report = ConsistencyReport::compare(revision, members.into_iter().map(|member| member.row).collect());
    (has_gap || ranges.windows(2).all(|pair| pair[0] == pair[1]))
        .then_some(ConsistencyReport { exact_revisions, ..report })
}

/// Reads the members' revisions one after another. A linearizable read cannot return a lower revision than an earlier
/// one, so a lower one proves missing writes. Returns the highest revision, and whether two passes were equal.
async fn measure_revisions(members: &mut [Participant], passes: usize) -> (JsonU64, bool) {
    let (mut highest, mut previous) = (0, Vec::new());
    for _ in 0..passes {
        let mut revisions = Vec::new();
        for member in members.iter_mut() {
            let Some(revision) = member.revision().await else { continue };
            highest = revision.max(highest);
            member.row.missing_revisions = member.row.missing_revisions.max(JsonU64(highest - revision));
            revisions.push(revision);
        }
        if revisions == previous {
            return (JsonU64(highest), true);
        }
        previous = revisions;
    }
    (JsonU64(highest), false)
}

impl Participant {
    fn new(id: MemberId, name: &str, client: Result<MemberClient, CallError>) -> Self {
        let row = MemberHash {
            id,
            name: name.to_owned(),
            hash: None,
            compact_revision: JsonU64(0),
            error: client.as_ref().err().map(ToString::to_string).unwrap_or_default(),
            lacks_revision: false,
            differs: false,
            missing_revisions: JsonU64(0),
            hash_millis: 0,
        };
        Self { row, client: client.ok() }
    }

    fn accept<T>(&mut self, result: Result<T, EtcdError>) -> Option<T> {
        result.map_err(|error| (self.client, self.row.error) = (None, error.to_string())).ok()
    }

    async fn revision(&mut self) -> Option<u64> {
        let range = Range { count_only: true, ..Range::single("health") };
        let reply = self.client.as_ref()?.range(&range, READ_TIMEOUT).await;
        Some(self.accept(reply)?.revision.unsigned_abs())
    }

    async fn is_compacted_to(&mut self, revision: JsonU64) -> bool {
        let Some(client) = &self.client else { return false };
        let result = client.is_compacted_to(revision, READ_TIMEOUT).await;
        self.accept(result) == Some(true)
    }
}
