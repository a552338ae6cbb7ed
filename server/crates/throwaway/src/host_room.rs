//! The directories that a throw-away etcd has on a host: its room, which only root enters, and a drop, where its files come in as the
//! login. Invariant: both are known by the name that the caller keeps, so that what was left there is found again, whoever left it; nothing
//! of a host is taken for gone before its unit is. What runs in a room is `on_host`'s.

use crate::{error::ThrowawayError, throwaway::NAME};
use quorate_domain::version::Arch;
use quorate_remote::{Command, Host, RemoteError};
use std::{path::Path, sync::Arc, time::Duration};

/// $1 room, $2 drop. The machine, the bytes that are free for each, and whether systemd runs there.
const LOOK: &str = r#"free() {
  at=$1
  while [ ! -d "$at" ]; do at=${at%/*}; at=${at:-/}; done
  stat -f -c '%a %S' -- "$at"
}
uname -m
free "$1"
free "$2"
if [ -d /run/systemd/system ] && command -v systemd-run >/dev/null 2>&1; then echo systemd; else echo none; fi
"#;

/// $1 room, $2 drop, $3 login
const MAKE: &str = r#"set -eu
umask 077
mkdir -p -- "$1"
mkdir -- "$2"
chown -- "$3:" "$2"
"#;

/// $1 file in the drop, $2 its bytes, $3 its place in the room: a file that was cut off is not the file.
const TAKE_IN: &str = r#"set -eu
[ -f "$1" ] && [ ! -L "$1" ] && [ "$(stat -c %s -- "$1")" = "$2" ] || { echo 'the upload is incomplete' >&2; exit 1; }
mv -T -- "$1" "$3"
chown -- 0:0 "$3"
chmod -- 0600 "$3"
"#;

/// $1 unit, then the directories.
const CLEAR: &str = r#"set -eu
unit=$1
shift
# 5: there is no such unit.
systemctl stop "$unit" 2>/dev/null || [ $? = 5 ]
systemctl reset-failed "$unit" 2>/dev/null || :
case $(systemctl show -p ActiveState "$unit") in
  *=active|*=activating|*=deactivating|*=reloading) echo "$unit is still running" >&2; exit 1 ;;
esac
rm -rf -- "$@"
rmdir -- "${1%/*}" 2>/dev/null || :
"#;

const BELOW: &str = "/var/lib/quorate-host/drills";
/// Where version 0.1.0 ran drills. An interrupted drill can have left its files there.
const LEGACY_BELOW: &str = "/var/lib/quorate/drills";
const QUICK: Duration = Duration::from_secs(30);
/// Stopping a unit that does not want to, and removing gigabytes.
const CLEARING: Duration = Duration::from_secs(180);
/// The programs of a release and etcd's log take so much of the disk, whatever the database is.
const BESIDE: u64 = 288 << 20;

/// A place on a host, there or not.
#[derive(Clone)]
pub struct HostRoom {
    host: Arc<Host>,
    name: String,
}

impl HostRoom {
    /// The place of this name: letters, digits and `-`.
    pub fn of(host: Arc<Host>, name: &str) -> Self {
        Self { host, name: name.to_owned() }
    }

    /// Whether a database of so many bytes can be brought to life on this host: what its machine is, as releases name it.
    ///
    /// # Errors
    /// `Unfit`, `NoRoom`, `Host`.
    pub async fn look(&self, bytes: u64) -> Result<Arch, ThrowawayError> {
        let look = Command::script(LOOK, &[&self.path(), &self.drop()]).root().deadline(QUICK);
        let said = self.host.run_ok(look).await?;
        let text = said.text();
        judge(self.host.name(), &text, bytes)
    }

    /// Makes its directories.
    ///
    /// # Errors
    /// `Host`.
    pub async fn make(&self) -> Result<(), ThrowawayError> {
        let login = self.host.login();
        let make = Command::script(MAKE, &[&self.path(), &self.drop(), login]).root().deadline(QUICK);
        self.host.run_ok(make).await?;
        Ok(())
    }

    /// Brings a file of the console's machine into the room.
    ///
    /// # Errors
    /// `Host`.
    pub(crate) async fn bring(&self, local: &Path, file: &str, deadline: Duration) -> Result<(), ThrowawayError> {
        let (drop, to) = (format!("{}/{file}", self.drop()), format!("{}/{file}", self.path()));
        let bytes = self.host.send_file(local, &drop, deadline).await?.to_string();
        // Between two file systems it is copied.
        self.host.run_ok(Command::script(TAKE_IN, &[&drop, &bytes, &to]).root().deadline(deadline)).await?;
        Ok(())
    }

    /// Ends what runs in it and removes all of it, whatever of it there is.
    ///
    /// # Errors
    /// `Host`: then something of it may still be there.
    pub async fn clear(&self) -> Result<(), ThrowawayError> {
        self.host.close_tunnel_to_socket(&self.socket()).await;
        let unit = format!("{}.service", self.unit());
        let legacy = format!("{LEGACY_BELOW}/{}", self.name);
        let clear = Command::script(CLEAR, &[&unit, &self.path(), &legacy, &self.drop(), &self.sockets()]);
        self.host.run_ok(clear.root().deadline(CLEARING)).await?;
        Ok(())
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    pub(crate) fn unit(&self) -> String {
        format!("quorate-drill-{}", self.name)
    }

    pub(crate) fn path(&self) -> String {
        format!("{BELOW}/{}", self.name)
    }

    /// Where its sockets are; systemd makes it with the unit and removes it.
    pub(crate) fn sockets(&self) -> String {
        format!("/run/{}", self.unit())
    }

    /// Where it talks to clients.
    pub(crate) fn socket(&self) -> String {
        format!("{}/{NAME}:1", self.sockets())
    }

    fn drop(&self) -> String {
        format!("/var/tmp/{}", self.unit())
    }
}

/// What follows from what a host said to `LOOK`. A database needs two and a half times its own size: as it came, as it was restored,
/// and as it grows while it is read.
fn judge(host: &str, said: &str, bytes: u64) -> Result<Arch, ThrowawayError> {
    let unfit = |why: String| ThrowawayError::Unfit { host: host.to_owned(), why };
    let lines: Vec<&str> = said.lines().map(str::trim).collect();
    let [machine, room, drop, systemd] = lines.as_slice() else {
        return Err(unfit("cannot parse the host's system information".into()));
    };
    let free = |line: &str| -> Option<u64> {
        let (blocks, size) = line.split_once(' ')?;
        blocks.parse::<u64>().ok()?.checked_mul(size.parse().ok()?)
    };
    let (Some(room), Some(drop)) = (free(room), free(drop)) else {
        return Err(unfit("cannot determine the free disk space".into()));
    };
    if *systemd != "systemd" {
        return Err(unfit("systemd is not running; it is required to limit and stop the temporary etcd".into()));
    }
    let arch = Arch::from_uname(machine)
        .ok_or_else(|| unfit(format!("etcd has no release for the {machine} architecture")))?;
    let whole = (bytes.saturating_mul(5) / 2).saturating_add(BESIDE);
    for (directory, free, needed) in [(BELOW, room, whole), ("/var/tmp", drop, bytes.saturating_add(BESIDE))] {
        if free < needed {
            let (place, directory) = (host.to_owned(), directory.to_owned());
            return Err(ThrowawayError::NoRoom { place, directory, needed, free });
        }
    }
    Ok(arch)
}

impl From<RemoteError> for ThrowawayError {
    fn from(source: RemoteError) -> Self {
        Self::Host { source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_fit_by_its_machine_its_systemd_and_its_free_disk() {
        let said = |machine: &str, room: u64, drop: u64, systemd: &str| {
            format!("{machine}\n{} 4096\n{} 4096\n{systemd}\n", room / 4096, drop / 4096)
        };
        let (database, enough) = (100 << 20, (250 << 20) + BESIDE);
        let of = |text: String| judge("lab1", &text, database).map_err(|error| error.to_string());
        assert_eq!(of(said("x86_64", enough, enough, "systemd")), Ok(Arch::Amd64));
        assert_eq!(of(said("aarch64", enough, enough, "systemd")), Ok(Arch::Arm64));
        let full = of(said("x86_64", enough - 4096, enough, "systemd")).expect_err("too little");
        assert!(full.contains("on lab1") && full.contains("538 MiB needed in /var/lib/quorate-host/drills"), "{full}");
        assert!(of(said("x86_64", enough, database, "systemd")).is_err_and(|error| error.contains("/var/tmp")));
        assert!(of(said("riscv64", enough, enough, "systemd")).is_err_and(|error| error.contains("riscv64")));
        assert!(of(said("x86_64", enough, enough, "none")).is_err_and(|error| error.contains("systemd")));
        for bad in ["", "x86_64\n1 4096\nfull\nsystemd", "x86_64\n1\n1 1\nsystemd"] {
            assert!(of(bad.into()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn every_script_is_valid_shell() {
        for script in [LOOK, MAKE, TAKE_IN, CLEAR] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
    }
}
