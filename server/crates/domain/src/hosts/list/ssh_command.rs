//! An `ssh` command line, such as `ssh -p 2222 ops@db1`. As in `ssh`, the first user and the first port apply.

use super::inventory::split_words;
use super::{HostList, new_host};
use crate::hosts::NewHost;

/// The options of `ssh` that take an argument.
const OPTIONS_WITH_ARGUMENT: &str = "BbcDEeFIiJLlmOoPpQRSWw";

/// The arguments if `line` is an `ssh` command, also after a shell prompt.
pub(super) fn arguments(line: &str) -> Option<&str> {
    line.trim_start_matches(['$', ' ']).strip_prefix("ssh").filter(|rest| rest.starts_with([' ', '\t']))
}

pub(super) fn read(arguments: &str, list: &mut HostList) -> Result<NewHost, String> {
    let mut words = split_words(arguments)?.into_iter();
    let (mut destination, mut address, mut user, mut port) = (None, None, None, None);
    while let Some(word) = words.next() {
        let Some(flags) = word.strip_prefix('-') else {
            if destination.is_some() {
                list.ignore("the remote command of ssh");
                break;
            }
            let login = word.trim_start_matches("ssh://").rsplit_once('@');
            user = user.or(login.map(|(user, _)| user.to_owned()));
            destination = Some(word);
            continue;
        };
        let Some(at) = flags.find(|flag: char| OPTIONS_WITH_ARGUMENT.contains(flag)) else { continue };
        let (flag, attached) = flags[at..].split_at(1);
        let argument = if attached.is_empty() { words.next() } else { Some(attached.to_owned()) };
        let argument = argument.ok_or_else(|| format!("The ssh option -{flag} has no value"))?;
        let (name, value) = match argument.split_once(['=', ' ']) {
            Some((name, value)) if flag == "o" => (name.to_owned(), value.trim_start_matches(['=', ' ']).to_owned()),
            _ => (format!("-{flag}"), argument),
        };
        match (flag, name.to_ascii_lowercase().as_str()) {
            ("p", _) | (_, "port") => port = port.or(Some(value)),
            ("l", _) | (_, "user") => user = user.or(Some(value)),
            (_, "hostname") => address = address.or(Some(value)),
            _ => list.ignore(&name),
        }
    }
    let destination = destination.ok_or("The ssh command has no host")?;
    new_host(&address.unwrap_or(destination), &user.unwrap_or_default(), &port.unwrap_or_default(), "")
}
