//! The rows of the History tab, and the position at which the history continues.

use crate::components::display::{Cell, Column, Row, RowAction, RowGroups};
use crate::{format, routes};
use quorate_domain::Timestamp;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ChangeOrigin, HistoryPage, KeyVersion};

pub(super) static COLUMNS: [Column; 4] =
    [Column::unsorted("Time"), Column::unsorted("Author"), Column::unsorted("Change"), Column::actions()];

/// The start of a page.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Position {
    pub(super) timeline: Option<TimelineId>,
    pub(super) before: Option<JsonU64>,
    pub(super) long_timeout: bool,
}

/// The loaded pages, newest first.
#[derive(Default)]
pub(super) struct Pages(pub(super) Vec<(Position, HistoryPage)>);

/// The dates of today and yesterday in the selected time zone.
pub(super) type RecentDates = [String; 2];

impl Pages {
    /// Each version with its row key. Two timelines can have the same revision.
    pub(super) fn versions(&self) -> impl Iterator<Item = (String, &KeyVersion)> {
        self.0.iter().flat_map(|(start, page)| page.changes.iter().map(move |change| (row_key(start, change), change)))
    }

    /// One group for each timeline, once an earlier timeline is loaded.
    pub(super) fn groups(&self) -> Option<RowGroups> {
        let timelines = self.0.chunk_by(|newer, older| newer.0.timeline == older.0.timeline);
        let group = |(index, pages): (usize, &[(Position, HistoryPage)])| {
            let title = if index == 0 { "Current timeline".to_owned() } else { format!("Earlier timeline {index}") };
            let keys = pages.iter().flat_map(|(start, page)| page.changes.iter().map(move |row| row_key(start, row)));
            (title, keys.collect::<Vec<_>>())
        };
        let groups: RowGroups = timelines.enumerate().map(group).collect();
        (groups.len() > 1).then_some(groups)
    }

    /// The label of the button that loads the next page, and the start of that page.
    pub(super) fn next(&self) -> Option<(&'static str, Position)> {
        let (start, page) = self.0.last()?;
        let older = |before, long_timeout| Position { timeline: start.timeline.clone(), before, long_timeout };
        match (page.next, page.timed_out_before) {
            (Some(_), _) => Some(("Older", older(page.next, false))),
            (_, Some(_)) => Some(("Load older history", older(page.timed_out_before, true))),
            _ => {
                let timeline = Some(page.earlier_timeline.clone()?);
                Some(("Load earlier timeline", Position { timeline, ..Position::default() }))
            }
        }
    }

    /// Explains why the list ends.
    pub(super) fn end_message(&self) -> Option<String> {
        let (start, page) = self.0.last().filter(|(_, page)| page.next.is_none())?;
        let revision = |revision: JsonU64| format::count(revision.0);
        if let Some(before) = page.timed_out_before.map(revision) {
            Some(format!("Timed out reading the history before rev {before}. Loading older history may take a minute."))
        } else if page.earlier_timeline.is_some() {
            Some("An earlier timeline has the changes from before a restore or a break in continuous backup.".into())
        } else if start.timeline.is_some() {
            Some("Continuous backup has no older changes of this key.".into())
        } else if page.compacted.0 > 0 {
            Some(format!("Older changes may be unavailable: etcd was compacted at rev {}.", revision(page.compacted)))
        } else {
            self.versions().next().is_none().then(|| "This key has no changes.".into())
        }
    }
}

fn row_key(start: &Position, change: &KeyVersion) -> String {
    format!("{} {}", start.timeline.as_ref().map_or("", TimelineId::as_str), change.revision)
}

pub(super) fn row(key: String, change: &KeyVersion, dates: &RecentDates, can_restore: bool) -> Row {
    let mut actions = Vec::new();
    if !change.deleted {
        actions.push(RowAction { id: "compare", label: "Compare" });
        actions.extend(can_restore.then_some(RowAction { id: "restore", label: "Restore…" }));
    }
    let time = match change.at.map(|at| day_and_time(at, dates)) {
        Some(time) if change.at_is_upper_bound => format!("{time} or earlier"),
        Some(time) => time,
        None => "Unknown".to_owned(),
    };

    // Without a previous value, the summary says nothing about the content.
    let value = (change.before.is_none() && !change.text.is_empty()).then(|| preview(&change.text));
    let gap = change.follows_gap.then(|| "Changes before this one are missing".to_owned());
    let note = value.into_iter().chain(gap).collect::<Vec<_>>().join(" · ");
    let cells = vec![
        Cell::TextNote { text: time, note: format!("rev {}", format::count(change.revision.0)) },
        author(change),
        Cell::TextNote { text: change.summary.clone(), note },
        Cell::Actions(actions),
    ];
    Row { key, cells }
}

fn day_and_time(at: Timestamp, [today, yesterday]: &RecentDates) -> String {
    let (date, time) = (format::date(at), format::time(at));
    let day = match date.as_str() {
        date if date == today => "Today",
        date if date == yesterday => "Yesterday",
        date => date,
    };
    format!("{day} {}", time.get(11..16).unwrap_or_default())
}

fn author(change: &KeyVersion) -> Cell {
    let actor = change.actor.as_deref().unwrap_or_default();
    match (change.origin, &change.operation) {
        (ChangeOrigin::Console, Some(id)) => {
            Cell::Link { href: routes::operation(id), text: format!("{actor}, in an operation") }
        }
        (ChangeOrigin::Console, None) => Cell::Text(format!("{actor}, in the console")),
        (ChangeOrigin::Outside, _) => Cell::Text("outside the console".into()),
        (ChangeOrigin::Unknown, _) => Cell::Muted("unknown".into()),
    }
}

/// The first 60 characters of a value, on one line.
pub(crate) fn preview(text: &str) -> String {
    let line: String = text.chars().take(60).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().nth(60).is_some() { format!("{line}…") } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::keys::Key;

    fn version() -> KeyVersion {
        KeyVersion {
            key: Key::raw("/a"),
            revision: JsonU64(7),
            timeline: None,
            deleted: false,
            meta: sample::key_meta(),
            text: "a\nb".into(),
            before: None,
            summary: "created".into(),
            follows_gap: false,
            at: Some(Timestamp(3_600_000)),
            at_is_upper_bound: false,
            origin: ChangeOrigin::Console,
            actor: Some("admin".into()),
            operation: None,
        }
    }

    #[test]
    fn row_shows_only_the_time_and_the_author_that_are_known() {
        let dates = ["1970-01-02".to_owned(), "1970-01-01".to_owned()];
        let texts = |change: KeyVersion| -> Vec<String> {
            row(String::new(), &change, &dates, true).cells.iter().take(3).map(Cell::search_text).collect()
        };
        assert_eq!(texts(version()), ["Yesterday 01:00 rev 7", "admin, in the console", "created a b"]);
        let vague = KeyVersion { at_is_upper_bound: true, origin: ChangeOrigin::Unknown, ..version() };
        assert_eq!(texts(vague)[..2], ["Yesterday 01:00 or earlier rev 7", "unknown"]);

        let deletion = KeyVersion { deleted: true, ..version() };
        assert_eq!(row(String::new(), &deletion, &dates, true).cells[3], Cell::Actions(Vec::new()));
    }

    #[test]
    fn history_continues_in_its_timeline_and_then_in_the_earlier_one() {
        let timeline = Some(TimelineId::from_random([1; 10]));
        let page = HistoryPage { changes: vec![version()], compacted: JsonU64(3), ..HistoryPage::default() };
        let first = |page: HistoryPage| Pages(vec![(Position::default(), page)]);

        assert!(first(page.clone()).end_message().is_some_and(|message| message.contains("compacted at rev 3")));
        assert_eq!(first(HistoryPage { next: Some(JsonU64(7)), ..page.clone() }).end_message(), None);
        let timed_out = first(HistoryPage { timed_out_before: Some(JsonU64(7)), ..page.clone() });
        assert!(timed_out.end_message().is_some_and(|message| message.contains("before rev 7")));
        assert!(timed_out.next().is_some_and(|(_, start)| start.long_timeout));

        let mut pages = first(HistoryPage { earlier_timeline: timeline.clone(), ..page.clone() });
        let (_, start) = pages.next().unwrap();
        assert_eq!((&start.timeline, start.before, pages.groups()), (&timeline, None, None));
        pages.0.push((start, page));
        let groups = pages.groups().unwrap();
        assert_ne!(groups[0].1, groups[1].1, "both timelines have revision 7");
        assert_eq!(pages.next(), None);
    }
}
