//! The Logs tab: the members' journals, followed live.
//!
//! Lines arrive on the browser tab's event stream and are sorted newest first. They are untrusted text from the hosts
//! and are rendered as plain text only. No journal is read during server-side rendering.

use super::{load_cluster_tab, requiring};
use crate::components::display::{Tone, badge, text_note, time};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Field, Select, select_options};
use crate::components::{keyed, page_link};
use crate::data::{BoxedView, memo};
use crate::live::{ClusterSignal, LiveStore, StreamState, Subscription};
use crate::{format, kinds, routes};
use leptos::prelude::*;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::journal::{Explanation, JournalLine, LineLevel, MemberJournal, Remedy};
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationKind;
use quorate_domain::{Action, HostId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of lines in memory. Older lines are available in the download.
const MAX_BUFFERED_LINES: usize = 2000;
const MAX_VISIBLE_LINES: usize = 300;

/// A journal line and the member that logged it.
#[derive(Clone, Debug, PartialEq)]
struct LogEntry {
    member: Arc<str>,
    host: Option<HostId>,
    line: JournalLine,
    /// A unique sequence number that distinguishes identical lines.
    sequence: u64,
}

/// The lines and errors received so far.
#[derive(Clone, Debug, Default, PartialEq)]
struct LogBuffer {
    /// The buffered lines, newest first.
    lines: Vec<LogEntry>,
    /// Members whose journal cannot be read, with the reason.
    problems: BTreeMap<String, String>,
    /// The number of lines received since the page was opened.
    received_count: u64,
    /// Members that have sent no lines since the stream reconnected. Their logs may have a gap.
    reconnected: BTreeSet<Arc<str>>,
}

impl LogBuffer {
    /// Inserts lines in time order. Skips duplicates, which are sent again after a reconnect.
    fn merge(&mut self, journal: MemberJournal) {
        match journal.problem {
            Some(problem) => _ = self.problems.insert(journal.member.clone(), problem),
            None => _ = self.problems.remove(&journal.member),
        }
        let member: Arc<str> = journal.member.into();
        if !journal.lines.is_empty() && self.reconnected.remove(&member) {
            let overlaps = |entry: &LogEntry| entry.member == member && journal.lines.contains(&entry.line);
            // If the new lines do not overlap this member's buffered lines, drop the buffered lines, because an
            // invisible gap would mislead the reader.
            if !self.lines.iter().any(overlaps) {
                self.lines.retain(|entry| entry.member != member);
            }
        }
        for line in journal.lines {
            let index = self.lines.partition_point(|existing| existing.line.at > line.at);
            let same_time = self.lines[index..].iter().take_while(|existing| existing.line.at == line.at);
            if same_time.into_iter().any(|existing| existing.member == member && existing.line == line) {
                continue;
            }
            self.received_count += 1;
            self.lines.insert(
                index,
                LogEntry { member: member.clone(), host: journal.host.clone(), line, sequence: self.received_count },
            );
        }
        truncate_fairly(&mut self.lines, MAX_BUFFERED_LINES, |entry| &entry.member);
    }

    fn mark_reconnected(&mut self) {
        self.reconnected = self.lines.iter().map(|w| w.member.clone()).collect();
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
struct LogFilter {
    member: String,
    min_level: Option<LineLevel>,
    text: String,
}

impl LogFilter {
    fn matches(&self, entry: &LogEntry) -> bool {
        let LogEntry { member, line, .. } = entry;
        let text = self.text.trim().to_lowercase();
        (self.member.is_empty() || self.member == **member)
            && self.min_level.is_none_or(|min_level| line.level >= min_level)
            && (text.is_empty() || [&line.text, &line.fields].iter().any(|t| t.to_lowercase().contains(&text)))
    }
}

/// The repeats of one message on one member. The first line represents them, so that a repeat does not close its
/// explanation.
#[derive(Clone, Debug, PartialEq)]
struct LogGroup {
    first: LogEntry,
    last_at: Timestamp,
    count: usize,
}

/// Groups the lines that differ only in their numbers, and that follow each other within a minute.
fn group_repeats(entries: &[LogEntry], is_grouped: bool) -> Vec<LogGroup> {
    let mut groups: Vec<LogGroup> = Vec::new();
    let mut indexes = BTreeMap::new();
    for entry in entries {
        let shape = format!("{} {} {}", entry.member, entry.line.text, without_numbers(&entry.line.fields));
        let index = indexes.entry(shape).or_insert(usize::MAX);
        match groups.get_mut(*index).filter(|group| is_grouped && group.first.line.at.since(entry.line.at) <= 60_000) {
            Some(group) => *group = LogGroup { first: entry.clone(), count: group.count + 1, ..*group },
            None => {
                *index = groups.len();
                groups.push(LogGroup { first: entry.clone(), last_at: entry.line.at, count: 1 });
            }
        }
    }
    truncate_fairly(&mut groups, MAX_VISIBLE_LINES, |group| &group.first.member);
    groups
}

/// Drops the last items of the members that have more than an equal share. A member with a fast clock would otherwise
/// displace all others.
fn truncate_fairly<T>(items: &mut Vec<T>, limit: usize, member: fn(&T) -> &Arc<str>) {
    let mut counts = BTreeMap::<Arc<str>, usize>::new();
    items.iter().for_each(|item| *counts.entry(member(item).clone()).or_default() += 1);

    let share = limit / counts.len().max(1);
    for index in (0..items.len()).rev() {
        if let Some(count) =
            counts.get_mut(member(&items[index])).filter(|count| **count > share && items.len() > limit)
        {
            *count -= 1;
            items.remove(index);
        }
    }
}

/// Removes ports, times and sizes, but keeps IPv4 addresses.
fn without_numbers(fields: &str) -> String {
    let parts = fields.split_inclusive(|c: char| !c.is_ascii_digit() && c != '.');
    parts
        .map(|part| {
            if part.matches('.').count() == 3 {
                part
            } else {
                part.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.')
            }
        })
        .collect()
}

#[component]
pub(crate) fn Logs() -> AnyView {
    load_cluster_tab(|view| requiring(Action::CheckHosts, view, logs_panel))
}

fn logs_panel(view: ClusterSignal) -> AnyView {
    let (id, members) = view.with_untracked(|v| (v.id.clone(), v.members.iter().map(|m| m.name.clone()).collect()));
    let live = LiveStore::get();
    let buffer = RwSignal::new(LogBuffer::default());
    let paused_buffer = RwSignal::new(None::<LogBuffer>);
    let cluster = id.clone();
    let reconnected = move || buffer.update(LogBuffer::mark_reconnected);
    live.subscribe(reconnected, move |message| match message {
        LiveMessage::Journal { cluster: source_cluster, journal } if source_cluster == cluster => {
            buffer.update(|buffer| buffer.merge(journal))
        }
        _ => {}
    });
    live.subscribe_to_topic(Subscription::Journals(id.clone()));
    let (member, min_level, text) =
        (RwSignal::new(String::new()), RwSignal::new(String::new()), RwSignal::new(String::new()));
    let is_grouped = RwSignal::new(true);
    let filter = memo(move || LogFilter {
        member: member.get(),
        min_level: LineLevel::ALL.into_iter().find(|level| level.as_str() == min_level.get()),
        text: text.get(),
    });
    let matching = memo(move || {
        let apply_filter = |buffer: &LogBuffer| -> Vec<LogEntry> {
            filter.with(|filter| buffer.lines.iter().filter(|line| filter.matches(line)).cloned().collect())
        };
        paused_buffer
            .with(|paused_buffer| paused_buffer.as_ref().map(apply_filter))
            .unwrap_or_else(|| buffer.with(apply_filter))
    });
    let groups = memo(move || matching.with(|entries| group_repeats(entries, is_grouped.get())));
    let status = memo(move || {
        let received_while_paused =
            paused_buffer.with(|f| f.as_ref().map(|f| buffer.with(|h| h.received_count) - f.received_count));
        status_text(live.state(), buffer.with(|h| h.lines.len()), matching.with(Vec::len), received_while_paused)
    });
    let paused = Signal::derive(move || paused_buffer.with(Option::is_some));
    let pause = Callback::new(move |()| {
        paused_buffer.set(if paused_buffer.with_untracked(Option::is_some) {
            None
        } else {
            Some(buffer.get_untracked())
        });
    });
    let download_url = routes::cluster_logs_file(&id);
    let problems =
        move || buffer.with(|h| h.problems.iter().map(|(member, reason)| problem_note(member, reason)).collect_view());
    view! {
        <section class="panel" aria-label="Logs">
            <div class="log-tools">
                {filter_fields(members, member, min_level, text)}
                <div class="form-actions">
                    <CheckBox label="Group repeats" name="log_group" value=is_grouped/>
                    <Button label=Signal::derive(move || if paused.get() { "Resume" } else { "Pause" }.to_owned()) on_press=pause/>
                    <a class=ButtonVariant::Plain.class() href=download_url download="">"Download"</a>
                </div>
            </div>
            <p class="muted" role="status">{move || status.get()}</p>
            {problems}
            <ol class="log" tabindex="0" aria-label="Log lines, newest first">
                {keyed(
                    move || groups.with(|groups| groups.iter().map(|group| group.first.clone()).collect()),
                    |entry: &LogEntry| entry.sequence.to_string(),
                    move |entry| line_view(entry, groups, &view),
                )}
            </ol>
        </section>
    }
    .boxed()
}

fn filter_fields(
    names: Vec<String>,
    member: RwSignal<String>,
    min_level: RwSignal<String>,
    text: RwSignal<String>,
) -> AnyView {
    let all_members = std::iter::once((String::new(), "All members".to_owned()));
    let names = all_members.chain(names.into_iter().filter(|n| !n.is_empty()).map(|n| (n.clone(), n))).collect();
    let levels = select_options(&[
        ("", "All levels"),
        ("info", "Info and above"),
        ("warn", "Warnings and errors"),
        ("error", "Errors"),
    ]);
    view! {
        <Select label="Member" name="log_member" value=member options=names/>
        <Select label="Level" name="log_level" value=min_level options=levels/>
        <Field label="Search" name="log_text" verbatim=true value=text/>
    }
    .boxed()
}

/// Formats the total and visible line counts, and the state of the live stream.
fn status_text(
    connection_state: StreamState,
    total: usize,
    matching: usize,
    received_while_paused: Option<u64>,
) -> String {
    let lines = format::plural(total, "line");
    let lines = match matching {
        n if n == total => lines,
        n => format!("{n} of {lines}"),
    };
    let truncation =
        if matching > MAX_VISIBLE_LINES { format!(", showing the newest {MAX_VISIBLE_LINES}") } else { String::new() };
    let stream_state = match (received_while_paused, connection_state) {
        (Some(0), _) => "paused".to_owned(),
        (Some(n), _) => {
            format!("paused, {} received since", format::plural(usize::try_from(n).unwrap_or(usize::MAX), "line"))
        }
        (None, StreamState::Live | StreamState::Outdated) if total == 0 => "loading logs…".to_owned(),
        (None, StreamState::Live | StreamState::Outdated) => "following".to_owned(),
        (None, StreamState::Off) => "live updates are off; “Download” still works".to_owned(),
        (None, _) => "disconnected from the console".to_owned(),
    };
    format!("{lines}{truncation}: {stream_state}")
}

fn problem_note(member: &str, reason: &str) -> AnyView {
    text_note(Tone::Risk, format!("{member}: {reason}"))
}

fn line_view(entry: &LogEntry, groups: Memo<Vec<LogGroup>>, view: &ClusterSignal) -> AnyView {
    let LogEntry { member, line, .. } = entry;
    let level = match line.level {
        LineLevel::Error => badge(Tone::Bad, "error".into()),
        LineLevel::Warn => badge(Tone::Risk, "warn".into()),
        low_level => view! { <span class="muted">{low_level.as_str()}</span> }.boxed(),
    };
    let fields = (!line.fields.is_empty()).then(|| view! { " "<code>{line.fields.clone()}</code> }.boxed());
    let explanation_details = line.explanation.as_ref().map(|explanation| explanation_view(explanation, entry, view));

    let (sequence, first_at) = (entry.sequence, line.at);
    let repeats = memo(move || {
        let find = |groups: &Vec<LogGroup>| {
            groups.iter().find(|group| group.first.sequence == sequence).map(|group| (group.count, group.last_at))
        };
        groups.with(find).unwrap_or((1, first_at))
    });
    let count = move || {
        let (count, _) = repeats.get();
        (count > 1).then(|| {
            view! { " "<span class="label">{format!("{count} times since ")}{time::clock_time(first_at)}</span> }
                .boxed()
        })
    };
    view! {
        <li class="log-line">
            {move || time::clock_time(repeats.get().1)}
            <span class="log-member">{member.to_string()}</span>
            <span>{level}</span>
            <div class="log-text"><span>{line.text.clone()}</span>{move || count()}{fields}{explanation_details}</div>
        </li>
    }
    .boxed()
}

/// Explains a recognized log line, with a link to the remedy.
fn explanation_view(explanation: &Explanation, entry: &LogEntry, view: &ClusterSignal) -> AnyView {
    let (href, label) = view.with_untracked(|v| remedy_link(explanation.remedy, entry, v));
    view! {
        <details>
            <summary>"Explanation"</summary>
            <p>{explanation.cause.clone()}</p>
            <p>{explanation.advice.clone()}" "{page_link(None, href, label)}</p>
        </details>
    }
    .boxed()
}

fn remedy_link(remedy: Option<Remedy>, entry: &LogEntry, view: &ClusterView) -> (String, &'static str) {
    let member = view.members.iter().find(|m| m.name == *entry.member);
    match (remedy, member) {
        (Some(Remedy::ReplaceMember), Some(member)) => {
            (kinds::path(&view.id, OperationKind::ReplaceMember, Some(member.id)), "Replace this member")
        }
        (Some(Remedy::Configuration), _) => (routes::cluster_config(&view.id), "View configuration"),
        (Some(Remedy::Host), _) if entry.host.is_some() => {
            (entry.host.as_ref().map_or_else(String::new, routes::host), "View host")
        }
        _ => (routes::cluster(&view.id), "View members"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn timestamps(buffer: &LogBuffer) -> Vec<i64> {
        buffer.lines.iter().map(|w| w.line.at.0).collect()
    }

    #[test]
    fn merges_lines_by_time_and_skips_duplicates() {
        let mut buffer = LogBuffer::default();
        buffer.merge(sample::journal("lab1", &[10, 30]));
        buffer.merge(sample::journal("lab2", &[20, 30]));
        buffer.merge(sample::journal("lab1", &[10, 30, 40]));
        assert_eq!(timestamps(&buffer), [40, 30, 30, 20, 10]);
        assert_eq!(buffer.received_count, 5);
        buffer.merge(sample::journal("lab3", &(1000..4000).collect::<Vec<_>>()));
        assert_eq!(
            (buffer.lines.len(), timestamps(&buffer)[0]),
            (MAX_BUFFERED_LINES, 3999),
            "the oldest lines are dropped"
        );
        assert!(timestamps(&buffer).ends_with(&[40, 30, 30, 20, 10]), "every member keeps its share");
    }

    #[test]
    fn member_error_clears_when_its_journal_is_readable_again() {
        let mut buffer = LogBuffer::default();
        buffer.merge(MemberJournal { problem: Some("no route".into()), ..sample::journal("lab1", &[]) });
        assert_eq!(buffer.problems.get("lab1").map(String::as_str), Some("no route"));
        buffer.merge(sample::journal("lab1", &[1]));
        assert!(buffer.problems.is_empty());
    }

    #[test]
    fn filters_lines_by_member_level_and_text() {
        let mut buffer = LogBuffer::default();
        buffer.merge(sample::journal("lab1", &[1]));
        let line = &buffer.lines[0];
        let no_filter = LogFilter::default();
        assert!(no_filter.matches(line));
        assert!(!LogFilter { member: "lab2".into(), ..no_filter.clone() }.matches(line));
        assert!(!LogFilter { min_level: Some(LineLevel::Error), ..no_filter.clone() }.matches(line));
        assert!(
            LogFilter { text: "TOOK=".into(), min_level: Some(LineLevel::Warn), ..no_filter.clone() }.matches(line)
        );
        assert!(!LogFilter { text: "fsync".into(), ..no_filter }.matches(line));
    }

    #[test]
    fn drops_buffered_lines_when_a_reconnect_leaves_a_gap() {
        let mut buffer = LogBuffer::default();
        buffer.merge(sample::journal("lab1", &[10, 20]));
        buffer.merge(sample::journal("lab2", &[15]));
        buffer.mark_reconnected();
        buffer.merge(sample::journal("lab1", &[20, 30]));
        assert_eq!(timestamps(&buffer), [30, 20, 15, 10], "overlapping lines leave no gap");
        buffer.mark_reconnected();
        buffer.merge(sample::journal("lab1", &[80, 90]));
        assert_eq!(timestamps(&buffer), [90, 80, 15], "lines before the gap are dropped");
        buffer.merge(sample::journal("lab1", &[95]));
        assert_eq!(timestamps(&buffer), [95, 90, 80, 15]);
    }

    #[test]
    fn remedy_link_of_a_log_line_opens_the_matching_page_or_defaults_to_the_cluster_page() {
        let mut buffer = LogBuffer::default();
        buffer.merge(sample::journal("lab2", &[1]));
        let view = sample::view("demo", 3, 3);
        let link_for = |remedy| remedy_link(remedy, &buffer.lines[0], &view).0;
        assert!(link_for(Some(Remedy::ReplaceMember)).contains("/replace/"));
        assert!(link_for(Some(Remedy::Configuration)).ends_with("/config"));
        assert!(link_for(Some(Remedy::Host)).starts_with("/hosts/"));
        assert_eq!(link_for(None), routes::cluster(&view.id));
    }

    #[test]
    fn status_counts_hidden_lines_and_lines_received_while_paused() {
        assert_eq!(status_text(StreamState::Live, 0, 0, None), "0 lines: loading logs…");
        assert_eq!(
            status_text(StreamState::Live, 500, 400, None),
            "400 of 500 lines, showing the newest 300: following"
        );
        assert_eq!(status_text(StreamState::Live, 5, 5, Some(1)), "5 lines: paused, 1 line received since");
        assert!(status_text(StreamState::Lost, 5, 5, None).contains("disconnected"));
    }
}
