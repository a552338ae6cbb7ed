//! The "All members" tab: the key as each member stores it. Members are queried when the tab opens and on Refresh, and
//! the query time is shown.

use super::selected_key::SelectedKey;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, Tone, badge, time};
use crate::components::forms::Button;
use crate::data::memo;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::keys::{MemberReading, ReplicationCheck};

static COLUMNS: [Column; 5] = [
    Column::text("Member"),
    Column::number("Member revision"),
    Column::number("Mod revision"),
    Column::number("Size"),
    Column::text("SHA-256"),
];

pub(crate) fn tab(selected: SelectedKey) -> AnyView {
    let response = RwSignal::new(None::<ReplicationCheck>);
    let task = RequestTask::new();
    let refresh = Callback::new(move |()| {
        task.load(response, move || rpc::keys::read_from_members(selected.browser.cluster(), selected.name()))
    });
    Effect::new(move |_| {
        refresh.try_run(());
    });
    let rows = memo(move || {
        response.with(|response| response.as_ref().map_or_else(Vec::new, |a| a.members.iter().map(row).collect()))
    });
    let verdict = move || {
        response.with(|response| {
            let response = response.as_ref()?;
            let result = badge(tone(response.agree), response.summary.clone());
            Some(
                view! { <p role="status">{result}" "<span class="muted">"checked "{time::ago(response.at)}</span></p> },
            )
        })
    };
    view! {
        {move || verdict()}
        <ProblemBox problem=task.problem/>
        <DataTable caption="Key on each member" columns=&COLUMNS rows=rows/>
        <div class="form-actions"><Button label="Refresh" busy=task.busy on_press=refresh/></div>
    }
    .into_any()
}

fn tone(agree: Option<bool>) -> Tone {
    match agree {
        Some(true) => Tone::Ok,
        Some(false) => Tone::Bad,
        None => Tone::Quiet,
    }
}

fn row(reading: &MemberReading) -> Row {
    let responded = reading.problem.is_empty();
    let checksum = match (responded, reading.mod_revision) {
        (false, _) => Cell::badge(Tone::Risk, reading.problem.clone()),
        (true, None) => Cell::Muted("key not found".into()),
        (true, Some(_)) => Cell::Mono(reading.digest.clone()),
    };
    Row {
        key: reading.member.to_string(),
        cells: vec![
            Cell::Text(reading.name.clone()),
            if responded { Cell::count(reading.revision.0) } else { Cell::Empty },
            reading.mod_revision.map_or(Cell::Empty, |revision| Cell::count(revision.0)),
            reading.size.map_or(Cell::Empty, |bytes| Cell::bytes(bytes.0)),
            checksum,
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::MemberId;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn distinguishes_an_unreachable_member_from_a_missing_key() {
        let mut reading = MemberReading {
            member: MemberId(1),
            name: "lab1".into(),
            revision: JsonU64(9),
            mod_revision: None,
            size: None,
            digest: String::new(),
            problem: String::new(),
        };
        assert_eq!(row(&reading).cells[4], Cell::Muted("key not found".into()));
        reading.problem = "no answer within 2 s".into();
        assert_eq!(row(&reading).cells[1], Cell::Empty);
        assert!(matches!(&row(&reading).cells[4], Cell::Badge { tone: Tone::Risk, .. }));
        assert_eq!((tone(Some(false)), tone(None)), (Tone::Bad, Tone::Quiet));
    }
}
