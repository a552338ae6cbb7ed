//! Reading an etcd.conf as it lies on a host. Invariant: what is told of it is the file's own, also where etcd is started with a link.

use crate::steps::{
    accounts, current_and_legacy,
    files::{Ownership, kept_path},
};
use quorate_remote::{Command, Host};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);
/// A configuration is a page; what is longer is not one.
const CONF_MAX: usize = 64 << 10;

/// A configuration as it lies on a host.
pub(crate) struct FoundConf {
    /// Its text.
    pub text: String,
    /// Where it lies: a link to it stays one, and the file behind it is written.
    pub path: String,
    /// Owner and mode.
    pub ownership: Ownership,
}

/// The configuration at `path`; none when there is none.
pub(crate) async fn conf_of(host: &Host, path: &str) -> Result<Option<FoundConf>, String> {
    if path.is_empty() {
        return Ok(None);
    }
    let ask = async |argv: &[&str]| {
        let command = Command::new(argv.iter().copied()).root().deadline(DEADLINE).cap(CONF_MAX);
        host.run(command).await.map_err(|error| error.to_string())
    };
    let text = ask(&["cat", "--", path]).await?;
    let owner = ask(&["stat", "--dereference", "--format=%U %G %a", "--", path]).await?;
    let real = ask(&["realpath", "--", path]).await?;
    if [&text, &owner, &real].iter().any(|output| output.status != 0) {
        return Ok(None);
    }
    let path = real.text().trim_end_matches('\n').to_owned();
    Ok(Some(FoundConf { text: text.text().into_owned(), path, ownership: owned(&owner.text()) }))
}

/// What the operation with `token` kept of the configuration that lies at `real` and is started as `named`: under the file's path, or under
/// that of the link to it, as releases did before links were followed.
pub(crate) async fn kept_conf(host: &Host, (real, named): (&str, &str), token: &str) -> Result<Option<String>, String> {
    for path in [real, named].map(|path| current_and_legacy(&kept_path(path, token))).as_flattened() {
        if let Some(kept) = conf_of(host, path).await? {
            return Ok(Some(kept.text));
        }
    }
    Ok(None)
}

/// Reads `owner group mode`.
fn owned(text: &str) -> Ownership {
    let mut words = text.split_whitespace();
    let mut word = || words.next().unwrap_or(accounts::USER).to_owned();
    let (owner, group) = (word(), word());
    let mode = u32::from_str_radix(&word(), 8).unwrap_or(0o644);
    Ownership { owner, group, mode }
}
