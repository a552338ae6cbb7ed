//! Server-sent event streams: one per tab at `/events` (cookie), and streams for an operation or a key prefix under
//! `/api/v1` (token).
//!
//! A stream ends within five seconds after its session or token ends, and immediately at shutdown. It sends no data
//! after its token has expired. It never counts as session activity, and it omits messages that the caller's role in
//! the cluster may not see.

use crate::api::caller::{Caller, Params};
use crate::api::problem::ApiProblem;
use crate::session::{self, PublicSessionId, SessionActor};
use crate::state::AppState;
use axum::Extension;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, stream};
use http::HeaderMap;
use quorate_core::actor::Actor;
use quorate_core::live::{LiveSubscription, SerializedMessage};
use quorate_core::permit::{Permit, act};
use quorate_core::{Console, CoreError};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyWatchEvents};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, OperationId, Problem, Rights, Scope, Timestamp};
use serde::Deserialize;
use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};
use tokio_util::sync::CancellationToken;

/// How often a stream checks that its session or token is still valid.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval of keep-alive comments, which stop proxies from closing an idle stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// How long a stream collects further events after each write, up to `MAX_BATCH_SIZE` events.
const BATCH_DELAY: Duration = Duration::from_millis(20);
const MAX_BATCH_SIZE: usize = 64;

/// The topics that a tab subscribes to in addition to the general updates.
#[derive(Debug, Deserialize)]
pub struct EventsQuery {
    /// Stream the output of this operation.
    pub operation: Option<OperationId>,
    /// Stream the journals of this cluster's members.
    pub journals: Option<ClusterId>,
    /// Watch the keys of this cluster.
    pub keys: Option<ClusterId>,
    /// The prefix of the watched keys, in escaped notation. Empty for all keys.
    #[serde(default)]
    pub key_prefix: Key,
    /// The sequence number of the last output line that the tab has received.
    #[serde(default)]
    pub after: i64,
    /// Send a `delta` event instead of a full cluster view when only numbers changed.
    #[serde(default)]
    pub deltas: bool,
}

/// `GET /events`: the event stream of a browser tab.
pub async fn browser_tab_stream(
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
            Ok(permit) => state.console.keys.watch_keys(&permit, &mut live).await?,
            // Keep serving the other events. A tab whose stream is refused would reconnect forever.
            Err(error) => live.attach_channel(key_watch_refusal_channel(cluster, query.key_prefix, error)),
        }
    }
    let (console, original_actor) = (state.console.clone(), actor.clone());
    let access_check: AccessCheck = Arc::new(move || {
        let (console, session, original_actor) = (console.clone(), session.clone(), original_actor.clone());
        Box::pin(async move {
            // A temporary database error does not end the stream. Only an ended session does.
            let valid = session::is_session_still_valid(&console, &session, &original_actor).await.unwrap_or(true);
            (!valid).then(|| "The session ended; log in again".to_owned())
        })
    });
    let mut event_stream = EventStream::new(live, &actor, access_check, state);
    event_stream.sent_views = query.deltas.then(HashMap::new);
    Ok(into_response(event_stream))
}

/// Returns a channel with one message that explains why the key watch was refused.
fn key_watch_refusal_channel(cluster: ClusterId, prefix: Key, error: CoreError) -> mpsc::Receiver<LiveMessage> {
    let (sender, receiver) = mpsc::channel(1);
    let (changes, missed, problem) = (Vec::new(), String::new(), Problem::from(error).title);
    let news = KeyWatchEvents { prefix, changes, revision: JsonU64(0), missed, problem };
    // The channel has capacity for this message and keeps it after the sender is dropped.
    let _ = sender.try_send(LiveMessage::Keys { cluster, news });
    receiver
}

/// Streams one operation for the API: its state, its output after `after`, and then live events until it ends.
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
    // Subscribe before reading the state, so that no event is missed in between.
    let mut live = console.clusters.subscribe(&clusters, state.stop.child_token())?;
    let detail = console.operations.operation(&permit, &operation).await?;
    let ended = !detail.summary.state.is_unfinished();
    if !ended {
        console.clusters.follow_output(&permit, &mut live, operation.clone(), after).await?;
    }
    let mut event_stream = EventStream::new(live, actor, token_access_check(console, actor, headers), state.clone());
    event_stream.topic = StreamTopic::Operation(operation.clone());
    let current_state = LiveMessage::Operation { summary: detail.summary, steps: detail.steps, entry: None };
    if ended {
        event_stream.backlog = read_stored_output(console, &permit, &operation, after).await?;
    }
    event_stream.backlog.push_back(current_state);
    Ok(into_response(event_stream))
}

/// Streams the changes under a prefix for the API, until the client disconnects.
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
    console.keys.watch_keys(&permit, &mut live).await?;
    let mut event_stream = EventStream::new(live, actor, token_access_check(console, actor, headers), state.clone());
    event_stream.topic = StreamTopic::Keys;
    Ok(into_response(event_stream))
}

/// Returns a check that the stream's token is still valid and has the same permissions.
fn token_access_check(console: &Console, actor: &Actor, headers: &HeaderMap) -> AccessCheck {
    let token = headers.get(http::header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token = token.and_then(|value| value.split_once(' ')).map(|(_, token)| token.trim().to_owned());
    let (console, original_actor) = (console.clone(), actor.clone());
    Arc::new(move || {
        let (console, token, original_actor) =
            (console.clone(), token.clone().unwrap_or_default(), original_actor.clone());
        Box::pin(async move { console.auth.recheck_token(&token, &original_actor).await.unwrap_or_default() })
    })
}

/// Reads the output of a finished operation after line `after`.
async fn read_stored_output(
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

/// Parses the `Last-Event-ID` header, which an `EventSource` sends when it reconnects.
pub fn last_event_id(headers: &HeaderMap) -> Option<i64> {
    headers.get("last-event-id")?.to_str().ok()?.trim().parse().ok()
}

/// Returns the reason why a stream must end, or `None` if it may continue.
type AccessCheck = Arc<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// The messages that a stream carries in addition to `Hello` and `Goodbye`.
enum StreamTopic {
    /// Every message that the caller may see.
    Everything,
    /// One operation. The stream ends when the operation ends.
    Operation(OperationId),
    /// Key changes.
    Keys,
}

struct EventStream {
    live: LiveSubscription,
    rights: Rights,
    access_check: AccessCheck,
    console: Console,
    /// When the stream's credential expires.
    ends_at: Option<Timestamp>,
    stop: CancellationToken,
    /// Messages to send before any live message.
    backlog: VecDeque<LiveMessage>,
    topic: StreamTopic,
    recheck_interval: Interval,
    finished: bool,
    /// The last view sent for each cluster. `None` if the client did not ask for deltas.
    sent_views: Option<HashMap<ClusterId, Arc<SerializedMessage>>>,
    sent_alert_count: u32,
}

impl EventStream {
    fn new(live: LiveSubscription, actor: &Actor, access_check: AccessCheck, state: AppState) -> Self {
        let AppState { console, stop, .. } = state;
        let (rights, ends_at) = (actor.rights.clone(), actor.expires_at());
        let mut recheck_interval = interval_at(Instant::now() + RECHECK_INTERVAL, RECHECK_INTERVAL);
        recheck_interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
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
            recheck_interval,
            finished: false,
            sent_views: None,
            sent_alert_count: 0,
        }
    }

    /// Returns a `delta` event to send instead of a full cluster view. Returns `None` unless the client asked for
    /// deltas, has an earlier view, and the change can be expressed as a delta.
    fn delta_event(&mut self, serialized: &Arc<SerializedMessage>) -> Option<Event> {
        let LiveMessage::Cluster { view } = serialized.message() else { return None };
        let previous = self.sent_views.as_mut()?.insert(view.id.clone(), serialized.clone())?;
        Some(Event::default().event("delta").data(serialized.delta_from(&previous)?))
    }

    /// Returns the `Goodbye` message if the stream must end.
    async fn goodbye_if_access_lost(&mut self) -> Option<Arc<SerializedMessage>> {
        let reason = (self.access_check)().await?;
        self.finished = true;
        Some(SerializedMessage::new(LiveMessage::Goodbye { reason }))
    }

    /// The count depends on the user's rights, so it cannot be broadcast.
    fn queue_alert_count(&mut self) {
        let count = self.console.monitoring.alert_count(&self.rights);
        let message = LiveMessage::AlertCount { count };
        if count != self.sent_alert_count && self.should_send(&message) {
            self.sent_alert_count = count;
            self.backlog.push_back(message);
        }
    }

    fn is_expired(&self) -> bool {
        self.ends_at.is_some_and(|end| self.console.now() >= end)
    }

    /// Returns the next message, or `None` when the stream has ended.
    async fn next(&mut self) -> Option<Arc<SerializedMessage>> {
        while !self.finished {
            if let Some(message) = self.backlog.pop_front() {
                self.finished = self.is_last_message(&message);
                return Some(SerializedMessage::new(message));
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => {
                    self.finished = true;
                    return None;
                }
                _ = self.recheck_interval.tick() => {
                    if let Some(goodbye) = self.goodbye_if_access_lost().await {
                        return Some(goodbye);
                    }
                    // A lagging stream can miss `Findings`.
                    self.queue_alert_count();
                }
                serialized = self.live.next_serialized() => match serialized {
                    None => return None,
                    Some(_) if self.is_expired() => return self.goodbye_if_access_lost().await,
                    Some(serialized) if self.should_send(serialized.message()) => {
                        self.finished = self.is_last_message(serialized.message());
                        if matches!(serialized.message(), LiveMessage::Hello { .. } | LiveMessage::Findings) {
                            self.queue_alert_count();
                        }
                        if let Some(shown) = self.console.operations.message_shown_to(&self.rights, serialized).await {
                            return Some(shown);
                        }
                    }
                    Some(_) => {}
                },
            }
        }
        None
    }

    fn should_send(&self, message: &LiveMessage) -> bool {
        let allowed = self.rights.allows(required_action(message), &message_scope(message));
        let on_topic = match (&self.topic, message) {
            (StreamTopic::Everything, _) | (_, LiveMessage::Hello { .. } | LiveMessage::Goodbye { .. }) => true,
            (StreamTopic::Operation(id), LiveMessage::Operation { summary, .. }) => summary.id == *id,
            (StreamTopic::Operation(id), LiveMessage::Output { operation, .. }) => operation == id,
            (StreamTopic::Keys, LiveMessage::Keys { .. }) => true,
            _ => false,
        };
        allowed && on_topic
    }

    fn is_last_message(&self, message: &LiveMessage) -> bool {
        match message {
            LiveMessage::Goodbye { .. } => true,
            LiveMessage::Operation { summary, .. } => {
                matches!(self.topic, StreamTopic::Operation(_)) && !summary.state.is_unfinished()
            }
            _ => false,
        }
    }
}

/// Returns the scope in which a message is authorized.
fn message_scope(message: &LiveMessage) -> Scope {
    let cluster = match message {
        LiveMessage::Cluster { view } => Some(&view.id),
        LiveMessage::ClusterGone { cluster }
        | LiveMessage::Journal { cluster, .. }
        | LiveMessage::Keys { cluster, .. } => Some(cluster),
        LiveMessage::ClusterEvent { event } => Some(&event.cluster),
        LiveMessage::Operation { summary, .. } => summary.cluster.as_ref(),
        LiveMessage::Approval { request } => Some(&request.cluster),
        LiveMessage::Snapshot { snapshot } => snapshot.owning_cluster(),
        // Output is sent only to subscribers with a permit for its operation. The other messages contain at most an ID.
        LiveMessage::Output { .. }
        | LiveMessage::HostChanged { .. }
        | LiveMessage::HostSweep { .. }
        | LiveMessage::SnapshotGone { .. }
        | LiveMessage::ConsoleBackups
        | LiveMessage::AlertCount { .. }
        | LiveMessage::Findings
        | LiveMessage::Hello { .. }
        | LiveMessage::Goodbye { .. } => None,
    };
    cluster.map_or(Scope::Global, |cluster| Scope::Cluster(cluster.clone()))
}

/// Returns the permission that is required to receive a message.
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
        // Key events are sent only to subscribers that hold a permit to read the values. That permit may come from key
        // rules rather than from a role.
        LiveMessage::Keys { .. } => Action::ViewKeys,
        LiveMessage::Hello { .. }
        | LiveMessage::Cluster { .. }
        | LiveMessage::ClusterGone { .. }
        | LiveMessage::ClusterEvent { .. }
        | LiveMessage::Findings
        | LiveMessage::AlertCount { .. }
        | LiveMessage::Goodbye { .. } => Action::ViewClusters,
    }
}

fn into_response(event_stream: EventStream) -> Response {
    let gauge_guard = crate::metrics::StreamGaugeGuard::new();
    let events = stream::unfold((event_stream, gauge_guard), |(mut event_stream, gauge_guard)| async move {
        let serialized = event_stream.next().await?;
        let event = event_stream.delta_event(&serialized).unwrap_or_else(|| sse_event(&serialized));
        Some((Ok::<_, Infallible>(event), (event_stream, gauge_guard)))
    });
    sse(batch_events(events))
}

/// Batches events into fewer writes. With hundreds of clusters, one write per view and tab would dominate the console's
/// load. The first event after an idle period is sent immediately.
fn batch_events<T: Send + 'static>(events: impl Stream<Item = T> + Send + 'static) -> impl Stream<Item = T> {
    let (sender, mut receiver) = mpsc::channel(MAX_BATCH_SIZE);
    // Poll the source in its own task, which blocks only between events. Otherwise a stalled client could suspend the
    // source in the middle of a database read.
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
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL).text("keep-alive");
    let mut response = Sse::new(events).keep_alive(keep_alive).into_response();
    // Without this header, nginx holds events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", http::HeaderValue::from_static("no"));
    response
}

fn sse_event(serialized: &SerializedMessage) -> Event {
    let (name, text) = serialized.text();
    let event = Event::default().event(name).data(text);
    match serialized.message() {
        // Only operation output is replayed after a reconnect, so only output events set the ID that a browser sends
        // back in `Last-Event-ID`.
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
    use quorate_domain::auth::key_rules::KeyRule;
    use quorate_domain::{ClusterRole, Role, RoleAssignment};

    fn key_message(cluster: ClusterId) -> LiveMessage {
        let (prefix, missed, problem) = (Key::default(), String::new(), String::new());
        LiveMessage::Keys {
            cluster,
            news: KeyWatchEvents { prefix, changes: Vec::new(), revision: JsonU64(5), missed, problem },
        }
    }

    #[tokio::test]
    async fn event_batching_keeps_order_and_drops_its_source_when_the_stream_is_dropped() {
        let all: Vec<usize> = (0..MAX_BATCH_SIZE * 3).collect();
        assert_eq!(batch_events(stream::iter(all.clone())).collect::<Vec<_>>().await, all);
        let (mut source, pending) = tokio::sync::oneshot::channel::<()>();
        drop(batch_events(stream::once(pending)));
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
            assert!(rights.allows(required_action(&message), &message_scope(&message)));
        }
    }

    #[test]
    fn events_of_a_hidden_cluster_are_not_sent() {
        let cluster = ClusterId::from_random([1; 10]);
        let clusters = vec![RoleAssignment { cluster: cluster.clone(), role: ClusterRole::None }];
        let rights = Rights { clusters, ..Rights::from_role(Role::Admin) };
        for message in [LiveMessage::ClusterGone { cluster: cluster.clone() }, key_message(cluster)] {
            assert!(!rights.allows(required_action(&message), &message_scope(&message)));
        }
        let other = LiveMessage::ClusterGone { cluster: ClusterId::from_random([2; 10]) };
        assert!(rights.allows(required_action(&other), &message_scope(&other)));
    }
}
