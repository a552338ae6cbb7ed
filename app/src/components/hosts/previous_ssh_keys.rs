//! A notice about hosts that still use the previous SSH key after a rotation. The notice shows the current state, not
//! the state when the rotation ended.

use crate::components::display::{Note, Tone};
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::BoxedView;
use crate::routes;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::hosts::ssh_key::SshKey;

/// Renders the notice with a link to finish the rotation, or nothing if no previous key remains.
pub(crate) fn previous_key_notice(keys: &[SshKey]) -> AnyView {
    let previous: Vec<&SshKey> = keys.iter().filter(|key| key.retired_at.is_some()).collect();
    if previous.is_empty() {
        return ().into_any();
    }
    let hosts: Vec<&str> = previous.iter().flat_map(|key| &key.hosts).map(String::as_str).collect();
    let (title, text) = match hosts.as_slice() {
        [] => (
            "No host uses the console's previous SSH key".to_owned(),
            "Finish the rotation to delete the previous key.",
        ),
        [host] => (format!("{host} still uses the console's previous SSH key"), UNFINISHED_ROTATION_HINT),
        names => (format!("{} still use the console's previous SSH key", names.join(", ")), UNFINISHED_ROTATION_HINT),
    };
    let tone = if hosts.is_empty() { Tone::Info } else { Tone::Risk };
    let can_finish = Session::get().can(Action::RunDangerous);
    view! {
        <Note tone=tone title=title>
            <p>{text}</p>
            {can_finish.then(|| link_button(ButtonVariant::Plain, routes::FINISH_SSH_KEY_ROTATION, "Finish rotation…"))}
        </Note>
    }
    .boxed()
}

const UNFINISHED_ROTATION_HINT: &str = "The console continues to log in with the previous key. Finish the rotation when the host is reachable. If the \
 console cannot install the new key for an SSH user, install it manually first.";
