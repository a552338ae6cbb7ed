//! A member's ID, URLs and Raft state, which the members table omits.

use crate::components::display::{Cell, fact_list};
use crate::data::{BoxedView, memo};
use crate::routes;
use leptos::prelude::*;
use quorate_domain::clusters::MemberView;

type Facts = Vec<(&'static str, Cell)>;

pub(super) fn facts(member: Memo<Option<MemberView>>) -> AnyView {
    // The Raft state changes with every poll. Render it separately, so that the ID and URLs keep focus and selection.
    let identity = memo(move || member.with(|member| member.as_ref().map(identity_facts)));
    let raft = memo(move || member.with(|member| member.as_ref().map(raft_facts)));
    view! {
        <div class="member-details">
            {move || identity.get().map_or_else(removed_note, fact_list)}
            {move || raft.get().map(fact_list)}
        </div>
    }
    .boxed()
}

fn removed_note() -> AnyView {
    view! { <p class="muted">"The member is no longer in the cluster."</p> }.boxed()
}

fn identity_facts(member: &MemberView) -> Facts {
    let urls = |urls: &[String]| if urls.is_empty() { Cell::Empty } else { Cell::Mono(urls.join("\n")) };
    vec![
        ("ID", Cell::Id(member.id.to_string())),
        (
            "Host",
            member
                .host
                .as_ref()
                .map_or(Cell::Empty, |host| Cell::Link { href: routes::host(host), text: "View host".into() }),
        ),
        ("Peer URLs", urls(&member.peer_urls)),
        ("Client URLs", urls(&member.client_urls)),
    ]
}

/// The values of the member's last response, and the time of that response.
fn raft_facts(member: &MemberView) -> Facts {
    let status = member.status.as_ref();
    vec![
        ("Term", status.map_or(Cell::Empty, |s| Cell::count(s.raft_term.0))),
        ("Commit index", status.map_or(Cell::Empty, |s| Cell::count(s.raft_index.0))),
        ("Applied index", status.map_or(Cell::Empty, |s| Cell::count(s.raft_applied.0))),
        ("Revision", status.map_or(Cell::Empty, |s| Cell::count(s.revision.0))),
        ("Last seen", member.last_seen.map_or(Cell::Empty, Cell::Ago)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn member_that_never_started_has_only_an_id_and_a_peer_url() {
        let started = sample::view("demo", 1, 1).members.remove(0);
        assert_eq!(raft_facts(&started)[..2], [("Term", Cell::count(19)), ("Commit index", Cell::count(1923))]);
        let member = MemberView { client_urls: Vec::new(), status: None, last_seen: None, ..started };
        let facts = [identity_facts(&member), raft_facts(&member)].concat();
        let known: Vec<&str> = facts.iter().filter(|(_, cell)| *cell != Cell::Empty).map(|(label, _)| *label).collect();
        assert_eq!(known, ["ID", "Peer URLs"]);
    }
}
