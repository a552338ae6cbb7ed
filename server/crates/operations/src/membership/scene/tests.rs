//! Where listed members are looked for. Invariant: a host is worked on only for the member that lives there.

use super::*;
use crate::membership::sample;

#[test]
fn a_member_of_the_same_name_on_another_machine_is_a_stranger() {
    let scene = sample::scene(3, &[]);
    let hosts: Vec<Option<HostSummary>> = scene.seats.iter().map(|seat| seat.host.clone()).collect();
    let third = &scene.seats[2].listed;
    let at = |address: &str| ListedMember {
        peer_urls: vec![format!("http://{address}:2390")],
        client_urls: vec![format!("http://{address}:2379")],
        ..third.clone()
    };
    let found = |hosts: &[Option<HostSummary>], listed: &ListedMember| {
        record_of(&scene.record, hosts, listed).map(|(record, host)| (record.name.clone(), host.is_some()))
    };
    let there = Some(("lab3".to_owned(), true));
    assert_eq!(found(&hosts, third), there);
    assert_eq!(found(&hosts, &at("10.77.0.13")), there, "it moved to another port");
    assert_eq!(found(&hosts, &at("10.77.0.99")), None, "its old host is not touched for it");
    assert_eq!(
        found(&[None, None, None], &at("10.77.0.99")),
        Some(("lab3".to_owned(), false)),
        "there is none to touch"
    );
}

#[test]
fn a_stranger_is_one_of_the_members_that_have_to_agree() {
    let mut scene = sample::scene(3, &[]);
    scene.seats[2].record = None;
    assert_eq!(sample::names(&scene.target()), ["lab1", "lab2", "lab3"]);
    assert_eq!(scene.records_without(&[]).len(), 2, "what is on its host nobody knows");
    assert!(scene.checks().iter().any(|check| check.answer == "added outside the console: lab3"));
    scene.seats[2].listed.client_urls.clear();
    assert_eq!(sample::names(&scene.target()), ["lab1", "lab2"]);
}
