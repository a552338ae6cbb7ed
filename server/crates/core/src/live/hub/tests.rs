//! Tests of subscriptions: the full state comes first and after lag, and views never regress.

use super::*;
use crate::live::assemble::tests::{RESPONSE_PENDING, ViewFixture};
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::{OperationState, OperationSummary};

struct HubFixture {
    hub: Arc<Hub>,
    view: ClusterView,
}

impl HubFixture {
    fn new() -> Self {
        let view = ViewFixture::new(1).step(0, &[RESPONSE_PENDING]);
        let hub = Arc::new(Hub::new("1.2.3"));
        hub.open(&view.id);
        Self { hub, view }
    }

    fn publish(&self, seq: u64) {
        self.hub.publish_view(Arc::new(ClusterView { seq: JsonU64(seq), ..self.view.clone() }));
    }

    fn subscribe(&self, end: &CancellationToken) -> LiveSubscription {
        LiveSubscription::new(self.hub.clone(), end.clone())
    }
}

fn seq(message: Option<LiveMessage>) -> u64 {
    match message {
        Some(LiveMessage::Cluster { view }) => view.seq.0,
        other => panic!("not a view: {other:?}"),
    }
}

fn operation(n: u8, state: OperationState) -> LiveMessage {
    let summary = OperationSummary {
        id: OperationId::from_random([n; 10]),
        title: String::new(),
        state,
        actor: String::new(),
        steps_total: 0,
        ..quorate_domain::fixtures::operation()
    };
    LiveMessage::Operation { summary, steps: Vec::new(), entry: None }
}

#[tokio::test]
async fn sends_the_full_state_and_then_changes() {
    let fixture = HubFixture::new();
    fixture.publish(1);
    fixture.hub.publish(operation(1, OperationState::Running));
    let mut tab = fixture.subscribe(&CancellationToken::new());
    assert!(matches!(tab.next().await, Some(LiveMessage::Hello { version }) if version == "1.2.3"));
    assert_eq!(seq(tab.next().await), 1);
    assert!(matches!(tab.next().await, Some(LiveMessage::Operation { .. })));
    fixture.publish(2);
    fixture.publish(1);
    fixture.publish(3);
    assert_eq!((seq(tab.next().await), seq(tab.next().await)), (2, 3));
    fixture.hub.close(&fixture.view.id);
    assert!(matches!(tab.next().await, Some(LiveMessage::ClusterGone { .. })));
    assert!(fixture.hub.view(&fixture.view.id).is_none());
}

#[tokio::test]
async fn lagging_subscriber_gets_the_current_state_and_skips_older_cluster_views() {
    let fixture = HubFixture::new();
    fixture.publish(1);
    let mut tab = fixture.subscribe(&CancellationToken::new());
    assert!(matches!(tab.next().await, Some(LiveMessage::Hello { .. })));
    assert_eq!(seq(tab.next().await), 1);
    fixture.hub.publish(LiveMessage::HostChanged { host: HostId::from_random([1; 10]) });
    let last = 2 * MAX_BACKLOG_MESSAGES as u64;
    (2..=last).for_each(|n| fixture.publish(n));
    assert!(matches!(tab.next().await, Some(LiveMessage::HostChanged { .. })), "the missed message is resent");
    assert_eq!(seq(tab.next().await), last);
    fixture.publish(last + 1);
    assert_eq!(seq(tab.next().await), last + 1, "views older than the full state are skipped");
}

#[tokio::test]
async fn subscriber_count_tracks_subscriptions_and_a_cancelled_stream_stays_closed() {
    let fixture = HubFixture::new();
    let end = CancellationToken::new();
    let subscriber_count = fixture.hub.subscriber_count();
    let mut tab = fixture.subscribe(&end);
    let other = fixture.subscribe(&end);
    assert_eq!(*subscriber_count.borrow(), 2);
    drop(other);
    assert_eq!(*subscriber_count.borrow(), 1);
    end.cancel();
    assert!(tab.next().await.is_none());
    fixture.publish(1);
    assert!(tab.next().await.is_none());
    drop(tab);
    assert_eq!(*subscriber_count.borrow(), 0);
}

struct StoredOutput(Vec<OutputLine>);

#[async_trait]
impl OutputSource for StoredOutput {
    async fn output_after(&self, _: &OperationId, after: i64) -> Result<Vec<OutputLine>, String> {
        Ok(self.0.iter().filter(|l| l.seq > after).take(2).cloned().collect())
    }
}

fn line(seq: i64) -> OutputLine {
    OutputLine { progress: None, seq, at: Timestamp(0), step: 0, host: String::new(), text: format!("line {seq}") }
}

#[tokio::test]
async fn subscriber_gets_stored_and_live_output_lines_once_and_only_for_the_watched_operation() {
    let fixture = HubFixture::new();
    let id = OperationId::from_random([1; 10]);
    let mut tab = fixture.subscribe(&CancellationToken::new());
    assert!(matches!(tab.next().await, Some(LiveMessage::Hello { .. })));
    let output = |seqs: &[i64], n: u8| LiveMessage::Output {
        operation: OperationId::from_random([n; 10]),
        lines: seqs.iter().map(|&s| line(s)).collect(),
    };
    fixture.hub.publish(output(&[3], 1));
    tab.watch_output(id.clone(), 1, Arc::new(StoredOutput((1..=5).map(line).collect())));
    fixture.hub.publish(output(&[4, 5, 6], 1));
    fixture.hub.publish(output(&[99], 2));
    fixture.hub.publish(output(&[7], 1));
    let mut received = Vec::new();
    while received.len() < 6 {
        match tab.next().await {
            Some(LiveMessage::Output { operation, lines }) if operation == id => {
                received.extend(lines.into_iter().map(|l| l.seq));
            }
            other => panic!("not output: {other:?}"),
        }
    }
    assert_eq!(received, [2, 3, 4, 5, 6, 7]);
}

#[test]
fn retains_a_limited_number_of_finished_operations() {
    let mut retained = RetainedState::default();
    retained.retain_message(&operation(0, OperationState::Running));
    for n in 1..=u8::try_from(MAX_RETAINED_FINISHED + 5).expect("small") {
        retained.retain_message(&operation(n, OperationState::Running));
        retained.retain_message(&operation(n, OperationState::Done));
    }
    assert_eq!(retained.operations.len(), MAX_RETAINED_FINISHED + 1);
    assert!(retained.operations.contains_key(&OperationId::from_random([0; 10])), "unfinished operations are retained");
}
