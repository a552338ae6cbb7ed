//! What can be done with a member, and what each would leave, said before anything is chosen. Invariant: the verdicts are
//! `domain::quorum`'s on the view as it is shown; the plan and the step ask again.

use super::capabilities::Capabilities;
use crate::{
    components::{button::Look, dialog::Dialog, icon::Icon},
    data::{Boxed, memo},
    kinds,
    live::ClusterSignal,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    Action, ClusterId, MemberId,
    cluster::{CORRUPT, ClusterView, MemberRole, MemberView},
    operation::OperationKind,
    quorum::Change,
};

/// One thing that can be done.
#[derive(Clone, Debug, PartialEq)]
struct Offer {
    kind: OperationKind,
    label: &'static str,
    /// What it leaves, or why it is not possible.
    words: String,
    possible: bool,
    needs: Action,
}

/// What is offered for `member`, the likeliest first.
fn offers(view: &ClusterView, member: &MemberView) -> Vec<Offer> {
    let roster = view.roster();
    let offer = |kind, label, change: Change, needs| {
        let ruling = roster.judge(&change);
        let possible = ruling.refused.is_none();
        let restart = matches!(change, Change::Restart(_));
        let words = if restart { ruling.words_of_restart() } else { ruling.words() };
        Offer { kind, label, words: ruling.refused.unwrap_or(words), possible, needs }
    };
    let dangerous = Action::RunDangerous;
    let mut offers = Vec::new();
    let healthy = roster.members.iter().any(|m| m.id == member.id && m.healthy);
    let corrupt = member.has_alarm(CORRUPT);
    if member.role == MemberRole::Learner {
        offers.push(offer(OperationKind::PromoteMember, "Promote", Change::Promote(member.id), Action::RunGuarded));
    } else if !healthy || corrupt {
        let removed = offer(OperationKind::ReplaceMember, "Replace", Change::Remove(member.id), dangerous);
        offers.push(removed);
    } else if view.leader != Some(member.id) {
        offers.push(offer(
            OperationKind::MoveLeader,
            "Transfer leadership",
            Change::MoveLeader(member.id),
            Action::RunGuarded,
        ));
    }
    for (kind, label) in
        [(OperationKind::RollingRestart, "Restart"), (OperationKind::UpdateMemberUrls, "Change member URLs")]
    {
        // Addresses are read at the start only.
        let mut restart = offer(kind, label, Change::Restart(member.id), dangerous);
        if !restart.possible && roster.tolerance().voters <= 2 && roster.tolerance().has_quorum() {
            restart.possible = true;
            restart.words = "Writes stop during the restart: with one or two voters, quorum needs every voter".into();
        }
        offers.push(restart);
    }
    offers.push(offer(OperationKind::RemoveMember, "Remove", Change::Remove(member.id), dangerous));
    offers
}

/// The member whose choices are open, by its id; none while the dialog is closed.
pub(super) type Chosen = RwSignal<Option<String>>;

/// The dialog of one member.
pub(super) fn dialog(view: ClusterSignal, chosen: Chosen) -> AnyView {
    let open = RwSignal::new(false);
    Effect::new(move |_| {
        if chosen.with(Option::is_some) {
            open.set(true);
        }
    });
    Effect::new(move |_| {
        if !open.get() {
            chosen.set(None);
        }
    });
    let capabilities = Capabilities::get();
    let limited = move |offer: Offer| match capabilities.refusal(offer.kind) {
        Some(words) => Offer { words, possible: false, ..offer },
        None => offer,
    };
    let shown = memo(move || {
        let id = chosen.get()?;
        view.with(|v| {
            let member = v.members.iter().find(|m| m.id.to_string() == id)?;
            Some((
                v.id.clone(),
                member.id,
                member.name.clone(),
                offers(v, member).into_iter().map(limited).collect::<Vec<_>>(),
            ))
        })
    });
    let title =
        Signal::derive(move || shown.with(|s| s.as_ref().map_or(String::new(), |s| format!("Actions for {}", s.2))));
    view! {
        <Dialog open=open title=title>
            {move || shown.get().map(|(cluster, member, _, offers)| list(&cluster, member, offers))}
        </Dialog>
    }
    .boxed()
}

fn list(cluster: &ClusterId, member: MemberId, offers: Vec<Offer>) -> AnyView {
    let session = Session::get();
    let lines = offers
        .into_iter()
        .filter(|offer| session.may_in(Some(cluster), offer.needs))
        .map(|offer| {
            let button = if offer.possible {
                let href = kinds::path(cluster, offer.kind, Some(member));
                view! { <a class=Look::Plain.class() href=href>{offer.label}</a> }.boxed()
            } else {
                view! { <span class="offer-not">{Icon::Quiet.view()}{offer.label}</span> }.boxed()
            };
            view! { <li>{button}<p class="muted">{offer.words}</p></li> }.boxed()
        })
        .collect_view();
    view! { <ul class="offers">{lines}</ul> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn kinds(view: &ClusterView, i: usize) -> Vec<(OperationKind, bool)> {
        offers(view, &view.members[i]).into_iter().map(|o| (o.kind, o.possible)).collect()
    }

    #[test]
    fn a_leader_a_follower_and_a_dead_member_are_offered_what_suits_them() {
        let view = sample::view("demo", 3, 2);
        let all = |first: &[(OperationKind, bool)], others: bool| {
            let every = [OperationKind::RollingRestart, OperationKind::UpdateMemberUrls, OperationKind::RemoveMember]
                .map(|kind| (kind, others));
            [first, &every].concat()
        };
        // With one of three down, the two that are left must stay.
        assert_eq!(kinds(&view, 0), all(&[], false));
        assert_eq!(kinds(&view, 1), all(&[(OperationKind::MoveLeader, true)], false));
        assert_eq!(kinds(&view, 2), all(&[(OperationKind::ReplaceMember, true)], true));
        let whole = sample::view("demo", 3, 3);
        assert_eq!(kinds(&whole, 0), all(&[], true));
        let verdict = whole.roster().judge(&Change::Remove(whole.members[0].id));
        assert_eq!(offers(&whole, &whole.members[0])[2].words, verdict.words());
    }

    #[test]
    fn a_member_whose_data_is_corrupt_may_be_replaced_alive() {
        let mut view = sample::view("demo", 3, 3);
        let alarm = format!("memberID:{} alarm:CORRUPT", view.members[2].id.0);
        view.members
            .iter_mut()
            .flat_map(|member| &mut member.status)
            .for_each(|status| status.errors.push(alarm.clone()));
        assert_eq!(
            (kinds(&view, 2)[0], kinds(&view, 1)[0]),
            ((OperationKind::ReplaceMember, true), (OperationKind::MoveLeader, true))
        );
    }

    #[test]
    fn a_learner_may_get_its_vote() {
        let mut view = sample::view("demo", 3, 3);
        view.members[2].role = MemberRole::Learner;
        assert_eq!(kinds(&view, 2)[0], (OperationKind::PromoteMember, true));
    }
}
