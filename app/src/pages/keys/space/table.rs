//! The parts of the database: the groupings, the levels above the rows, and the table.

use super::location::SpaceLocation;
use super::summary::{CURRENT, HISTORY, signed_bytes};
use super::{SpacePage, Subject};
use crate::components::display::{Cell, Column, DataTable, Row, Sort, empty_state};
use crate::data::{BoxedView, memo};
use crate::format;
use crate::pages::keys::location::{self as browser, BrowserLocation, Selection};
use leptos::html;
use leptos::prelude::*;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping, SpacePart, SpaceQuery, SpaceRow};

/// Growth is last, because it is omitted without an older result.
static COLUMNS: [Column; 7] = [
    Column::text("Name"),
    Column::text("Size"),
    Column::number("Current"),
    Column::number("History"),
    Column::number("Keys"),
    Column::number("Revisions"),
    Column::number("Growth"),
];

pub(super) fn panel(page: SpacePage) -> AnyView {
    let rows = memo(move || {
        let links = Links::new(page);
        page.with_report(|_, report| rows(&report.table.rows, &links)).unwrap_or_default()
    });
    let sort = sort_in_url(page);
    // `None` for a table without rows.
    let has_growth = memo(move || {
        page.with_report(|_, report| (!report.table.rows.is_empty()).then_some(report.growth.is_some())).flatten()
    });
    let table = move || {
        let has_growth = has_growth.get();
        untrack(|| match has_growth {
            Some(has_growth) => {
                let columns: &'static [Column] = &COLUMNS[..COLUMNS.len() - usize::from(!has_growth)];
                view! { <DataTable caption="Parts" columns=columns rows=rows sort=sort/> }.into_any()
            }
            None => empty_state("Nothing to list", "This table has no parts that were large enough to be recorded."),
        })
    };
    let caveats = memo(move || {
        page.with_report(|space, report| caveats(space.is_limited, report.database.error_bytes.0)).flatten()
    });
    view! {
        <section class="panel space-parts" aria-label="Parts">
            {groupings(page)}
            {levels(page)}
            {move || caveats.get().map(|text| view! { <p class="muted">{text}</p> }.boxed())}
            {move || table()}
        </section>
    }
    .boxed()
}

/// Says why the rows are incomplete or inexact, if they are.
fn caveats(is_limited: bool, error_bytes: u64) -> Option<String> {
    let limited = is_limited.then(|| "The table is incomplete. Keys that you cannot list count as Other.".to_owned());
    let inexact = (error_bytes > 0).then(|| {
        let error = format::bytes(error_bytes);
        format!("The database has so many keys that a row can be up to {error} too low. The totals are exact.")
    });
    [limited, inexact].into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
}

/// The table's order, which follows the URL and changes it.
fn sort_in_url(page: SpacePage) -> RwSignal<Sort> {
    let in_url = move || page.location.with_untracked(|location| location.sort);
    let sort = RwSignal::new(in_url());
    Effect::new(move |_| sort.set(page.location.with(|location| location.sort)));
    Effect::new(move |_| {
        let chosen = sort.get();
        if chosen != in_url() {
            page.replace(|location| location.sort = chosen);
        }
    });
    sort
}

/// A link's URL and text, and whether it leads to the current table.
type Link = (String, String, bool);

fn link_list(class: &'static str, link_class: Option<&'static str>, links: Memo<Vec<Link>>) -> AnyView {
    let item = move |(href, text, is_current): Link| {
        let current = is_current.then_some("page");
        view! { <li><a class=link_class href=href aria-current=current data-noscroll="">{text}</a></li> }.boxed()
    };
    view! { <ul class=class>{move || links.get().into_iter().map(item).collect_view()}</ul> }.boxed()
}

fn top_level(by: SpaceGrouping) -> SpaceQuery {
    SpaceQuery { by: Some(by), ..SpaceQuery::default() }
}

fn groupings(page: SpacePage) -> AnyView {
    let links = memo(move || {
        // Each grouping has an order of its own.
        let location = SpaceLocation { sort: None, ..page.location.get() };
        let mut links = Vec::new();
        let Some((current, is_kubernetes)) =
            page.with_report(|_, report| (report.table.by, report.database.is_kubernetes))
        else {
            return links;
        };
        for by in SpaceGrouping::ALL.into_iter().filter(|by| is_kubernetes || !by.needs_kubernetes()) {
            links.push((page.url(&location.with_query(top_level(by))), by.label().to_owned(), by == current));
        }
        links
    });
    view! { <nav aria-label="Grouping">{link_list("tabs", Some("tab"), links)}</nav> }.boxed()
}

fn levels(page: SpacePage) -> AnyView {
    let levels = memo(move || page.with_report(|_, report| (report.table.by, report.table.levels.clone())));
    let links = memo(move || {
        let (location, mut links) = (page.location.get(), Vec::new());
        let Some((by, levels)) = levels.get() else { return links };
        links.push((page.url(&location.with_query(top_level(by))), "All".to_owned(), levels.is_empty()));
        let depth = levels.len();
        for (index, level) in levels.into_iter().enumerate() {
            links.push((page.url(&location.with_query(level.open)), level.name, index + 1 == depth));
        }
        links
    });
    let browse = memo(move || {
        let prefix = levels.get()?.1.pop()?.open.prefix;
        Links::new(page).key_browser(&prefix, Selection::Folder)
    });

    // A change of the level removes the link that had the focus.
    let nav = NodeRef::<html::Nav>::new();
    Effect::new(move |previous: Option<Option<SpaceGrouping>>| {
        let by = levels.with(|levels| levels.as_ref().map(|(by, _)| *by));
        if let Some(nav) = nav.get_untracked().filter(|_| previous == Some(by)) {
            let _ = nav.focus();
        }
        by
    });
    view! {
        <nav class="space-line" aria-label="Levels" tabindex="-1" node_ref=nav>
            {link_list("space-levels", None, links)}
            {move || browse.get().map(|href| view! { <a href=href>"Browse keys"</a> }.boxed())}
        </nav>
    }
    .boxed()
}

/// The targets of the rows.
struct Links {
    subject: Subject,
    location: SpaceLocation,
    can_browse: bool,
}

impl Links {
    fn new(page: SpacePage) -> Self {
        Self { subject: page.subject.get_value(), location: page.location.get(), can_browse: page.can_browse }
    }

    /// The next level, or else the key browser.
    fn of(&self, row: &SpaceRow) -> Option<String> {
        match (&row.open, row.part) {
            (Some(query), _) => Some(self.location.with_query(query.clone()).url(&self.subject)),
            (None, SpacePart::Other) => None,
            (None, _) if row.usage.keys.0 == 0 => None,
            (None, SpacePart::Key) => self.key_browser(&row.prefix, Selection::Key),
            (None, _) => self.key_browser(&row.prefix, Selection::Folder),
        }
    }

    fn key_browser(&self, key: &Key, select: fn(Key) -> Selection) -> Option<String> {
        let default = BrowserLocation::default();
        let open = browser::ancestor_folders(key, &default.separator);
        let location = BrowserLocation { selection: select(key.clone()), open, ..default };
        (self.can_browse && !key.is_empty()).then(|| browser::url(&self.subject.key_browser_path(), &location))
    }
}

fn rows(parts: &[SpaceRow], links: &Links) -> Vec<Row> {
    let max = parts.iter().map(|part| part.usage.bytes()).max().unwrap_or_default();
    parts.iter().enumerate().map(|(rank, part)| Row { key: rank.to_string(), cells: cells(part, max, links) }).collect()
}

fn cells(row: &SpaceRow, max: u64, links: &Links) -> Vec<Cell> {
    let (usage, text) = (row.usage, row.name.clone());
    let note = match (row.part, &row.mostly) {
        (SpacePart::Other, _) => "Everything without a row of its own".to_owned(),
        (SpacePart::Key, _) if usage.keys.0 == 0 => "Deleted".to_owned(),
        (_, Some(name)) => format!("Mostly in {name}"),
        (_, None) => String::new(),
    };
    let name = match links.of(row) {
        Some(href) => Cell::LinkNote { href, text, note },
        None => Cell::TextNote { text, note },
    };
    let (current, history) = (usage.current_bytes.0, usage.history_bytes.0);
    let segments = vec![(CURRENT, current), (HISTORY, history)];
    // The distance from the smallest number orders signed values.
    let growth = |bytes: i64| Cell::Number { value: bytes.abs_diff(i64::MIN), text: signed_bytes(bytes) };
    vec![
        name,
        Cell::Bar { value: usage.bytes(), segments, max, text: format::bytes(usage.bytes()) },
        Cell::bytes(current),
        Cell::bytes(history),
        Cell::count(usage.keys.0),
        Cell::count(usage.revisions.0),
        row.growth_bytes.map_or(Cell::Empty, growth),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::SnapshotId;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::keys::space::SpaceUsage;

    fn key(keys: u64, growth_bytes: Option<i64>) -> SpaceRow {
        let usage = SpaceUsage { keys: JsonU64(keys), ..SpaceUsage::default() };
        let (name, prefix) = ("b".to_owned(), Key::raw("/a/b"));
        SpaceRow { part: SpacePart::Key, name, prefix, usage, growth_bytes, mostly: None, open: None }
    }

    fn links(can_browse: bool) -> Links {
        let subject = Subject::Snapshot(SnapshotId::from_random([1; 10]));
        Links { subject, location: SpaceLocation::parse("sort=-6"), can_browse }
    }

    #[test]
    fn a_row_leads_to_the_next_level_or_to_a_key_that_the_user_can_open() {
        let folder = SpaceRow { open: Some(top_level(SpaceGrouping::Folder)), ..key(1, None) };
        assert!(links(false).of(&folder).is_some_and(|url| url.ends_with("/space?by=folder&sort=-6")));
        assert!(links(true).of(&key(1, None)).is_some_and(|url| url.ends_with("/keys?key=/a/b&open=/a/")));
        assert_eq!(links(true).of(&key(0, None)), None, "a deleted key");
        assert_eq!(links(false).of(&key(1, None)), None);
    }

    #[test]
    fn growth_sorts_by_its_signed_value() {
        let cell = |growth| cells(&key(1, growth), 1, &links(true)).remove(COLUMNS.len() - 1);
        let ascending = [None, Some(-2048), Some(-1), Some(0), Some(5)].map(cell);
        assert!(ascending.is_sorted_by(|a, b| a.compare(b).is_lt()));
    }

    #[test]
    fn limited_and_inexact_tables_say_so() {
        assert_eq!(caveats(false, 0), None);
        assert!(caveats(true, 4096).is_some_and(|text| text.contains("incomplete") && text.contains("4 KiB too low")));
    }
}
