//! The hosts that are not reached, each to be ticked by a person who knows that it is off, and those that are up without their disk.
//! Invariant: nothing is gone on without before that, and never a host that is reached, or has its disk, by now.

use super::Rescue;
use crate::{
    components::{
        button::{Look, link_button},
        icon::Icon,
    },
    data::{Boxed, memo},
    routes,
};
use leptos::prelude::*;
use quorate_domain::{
    HostId,
    problem::FieldError,
    snapshots::{Survivor, Survivors},
};

/// Those that the console cannot stop, so that a person has to say that they are off.
fn away(members: &[Survivor]) -> impl Iterator<Item = &Survivor> {
    members.iter().filter(|member| member.unfenced)
}

/// Names of members whose hosts nobody has registered.
fn strangers(members: &[Survivor]) -> Vec<String> {
    members.iter().filter(|member| member.host.is_none()).map(|member| member.member.clone()).collect()
}

/// The hosts to go on without, where all of them were ticked. Hosts that are reached by now are left out of what a person said.
///
/// # Errors
/// What is missing, at the field `unfenced`.
pub(super) fn said(members: &[Survivor], said: &[HostId]) -> Result<Vec<HostId>, FieldError> {
    let wrong = |message: String| Err(FieldError { field: "unfenced".into(), message });
    let strangers = strangers(members);
    if !strangers.is_empty() {
        let names = strangers.join(", ");
        return wrong(format!(
            "Add the hosts of {names} first: the console cannot fence a member on an unregistered host"
        ));
    }
    let hosts: Vec<HostId> = away(members).filter_map(|member| member.host.clone()).collect();
    if hosts.iter().any(|host| !said.contains(host)) {
        return wrong("Confirm that each unreachable host is powered off or isolated".into());
    }
    Ok(hosts)
}

/// The hosts to leave out, of those that still have no disk.
pub(super) fn left_out(members: &[Survivor], said: &[HostId]) -> Vec<HostId> {
    members.iter().filter(|member| member.is_left_out(said)).filter_map(|member| member.host.clone()).collect()
}

/// A host to be ticked: its id, its name, and why.
type Away = (HostId, String, String);

fn ticked(member: &Survivor) -> Option<Away> {
    Some((member.host.clone()?, member.host_name.clone(), member.problem.clone()))
}

/// What is ticked, and the words around a host's name.
#[derive(Clone, Copy)]
struct Ticks {
    said: RwSignal<Vec<HostId>>,
    name: &'static str,
    words: (&'static str, &'static str),
}

/// The panel; nothing while all are reached.
pub(super) fn panel(rescue: Rescue) -> AnyView {
    let hosts = rescue.of(|found| away(&found.members).filter_map(ticked).collect::<Vec<Away>>());
    let strangers = rescue.of(|found| strangers(&found.members));
    let some = memo(move || !hosts.with(Vec::is_empty) || !strangers.with(Vec::is_empty));
    let shown = move || some.get().then(|| content(rescue, hosts, strangers));
    view! { {move || shown()} }.into_any()
}

fn content(rescue: Rescue, hosts: Memo<Vec<Away>>, strangers: Memo<Vec<String>>) -> AnyView {
    let error = rescue.task.field("unfenced");
    let name = rescue.name.get_value();
    // Not once all is ticked: nobody asks again before the next press.
    let wrong = move || {
        let missing = |found: &Survivors| rescue.unfenced.with(|hosts| said(&found.members, hosts).is_err());
        error.get().filter(|_| rescue.found.with(|found| found.as_ref().is_some_and(missing)))
    };
    let unknown = move || {
        let names = strangers.get();
        (!names.is_empty()).then(|| {
            let words = format!(
                "The hosts of these members are not registered: {}. Add each host with the address in its peer \
                 URL, even if it is down. You can then confirm that it is powered off, and the console fences \
                 it when it returns.",
                names.join(", ")
            );
            view! { <p>{words}</p> {link_button(Look::Plain, routes::HOSTS.to_owned(), "View hosts")} }.boxed()
        })
    };
    let words = ("I confirm that ", " is powered off, or isolated from the other members and from clients");
    let of = Ticks { said: rescue.unfenced, name: "unfenced", words };
    let ticks = move || hosts.get().into_iter().map(|host| tick(of, host)).collect_view();
    view! {
        <section class="panel" aria-label="Unreachable hosts">
            <h2>"Unreachable hosts"</h2>
            <div class="note tone-risk">
                {Icon::Risk.view()}
                <p>"etcd on an unreachable host could restart and serve stale data to clients. Power off each \
                 host, or isolate it from the other members and from clients, and confirm it below. In the \
                 review, you confirm again by typing "<strong>{name}</strong>". After the cluster is opened to clients, the console disables etcd on each host as soon as \
                 it is reachable. An alarm stays active until then."</p>
            </div>
            {move || unknown()}
            <fieldset class="choice-list">
                <legend class="sr-only">"Hosts that are powered off or isolated"</legend>
                {move || ticks()}
            </fieldset>
            <p class="field-error" aria-live="polite">{move || wrong()}</p>
        </section>
    }
    .boxed()
}

/// The panel of hosts that are up without the disk of their data; nothing where there are none.
pub(super) fn without_disk(rescue: Rescue) -> AnyView {
    let hosts = rescue.of(|found| {
        let without = found.members.iter().filter(|member| !member.unmounted.is_empty());
        without.filter_map(ticked).collect::<Vec<Away>>()
    });
    let some = memo(move || !hosts.with(Vec::is_empty));
    let shown = move || some.get().then(|| disks(rescue, hosts));
    view! { {move || shown()} }.into_any()
}

fn disks(rescue: Rescue, hosts: Memo<Vec<Away>>) -> AnyView {
    let words = ("The data disk of ", " is permanently lost: exclude this host");
    let of = Ticks { said: rescue.left_out, name: "left_out", words };
    let ticks = move || hosts.get().into_iter().map(|host| tick(of, host)).collect_view();
    view! {
        <section class="panel" aria-label="Hosts with a missing data disk">
            <h2>"Hosts with a missing data disk"</h2>
            <p>"The missing disk may contain the most recent data. Mount it, and this page reads it \
             automatically. Nothing is restored to the host until the disk is mounted."</p>
            <fieldset class="choice-list">
                <legend class="sr-only">"Hosts to exclude"</legend>
                {move || ticks()}
            </fieldset>
        </section>
    }
    .boxed()
}

fn tick(of: Ticks, (host, name, problem): Away) -> AnyView {
    let id = host.to_string();
    let known = StoredValue::new(host);
    let on = memo(move || of.said.with(|all| known.with_value(|host| all.contains(host))));
    let toggle = move |on: bool| {
        of.said.update(|all| {
            all.retain(|held| known.with_value(|host| held != host));
            if on {
                all.push(known.get_value());
            }
        });
    };
    view! {
        <div class="choice">
            <label class="check-box">
                <input
                    type="checkbox"
                    name=of.name
                    value=id
                    prop:checked=move || on.get()
                    on:change=move |event| toggle(event_target_checked(&event))
                />
                <span>{of.words.0}<strong>{name}</strong>{of.words.1}</span>
            </label>
            <p class="choice-note muted">{problem}</p>
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::{super::left::tests::survivor, *};
    use quorate_domain::snapshots::Presence;

    #[test]
    fn each_host_that_is_not_reached_is_ticked_and_no_other_is_sent() {
        let host = |n| HostId::from_random([n; 10]);
        let members = [survivor(1, Presence::Runs), survivor(2, Presence::Silent), survivor(3, Presence::Stopped)];
        let wrong = said(&members, &[]).expect_err("nobody said so");
        assert!(
            wrong.field == "unfenced" && wrong.message.starts_with("Confirm that each unreachable host"),
            "{wrong:?}"
        );
        assert_eq!(said(&members, &[host(3), host(2)]), Ok(vec![host(2)]), "lab3 is reached again");
        let stranger = Survivor { host: None, ..survivor(4, Presence::Unknown) };
        let members = [members[0].clone(), members[1].clone(), stranger];
        let wrong = said(&members, &[host(2)]).expect_err("nobody knows it");
        assert!(wrong.message.starts_with("Add the hosts of lab4 first"), "{wrong:?}");
    }

    #[test]
    fn a_host_is_left_out_only_while_it_has_no_disk() {
        let host = |n| HostId::from_random([n; 10]);
        let without = Survivor { unmounted: "/var/lib/etcd".into(), ..survivor(2, Presence::Fails) };
        let members = [survivor(1, Presence::Runs), without];
        assert_eq!(left_out(&members, &[host(1), host(2)]), [host(2)]);
        assert!(left_out(&members, &[]).is_empty());
    }
}
