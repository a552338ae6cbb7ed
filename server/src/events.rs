//! The event streams: one a tab at `/events` (cookie), one an operation under `/api/v1` (token). Invariant: a stream
//! ends within five seconds of the end of what it was opened with, at once when the process stops, and says nothing more after the
//! moment at which a token ends; it never counts as activity; a message that the role in its cluster does not let see is not sent.

use crate::{
    api::{
        caller::{Caller, Params},
        problem::ApiProblem,
    },
    session::{self, PublicSessionId, SessionActor},
    state::AppState,
};
use axum::{
    Extension,
    extract::State,
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream};
use http::HeaderMap;
use quorate_core::{
    Console, CoreError,
    actor::Actor,
    live::{LiveSubscription, SerializedMessage},
    permit::{Permit, act},
};
use quorate_domain::{
    Action, ClusterId, OperationId, Problem, Rights, Scope, Timestamp,
    json_u64::JsonU64,
    keys::{Key, KeyWatchEvents},
    live::LiveMessage,
};
use serde::Deserialize;
use std::{
    collections::{HashMap, VecDeque},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::mpsc,
    time::{Instant, Interval, MissedTickBehavior, interval_at, sleep},
};
use tokio_util::sync::CancellationToken;

/// How often a stream asks whether it may go on.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A comment this often keeps proxies from closing a silent stream.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// After it said something a stream gathers for so long, and at most so many events.
const BATCH_DELAY: Duration = Duration::from_millis(20);
const MAX_BATCH_SIZE: usize = 64;

/// What a tab wants besides the picture of everything.
#[derive(Debug, Deserialize)]
pub struct EventsQuery {
    /// The operation whose output it shows.
    pub operation: Option<OperationId>,
    /// The cluster whose journals it reads along with.
    pub journals: Option<ClusterId>,
    /// The cluster whose keys it watches.
    pub keys: Option<ClusterId>,
    /// Only keys that start with this, escaped; all of them without.
    #[serde(default)]
    pub key_prefix: Key,
    /// The last line of the operation's output that the tab has.
    #[serde(default)]
    pub after: i64,
    /// Send a `delta` event instead of a full cluster view when only numbers changed.
    #[serde(default)]
    pub deltas: bool,
}

/// `GET /events`: the one stream of a tab.
pub async fn tab_stream(
    State(state): State<AppState>,
    Extension(actor): Extension<SessionActor>,
    Extension(PublicSessionId(session)): Extension<PublicSessionId>,
    headers: HeaderMap,
    Params(query): Params<EventsQuery>,
) -> Result<Response, ApiProblem> {
    let actor = actor.require()?;
    let session = session.ok_or_else(session::not_logged_in)?;
    let permit = state.console.auth.permit::<act::ViewClusters>(&actor, Scope::Global).await?;
    let mut live = state.console.clusters.subscribe(&permit, state.stop.child_token())?;
    if let Some(operation) = query.operation {
        let permit = state.console.auth.permit_operation::<act::ViewOperations>(&actor, &operation).await?;
        let after = last_event_id(&headers).unwrap_or(query.after);
        state.console.clusters.follow_output(&permit, &mut live, operation, after).await?;
    }
    if let Some(cluster) = query.journals {
        let permit = state.console.auth.permit::<act::CheckHosts>(&actor, Scope::Cluster(cluster)).await?;
        state.console.clusters.follow_journals(&permit, &mut live).await?;
    }
    if let Some(cluster) = query.keys {
        let scope = Scope::Keys(cluster.clone(), query.key_prefix.0.clone());
        match state.console.auth.permit::<act::ReadValues>(&actor, scope).await {
            Ok(permit) => state.console.keys.follow_keys(&permit, &mut live).await?,
            // It hears of all else as before: a tab without a stream would ask for ever.
            Err(error) => live.attach_channel(key_watch_refusal(cluster, query.key_prefix, error)),
        }
    }
    let (console, original_actor) = (state.console.clone(), actor.clone());
    let access_check: AccessCheck = Arc::new(move || {
        let (console, session, original_actor) = (console.clone(), session.clone(), original_actor.clone());
        Box::pin(async move {
            // A database that is busy for a moment ends nobody's stream; a session that is gone does.
            let valid = session::is_still_valid(&console, &session, &original_actor).await.unwrap_or(true);
            (!valid).then(|| "The session ended; log in again".to_owned())
        })
    });
    let mut event_stream = EventStream::new(live, &actor, access_check, state);
    event_stream.sent_views = query.deltas.then(HashMap::new);
    Ok(into_response(event_stream))
}

/// Says once why a tab hears of no keys.
fn key_watch_refusal(cluster: ClusterId, prefix: Key, error: CoreError) -> mpsc::Receiver<LiveMessage> {
    let (sender, receiver) = mpsc::channel(1);
    let (changes, missed, problem) = (Vec::new(), String::new(), Problem::from(error).title);
    let news = KeyWatchEvents { prefix, changes, revision: JsonU64(0), missed, problem };
    // There is room for it, and it stays there when nothing more can come.
    let _ = sender.try_send(LiveMessage::Keys { cluster, news });
    receiver
}

/// The events of one operation for a script: how it stands, its output from after `after`, then what happens, until
/// it ends.
pub async fn operation_stream(
    state: &AppState,
    caller: &Caller,
    headers: &HeaderMap,
    operation: OperationId,
    after: i64,
) -> Result<Response, ApiProblem> {
    let (console, actor) = (&state.console, &caller.0);
    let clusters = caller.permit::<act::ViewClusters>(console).await?;
    let permit = console.auth.permit_operation::<act::ViewOperations>(actor, &operation).await?;
    // First listen, then look, so that nothing falls in between.
    let mut live = console.clusters.subscribe(&clusters, state.stop.child_token())?;
    let detail = console.operations.operation(&permit, &operation).await?;
    let ended = !detail.summary.state.is_unfinished();
    if !ended {
        console.clusters.follow_output(&permit, &mut live, operation.clone(), after).await?;
    }
    let mut event_stream = EventStream::new(live, actor, token_check(console, actor, headers), state.clone());
    event_stream.topic = StreamTopic::Operation(operation.clone());
    let current_state = LiveMessage::Operation { summary: detail.summary, steps: detail.steps, entry: None };
    if ended {
        event_stream.backlog = replay(console, &permit, &operation, after).await?;
    }
    event_stream.backlog.push_back(current_state);
    Ok(into_response(event_stream))
}

/// The changes below a prefix for a script, as they come, until it hangs up.
pub async fn key_stream(
    state: &AppState,
    caller: &Caller,
    headers: &HeaderMap,
    cluster: ClusterId,
    prefix: Key,
) -> Result<Response, ApiProblem> {
    let (console, actor) = (&state.console, &caller.0);
    let clusters = caller.permit::<act::ViewClusters>(console).await?;
    let permit = console.auth.permit::<act::ReadValues>(actor, Scope::Keys(cluster, prefix.0)).await?;
    let mut live = console.clusters.subscribe(&clusters, state.stop.child_token())?;
    console.keys.follow_keys(&permit, &mut live).await?;
    let mut event_stream = EventStream::new(live, actor, token_check(console, actor, headers), state.clone());
    event_stream.topic = StreamTopic::Keys;
    Ok(into_response(event_stream))
}

/// Whether the token that a stream was opened with still stands for what it stood for then.
fn token_check(console: &Console, actor: &Actor, headers: &HeaderMap) -> AccessCheck {
    let token = headers.get(http::header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token = token.and_then(|value| value.split_once(' ')).map(|(_, token)| token.trim().to_owned());
    let (console, original_actor) = (console.clone(), actor.clone());
    Arc::new(move || {
        let (console, token, original_actor) =
            (console.clone(), token.clone().unwrap_or_default(), original_actor.clone());
        Box::pin(async move { console.auth.token_changed(&token, &original_actor).await.unwrap_or_default() })
    })
}

/// All output of an operation that has ended.
async fn replay(
    console: &Console,
    permit: &Permit<act::ViewOperations>,
    operation: &OperationId,
    mut after: i64,
) -> Result<VecDeque<LiveMessage>, ApiProblem> {
    let mut messages = VecDeque::new();
    loop {
        let lines = console.operations.output(permit, operation, after).await?;
        let Some(last) = lines.last() else { return Ok(messages) };
        after = last.seq;
        messages.push_back(LiveMessage::Output { operation: operation.clone(), lines });
    }
}

/// `Last-Event-ID`, as an `EventSource` sends it when it connects again.
pub fn last_event_id(headers: &HeaderMap) -> Option<i64> {
    headers.get("last-event-id")?.to_str().ok()?.trim().parse().ok()
}

/// Says why a stream must not go on; nothing while it may.
type AccessCheck = Arc<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// What a stream carries besides its first and last words.
enum StreamTopic {
    /// All that the role may see.
    Everything,
    /// One operation, with which it ends.
    Operation(OperationId),
    /// Changes of keys.
    Keys,
}

struct EventStream {
    live: LiveSubscription,
    rights: Rights,
    access_check: AccessCheck,
    console: Console,
    /// When what it was opened with ends by itself.
    ends_at: Option<Timestamp>,
    stop: CancellationToken,
    /// Goes out before anything live.
    backlog: VecDeque<LiveMessage>,
    topic: StreamTopic,
    recheck: Interval,
    finished: bool,
    /// The last view sent for each cluster. `None` if the client did not ask for deltas.
    sent_views: Option<HashMap<ClusterId, Arc<SerializedMessage>>>,
}

impl EventStream {
    fn new(live: LiveSubscription, actor: &Actor, access_check: AccessCheck, state: AppState) -> Self {
        let AppState { console, stop, .. } = state;
        let (rights, ends_at) = (actor.rights.clone(), actor.expires_at());
        let mut recheck = interval_at(Instant::now() + RECHECK_INTERVAL, RECHECK_INTERVAL);
        recheck.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (backlog, topic) = (VecDeque::new(), StreamTopic::Everything);
        Self {
            live,
            rights,
            access_check,
            console,
            ends_at,
            stop,
            backlog,
            topic,
            recheck,
            finished: false,
            sent_views: None,
        }
    }

    /// Returns the `delta` event that replaces a cluster view, if the client can apply one.
    fn delta(&mut self, shared: &Arc<SerializedMessage>) -> Option<Event> {
        let LiveMessage::Cluster { view } = shared.message() else { return None };
        let previous = self.sent_views.as_mut()?.insert(view.id.clone(), shared.clone())?;
        Some(Event::default().event("delta").data(shared.delta_from(&previous)?))
    }

    /// The last word of a stream that must not go on; none while it may.
    async fn goodbye(&mut self) -> Option<Arc<SerializedMessage>> {
        let reason = (self.access_check)().await?;
        self.finished = true;
        Some(SerializedMessage::new(LiveMessage::Goodbye { reason }))
    }

    /// Whether the moment has come at which it ends by itself.
    fn is_expired(&self) -> bool {
        self.ends_at.is_some_and(|end| self.console.now() >= end)
    }

    /// The next message; none when the stream is over.
    async fn next(&mut self) -> Option<Arc<SerializedMessage>> {
        while !self.finished {
            if let Some(message) = self.backlog.pop_front() {
                self.finished = self.is_last(&message);
                return Some(SerializedMessage::new(message));
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => {
                    self.finished = true;
                    return None;
                }
                _ = self.recheck.tick() => {
                    if let Some(goodbye) = self.goodbye().await {
                        return Some(goodbye);
                    }
                }
                shared = self.live.next_serialized() => match shared {
                    None => return None,
                    Some(_) if self.is_expired() => return self.goodbye().await,
                    Some(shared) if self.should_send(shared.message()) => {
                        self.finished = self.is_last(shared.message());
                        return Some(shared);
                    }
                    Some(_) => {}
                },
            }
        }
        None
    }

    fn should_send(&self, message: &LiveMessage) -> bool {
        let allowed = self.rights.allows(required_action(message), &scope_of(message));
        let on_topic = match (&self.topic, message) {
            (StreamTopic::Everything, _) | (_, LiveMessage::Hello { .. } | LiveMessage::Goodbye { .. }) => true,
            (StreamTopic::Operation(id), LiveMessage::Operation { summary, .. }) => summary.id == *id,
            (StreamTopic::Operation(id), LiveMessage::Output { operation, .. }) => operation == id,
            (StreamTopic::Keys, LiveMessage::Keys { .. }) => true,
            _ => false,
        };
        allowed && on_topic
    }

    fn is_last(&self, message: &LiveMessage) -> bool {
        match message {
            LiveMessage::Goodbye { .. } => true,
            LiveMessage::Operation { summary, .. } => {
                matches!(self.topic, StreamTopic::Operation(_)) && !summary.state.is_unfinished()
            }
            _ => false,
        }
    }
}

/// What a message is about.
fn scope_of(message: &LiveMessage) -> Scope {
    let cluster = match message {
        LiveMessage::Cluster { view } => Some(&view.id),
        LiveMessage::ClusterGone { cluster }
        | LiveMessage::Journal { cluster, .. }
        | LiveMessage::Keys { cluster, .. } => Some(cluster),
        LiveMessage::ClusterEvent { event } => Some(&event.cluster),
        LiveMessage::Operation { summary, .. } => summary.cluster.as_ref(),
        LiveMessage::Approval { request } => Some(&request.cluster),
        LiveMessage::Snapshot { snapshot } => snapshot.owning_cluster(),
        // Output comes to whoever got a permit for its operation; the others hold an id and nothing else.
        LiveMessage::Output { .. }
        | LiveMessage::HostChanged { .. }
        | LiveMessage::HostSweep { .. }
        | LiveMessage::SnapshotGone { .. }
        | LiveMessage::ConsoleBackups
        | LiveMessage::Findings
        | LiveMessage::Hello { .. }
        | LiveMessage::Goodbye { .. } => None,
    };
    cluster.map_or(Scope::Global, |cluster| Scope::Cluster(cluster.clone()))
}

/// What one has to be allowed to do to see a message.
fn required_action(message: &LiveMessage) -> Action {
    match message {
        LiveMessage::Operation { .. } | LiveMessage::Output { .. } | LiveMessage::Approval { .. } => {
            Action::ViewOperations
        }
        LiveMessage::HostChanged { .. } | LiveMessage::HostSweep { .. } => Action::ViewHosts,
        LiveMessage::Snapshot { .. } | LiveMessage::SnapshotGone { .. } | LiveMessage::ConsoleBackups => {
            Action::ViewSnapshots
        }
        LiveMessage::Journal { .. } => Action::CheckHosts,
        // Only whoever had a permit for these values follows them, perhaps by rules of keys that no role says.
        LiveMessage::Keys { .. } => Action::ViewKeys,
        LiveMessage::Hello { .. }
        | LiveMessage::Cluster { .. }
        | LiveMessage::ClusterGone { .. }
        | LiveMessage::ClusterEvent { .. }
        | LiveMessage::Findings
        | LiveMessage::Goodbye { .. } => Action::ViewClusters,
    }
}

fn into_response(event_stream: EventStream) -> Response {
    let gauge_guard = crate::metrics::OpenStream::new();
    let events = stream::unfold((event_stream, gauge_guard), |(mut event_stream, gauge_guard)| async move {
        let shared = event_stream.next().await?;
        let event = event_stream.delta(&shared).unwrap_or_else(|| sse_event(&shared));
        Some((Ok::<_, Infallible>(event), (event_stream, gauge_guard)))
    });
    sse(batched(events))
}

/// The same events in fewer writes: one for each view of hundreds of clusters to each tab is most of what a console does then. The first
/// after a silence does not wait.
fn batched<T: Send + 'static>(events: impl Stream<Item = T> + Send + 'static) -> impl Stream<Item = T> {
    let (sender, mut receiver) = mpsc::channel(MAX_BATCH_SIZE);
    // A task of its own, which waits between events only: a client that stalls must not keep a read of the database halfway.
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = events.for_each(|event| sender.send(event).map(drop)) => {}
        }
    });
    let pause = || stream::once(sleep(BATCH_DELAY)).filter_map(|()| std::future::ready(None));
    let batches = stream::poll_fn(move |context| receiver.poll_recv(context)).ready_chunks(MAX_BATCH_SIZE);
    batches.flat_map(move |batch| stream::iter(batch).chain(pause()))
}

fn sse(events: impl Stream<Item = Result<Event, Infallible>> + Send + 'static) -> Response {
    let keep_alive = KeepAlive::new().interval(HEARTBEAT).text("keep-alive");
    let mut response = Sse::new(events).keep_alive(keep_alive).into_response();
    // nginx would hold events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", http::HeaderValue::from_static("no"));
    response
}

fn sse_event(shared: &SerializedMessage) -> Event {
    let (name, text) = shared.text();
    let event = Event::default().event(name).data(text);
    match shared.message() {
        // Only output is replayed, so only output moves the id that a browser sends back.
        LiveMessage::Output { lines, .. } => match lines.last() {
            Some(line) => event.id(line.seq.to_string()),
            None => event,
        },
        _ => event,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{ClusterRole, Role, RoleAssignment, keys::KeyRule};

    fn key_message(cluster: ClusterId) -> LiveMessage {
        let (prefix, missed, problem) = (Key::default(), String::new(), String::new());
        LiveMessage::Keys {
            cluster,
            news: KeyWatchEvents { prefix, changes: Vec::new(), revision: JsonU64(5), missed, problem },
        }
    }

    #[tokio::test]
    async fn batching_keeps_order_and_stops_when_the_reader_is_dropped() {
        let all: Vec<usize> = (0..MAX_BATCH_SIZE * 3).collect();
        assert_eq!(batched(stream::iter(all.clone())).collect::<Vec<_>>().await, all);
        let (mut source, pending) = tokio::sync::oneshot::channel::<()>();
        drop(batched(stream::once(pending)));
        source.closed().await;
        assert!(source.send(()).is_err());
    }

    #[test]
    fn key_events_reach_a_viewer_with_or_without_key_rules() {
        let message = key_message(ClusterId::from_random([1; 10]));
        let rule = KeyRule { read: true, prefix: Key::raw("/app/"), ..KeyRule::default() };
        for rights in [
            Rights::from_role(Role::Viewer),
            Rights { key_rules: vec![rule.clone()], ..Rights::from_role(Role::Viewer) },
        ] {
            assert!(rights.allows(required_action(&message), &scope_of(&message)));
        }
    }

    #[test]
    fn events_of_a_hidden_cluster_are_not_sent() {
        let cluster = ClusterId::from_random([1; 10]);
        let clusters = vec![RoleAssignment { cluster: cluster.clone(), role: ClusterRole::None }];
        let rights = Rights { clusters, ..Rights::from_role(Role::Admin) };
        for message in [LiveMessage::ClusterGone { cluster: cluster.clone() }, key_message(cluster)] {
            assert!(!rights.allows(required_action(&message), &scope_of(&message)));
        }
        let other = LiveMessage::ClusterGone { cluster: ClusterId::from_random([2; 10]) };
        assert!(rights.allows(required_action(&other), &scope_of(&other)));
    }
}
