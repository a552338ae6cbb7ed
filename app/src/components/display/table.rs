//! The shared table: sortable, filterable, keyboard accessible, and shown as cards on narrow screens.
//!
//! Rows are plain data (`Row`, `Cell`), so sorting and filtering are tested without a browser and all tables share one
//! compiled component. Each cell is a memo, so a live update renders only the cells that changed.

mod cell;

pub(crate) use cell::{Cell, RowAction};

use super::empty::empty_state;
use super::icon::Icon;
use crate::components::forms::filter_field;
use crate::components::keyed;
use crate::data::{BoxedView, memo};
use leptos::prelude::*;
use std::cmp::Ordering;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    title: &'static str,
    class: &'static str,
    sortable: bool,
}

impl Column {
    /// A left-aligned text column.
    pub(crate) const fn text(title: &'static str) -> Self {
        Self { title, class: "", sortable: true }
    }

    /// A right-aligned numeric column.
    pub(crate) const fn number(title: &'static str) -> Self {
        Self { title, class: "cell-number", sortable: true }
    }

    /// A column that cannot be sorted.
    pub(crate) const fn unsorted(title: &'static str) -> Self {
        Self { title, class: "", sortable: false }
    }

    /// A column of buttons. Its title is visible only to screen readers.
    pub(crate) const fn actions() -> Self {
        Self { title: "Actions", class: "cell-actions", sortable: false }
    }
}

/// A table row. `key` must be stable across updates.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub(crate) key: String,
    pub(crate) cells: Vec<Cell>,
}

impl Row {
    fn matches(&self, terms: &[String]) -> bool {
        let text = self.cells.iter().map(Cell::search_text).collect::<Vec<_>>().join(" ").to_lowercase();
        terms.iter().all(|word| text.contains(word))
    }
}

/// The sorted column's index and whether the order is descending.
pub(crate) type Sort = Option<(usize, bool)>;

/// Filters and sorts the rows, and returns their keys. The sort is stable.
fn visible_keys(rows: &[Row], sort: Sort, filter: &str) -> Vec<String> {
    let terms: Vec<String> = filter.to_lowercase().split_whitespace().map(str::to_owned).collect();
    let mut visible: Vec<&Row> = rows.iter().filter(|row| terms.is_empty() || row.matches(&terms)).collect();
    if let Some((column, descending)) = sort {
        visible.sort_by(|a, b| {
            let order = match (a.cells.get(column), b.cells.get(column)) {
                (Some(a), Some(b)) => a.compare(b),
                _ => Ordering::Equal,
            };
            if descending { order.reverse() } else { order }
        });
    }
    visible.into_iter().map(|row| row.key.clone()).collect()
}

/// The prefix that marks a group title in a list of row keys. No row key contains this character.
const GROUP_PREFIX: char = '\n';

/// Group titles in display order, each with the keys of its rows.
pub(crate) type RowGroups = Vec<(String, Vec<String>)>;

/// Orders `keys` by group and inserts a title before each non-empty group. Without groups, returns `keys` unchanged.
fn with_group_titles(keys: Vec<String>, groups: Option<RowGroups>) -> Vec<String> {
    let Some(groups) = groups else { return keys };
    let mut ordered = Vec::with_capacity(keys.len() + groups.len());
    for (title, rows) in groups {
        let mut group_keys = keys.iter().filter(|key| rows.contains(key)).cloned().peekable();
        ordered.extend(group_keys.peek().is_some().then(|| format!("{GROUP_PREFIX}{title}")));
        ordered.extend(group_keys);
    }
    ordered
}

/// Returns the sort after a click on the header of `column`. It cycles through ascending, descending and unsorted.
fn next_sort(sort: Sort, column: usize) -> Sort {
    match sort {
        Some((sorted_column, false)) if sorted_column == column => Some((column, true)),
        Some((sorted_column, true)) if sorted_column == column => None,
        _ => Some((column, false)),
    }
}

/// A sortable table. `on_action` receives the row key and the action ID. If `groups` is set, rows outside all groups
/// are hidden. For a paginated table, the caller passes `sort` and must apply the order across all pages.
#[component]
pub(crate) fn DataTable(
    caption: &'static str,
    columns: &'static [Column],
    #[prop(into)] rows: Signal<Vec<Row>>,
    #[prop(optional)] filter: bool,
    #[prop(optional)] unsorted: bool,
    #[prop(optional, into)] groups: Signal<Option<RowGroups>>,
    #[prop(optional)] on_action: Option<Callback<(String, &'static str)>>,
    #[prop(optional)] sort: Option<RwSignal<Sort>>,
) -> AnyView {
    let sort = sort.unwrap_or_default();
    let filter_text = RwSignal::new(String::new());
    let keys = memo(move || {
        with_group_titles(rows.with(|rows| visible_keys(rows, sort.get(), &filter_text.read())), groups.get())
    });
    let headers = columns
        .iter()
        .enumerate()
        .map(|(i, column)| header_cell(i, Column { sortable: column.sortable && !unsorted, ..*column }, sort))
        .collect_view();
    let no_matches = move || keys.with(Vec::is_empty) && !filter_text.with(String::is_empty);
    view! {
        <div class="table-box">
            {filter.then(|| filter_field(format!("Filter {}", caption.to_lowercase()), "Filter", filter_text))}
            <div class="table-scroll" role="region" aria-label=format!("{caption}, table") tabindex="0">
                <table class="table" role="table">
                    <caption class="sr-only">{caption}</caption>
                    <thead role="rowgroup"><tr role="row">{headers}</tr></thead>
                    <tbody role="rowgroup">
                        {keyed(move || keys.get(), String::clone, move |key| body_row(key, columns, rows, on_action))}
                    </tbody>
                </table>
            </div>
            <p class="table-none" role="status">{move || no_matches().then_some("No rows match the filter.")}</p>
        </div>
    }
    .boxed()
}

/// Renders `table` while there are `rows`, and otherwise a placeholder with the title and text in `empty`.
pub(crate) fn table_or_empty(
    rows: Memo<Vec<Row>>,
    empty: (&'static str, &'static str),
    table: impl Fn() -> AnyView + Send + Sync + 'static,
) -> AnyView {
    let is_empty = memo(move || rows.with(Vec::is_empty));
    view! { {move || if is_empty.get() { empty_state(empty.0, empty.1) } else { table() }} }.into_any()
}

fn header_cell(index: usize, column: Column, sort: RwSignal<Sort>) -> AnyView {
    let direction =
        move || sort.get().filter(|(sorted_column, _)| *sorted_column == index).map(|(_, descending)| descending);
    let aria = move || match direction() {
        Some(true) => "descending",
        Some(false) => "ascending",
        None => "none",
    };
    let icon = move || match direction() {
        Some(true) => Some(Icon::Down.view()),
        Some(false) => Some(Icon::Up.view()),
        None => None,
    };
    if !column.sortable {
        let class = if column.class == Column::actions().class { "sr-only" } else { "" };
        return view! { <th role="columnheader" scope="col" class=column.class><span class=class>{column.title}</span></th> }
            .boxed();
    }
    view! {
        <th role="columnheader" scope="col" class=column.class aria-sort=aria>
            <button type="button" class="sort" on:click=move |_| sort.update(|s| *s = next_sort(*s, index))>
                {column.title}
                {move || icon()}
            </button>
        </th>
    }
    .boxed()
}

fn body_row(
    key: &str,
    columns: &'static [Column],
    rows: Signal<Vec<Row>>,
    on_action: Option<Callback<(String, &'static str)>>,
) -> AnyView {
    if let Some(title) = key.strip_prefix(GROUP_PREFIX) {
        let colspan = columns.len().to_string();
        return view! {
            <tr role="row" class="table-group">
                <th role="rowheader" scope="rowgroup" colspan=colspan.clone() aria-colspan=colspan.clone()>{title.to_owned()}</th>
            </tr>
        }
        .boxed();
    }
    let row_key = key.to_owned();
    let row = memo(move || rows.with(|rows| rows.iter().find(|row| row.key == row_key).cloned()));
    let cells = columns
        .iter()
        .enumerate()
        .map(|(i, column)| {
            let key = key.to_owned();
            let cell = memo(move || {
                row.with(|row| row.as_ref().and_then(|row| row.cells.get(i).cloned()).unwrap_or(Cell::Empty))
            });
            let content = move || cell.get().view_with_actions(on_action.map(|on_action| (on_action, key.clone())));
            let class = column.class;
            if i == 0 {
                view! { <th role="rowheader" scope="row" class=class data-label=column.title>{move || content()}</th> }
                    .boxed()
            } else {
                view! { <td role="cell" class=class data-label=column.title>{move || content()}</td> }.boxed()
            }
        })
        .collect_view();
    view! { <tr role="row">{cells}</tr> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::components::display::badge::Tone;

    fn row(name: &str, size: u64, tone: Tone) -> Row {
        let number = Cell::Number { value: size, text: crate::format::bytes(size) };
        let badge = Cell::Badge { tone, text: format!("{tone:?}") };
        Row { key: name.into(), cells: vec![Cell::Text(name.into()), number, badge] }
    }

    fn rows() -> Vec<Row> {
        vec![row("lab10", 2048, Tone::Ok), row("lab2", 900, Tone::Bad), row("pg", 900, Tone::Risk)]
    }

    #[test]
    fn sorts_numbers_by_value_and_is_stable() {
        assert_eq!(visible_keys(&rows(), Some((1, false)), ""), ["lab2", "pg", "lab10"]);
        assert_eq!(visible_keys(&rows(), Some((1, true)), ""), ["lab10", "lab2", "pg"]);
        assert_eq!(visible_keys(&rows(), None, ""), ["lab10", "lab2", "pg"]);
    }

    #[test]
    fn sorts_names_naturally_and_badges_by_severity() {
        assert_eq!(visible_keys(&rows(), Some((0, false)), ""), ["lab2", "lab10", "pg"]);
        assert_eq!(visible_keys(&rows(), Some((2, true)), ""), ["lab2", "pg", "lab10"]);
    }

    #[test]
    fn filter_requires_every_term_in_some_cell() {
        assert_eq!(visible_keys(&rows(), None, "LAB bad"), ["lab2"]);
        assert_eq!(visible_keys(&rows(), None, "900 b"), ["lab2", "pg"]);
        assert!(visible_keys(&rows(), None, "nowhere").is_empty());
    }

    #[test]
    fn sorts_within_groups_and_omits_empty_groups() {
        let group = |title: &str, rows: &[&str]| (title.to_owned(), rows.iter().map(|&row| row.to_owned()).collect());
        let groups = vec![group("a", &["pg"]), group("b", &["gone"]), group("c", &["lab10", "lab2"])];
        let keys = visible_keys(&rows(), Some((0, false)), "");
        assert_eq!(with_group_titles(keys.clone(), Some(groups)), ["\na", "pg", "\nc", "lab2", "lab10"]);
        assert_eq!(with_group_titles(keys.clone(), None), keys);
    }

    #[test]
    fn header_cycles_through_sort_directions() {
        let ascending = next_sort(None, 1);
        let descending = next_sort(ascending, 1);
        assert_eq!((ascending, descending, next_sort(descending, 1)), (Some((1, false)), Some((1, true)), None));
        assert_eq!(next_sort(descending, 2), Some((2, false)));
    }
}
