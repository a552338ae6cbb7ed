//! Metrics for notification channels. A failing channel cannot deliver its own alert, so Prometheus must monitor it.

use super::bool_to_gauge;
use super::text::MetricsWriter;
use quorate_domain::notifications::Channel;

pub(super) fn render(channels: &[Channel]) -> String {
    let mut text = MetricsWriter::default();
    let mut gauge = |metric: &str, help: &str, value: fn(&Channel) -> f64| {
        text.family(metric, help);
        channels.iter().for_each(|channel| text.sample(metric, &[("channel", &channel.name)], value(channel)));
    };
    gauge("quorate_notification_channel_failing", "Whether the last delivery attempt failed.", |channel| {
        bool_to_gauge(channel.failing_since.is_some())
    });
    gauge("quorate_notification_channel_pending", "Number of notifications that wait for delivery.", |channel| {
        channel.pending.into()
    });
    text.finish()
}
