//! Sessions in a table: the own ones, and for an admin those of a user or of all.

use crate::{
    components::{
        badge::Tone,
        button::Button,
        problem::ProblemBox,
        table::{Cell, Column, DataTable, Row, RowAction},
        task::Task,
        toast::Toasts,
    },
    data::Boxed,
    rpc,
};
use leptos::prelude::*;
use quorate_domain::{SessionId, users::SessionSummary};

const COLUMNS: [Column; 5] = [
    Column::text("Browser"),
    Column::text("Source"),
    Column::text("Started"),
    Column::text("Last used"),
    Column::actions(),
];

const EVERYBODYS: [Column; 6] = [
    Column::text("User"),
    Column::text("Browser"),
    Column::text("Source"),
    Column::text("Started"),
    Column::text("Last used"),
    Column::actions(),
];

fn row(session: &SessionSummary) -> Row {
    let end = if session.this {
        Cell::Badge { tone: Tone::Info, text: "current".into() }
    } else {
        Cell::Actions(vec![RowAction { id: "end", label: "End session" }])
    };
    Row {
        key: session.id.to_string(),
        cells: vec![
            Cell::text_or_dash(session.browser.clone()),
            Cell::text_or_dash(session.source.clone()),
            Cell::Ago(session.since),
            Cell::Ago(session.seen),
            end,
        ],
    }
}

fn row_of_all(session: &SessionSummary) -> Row {
    let mut row = row(session);
    row.cells.insert(0, Cell::Text(session.name.clone()));
    row
}

/// Everybody's, for an admin, each to be ended.
pub(crate) fn everybodys(all: Vec<SessionSummary>, again: Callback<()>) -> AnyView {
    let rows: Vec<Row> = all.iter().map(row_of_all).collect();
    let (task, toasts) = (Task::new(), Toasts::get());
    let end = Callback::new(move |(key, _): (String, &'static str)| {
        let Some(chosen) = all.iter().find(|session| session.id.as_str() == key).cloned() else { return };
        task.run(move || {
            let SessionSummary { id, user, name, .. } = chosen.clone();
            async move {
                rpc::users::end_session(user, Some(id)).await?;
                toasts.say(format!("Ended a session of {name}"));
                again.try_run(());
                Ok(())
            }
        });
    });
    view! {
        <DataTable caption="All sessions" columns=&EVERYBODYS rows=rows filter=true on_action=end/>
        <ProblemBox problem=task.problem/>
    }
    .boxed()
}

/// The table; `end` hears which one is to end.
pub(crate) fn table(all: &[SessionSummary], end: Callback<SessionId>) -> AnyView {
    let rows: Vec<Row> = all.iter().map(row).collect();
    let on_action = Callback::new(move |(key, _): (String, &'static str)| {
        if let Ok(id) = key.parse() {
            end.try_run(id);
        }
    });
    view! { <DataTable caption="Sessions" columns=&COLUMNS rows=rows on_action=on_action/> }.into_any()
}

/// The own ones, each to be ended, and all others at once.
pub(super) fn own(all: Vec<SessionSummary>, again: Callback<()>) -> AnyView {
    let task = Task::new();
    let toasts = Toasts::get();
    let end = move |id: Option<SessionId>| {
        task.run(move || {
            let id = id.clone();
            async move {
                rpc::account::end_own_session(id).await?;
                toasts.say("Session ended");
                again.try_run(());
                Ok(())
            }
        });
    };
    let others = all.iter().any(|session| !session.this);
    let end_others = Callback::new(move |()| end(None));
    view! {
        {table(&all, Callback::new(move |id| end(Some(id))))}
        <ProblemBox problem=task.problem/>
        {others.then(|| view! {
            <div class="form-actions"><Button label="End all other sessions" busy=task.busy on_press=end_others/></div>
        })}
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{Timestamp, UserId};

    #[test]
    fn a_row_says_whose_it_is_and_the_one_that_looks_has_no_end() {
        let session = |this| SessionSummary {
            id: SessionId::from_random([1; 10]),
            user: UserId::from_random([1; 10]),
            name: "anna".into(),
            since: Timestamp(1),
            seen: Timestamp(2),
            source: "10.0.0.7".into(),
            browser: String::new(),
            this,
        };
        let other = row_of_all(&session(false)).cells;
        assert_eq!(other.len(), EVERYBODYS.len());
        assert_eq!([&other[0], &other[2]].map(Cell::search_text), ["anna", "10.0.0.7"]);
        assert!(matches!(other.last(), Some(Cell::Actions(actions)) if actions.len() == 1));
        assert!(matches!(row(&session(true)).cells.last(), Some(Cell::Badge { .. })));
    }
}
