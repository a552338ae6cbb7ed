//! What a rotation of the console's SSH key left behind: hosts that still have the key before. Invariant: they are named as they are
//! now, not as they were when the operation ended.

use super::{
    button::{Look, link_button},
    icon::Icon,
};
use crate::{data::Boxed, routes, session::Session};
use leptos::prelude::*;
use quorate_domain::{Action, ssh_key::SshKey};

/// A note with the way to finish it; nothing where every host has the present key.
pub(crate) fn keys_before(keys: &[SshKey]) -> AnyView {
    let before: Vec<&SshKey> = keys.iter().filter(|key| key.own_until.is_some()).collect();
    if before.is_empty() {
        return ().into_any();
    }
    let hosts: Vec<&str> = before.iter().flat_map(|key| &key.hosts).map(String::as_str).collect();
    let (title, text) = match hosts.as_slice() {
        [] => (
            "No host uses the console's previous SSH key".to_owned(),
            "Finish the rotation to delete the previous key.",
        ),
        [one] => (format!("{one} still uses the console's previous SSH key"), LEFT),
        many => (format!("{} still use the console's previous SSH key", many.join(", ")), LEFT),
    };
    let (class, icon) = if hosts.is_empty() { ("note tone-info", Icon::Info) } else { ("note tone-risk", Icon::Risk) };
    let finish = Session::get().may(Action::RunDangerous);
    view! {
        <div class=class>
            {icon.view()}
            <div>
                <p class="note-title">{title}</p>
                <p>{text}</p>
                {finish.then(|| link_button(Look::Plain, routes::FINISH_SSH_KEY, "Finish rotation…"))}
            </div>
        </div>
    }
    .boxed()
}

const LEFT: &str = "The console continues to log in with the previous key. Finish the rotation when the host is reachable. If the \
 console cannot install the new key for an SSH user, install it manually first.";
