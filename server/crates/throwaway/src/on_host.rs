//! A throw-away etcd on a host. Invariant: it has no network; its socket lies where only root makes files, and only the login may connect;
//! it comes last for processor, disk and memory, so that a member that lives on that host does not feel it. All of it is one transient unit
//! with an end of its own, which takes the database with it: a console that is lost costs the host no more than that.

use crate::{
    error::ThrowawayError,
    host_room::HostRoom,
    leases,
    throwaway::{NAME, ask, etcd_arguments, last_words, reason},
};
use quorate_domain::{version::Version, wide::Wide};
use quorate_etcd::{Access, EtcdError, MemberClient, MemberEndpoint};
use quorate_remote::{Command, releases::Release};
use std::{path::Path, time::Duration};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

/// $1 room, $2 unit, $3 seconds, $4 digest of the archive, then what the unit runs in the room. Nothing of it holds what systemd would
/// expand.
const START: &str = r#"set -eu
umask 077
room=$1 unit=$2 limit=$3 sum=$4
shift 4
echo "$sum  $room/etcd.tar.gz" | sha256sum --check --strict --quiet - >&2
cat >"$room/run" <<'END'
set -eu
umask 077
room=$1 sockets=$2 name=$3 sealed=$4
shift 4
cd "$room"
exec >log 2>&1 </dev/null
mkdir bin
tar --extract --gzip --no-same-owner --strip-components=1 --directory bin --file etcd.tar.gz
rm -f etcd.tar.gz
restorer=bin/etcdutl
[ -x "$restorer" ] || restorer=bin/etcdctl
skip=--skip-hash-check
[ "$sealed" = no ] || skip=
ETCDCTL_API=3 "$restorer" snapshot restore snapshot.db --data-dir=data --name="$name" \
  --initial-cluster="$name=unix://$name:2" --initial-advertise-peer-urls="unix://$name:2" $skip
rm -f snapshot.db
: >restored
cd "$sockets"
exec "$room/bin/etcd" --data-dir="$room/data" "$@"
END
systemd-run --unit="$unit" --collect --quiet --no-block \
  --description='Quorate restore drill' \
  --property=RuntimeMaxSec="$limit" --property=KillSignal=SIGKILL --property=TimeoutStopSec=60 \
  --property=ExecStopPost="/bin/rm -rf $room/data $room/bin $room/snapshot.db $room/etcd.tar.gz" \
  --property=RuntimeDirectory="$unit" --property=RuntimeDirectoryMode=0711 \
  --property=PrivateNetwork=yes --property=NoNewPrivileges=yes --property=CapabilityBoundingSet= \
  --property=ProtectSystem=strict --property=ReadWritePaths="$room" --property=ProtectHome=yes \
  --property=CPUWeight=10 --property=IOWeight=10 --property=IOSchedulingClass=idle --property=Nice=19 \
  --property=OOMScoreAdjust=1000 \
  -- /bin/sh "$room/run" "$room" "$@"
"#;

/// $1 room, $2 unit, $3 socket, $4 login, $5 how often it looks. Says how far it is: `up`, `waits`, or why it ended.
const WAIT: &str = r#"n=0
while [ $n -lt "$5" ]; do
  if [ -S "$3" ]; then
    chown -- "$4:" "$3" && echo up
    exit
  fi
  if [ $((n % 5)) = 4 ]; then
    case $(systemctl show -p ActiveState -p Job "$2.service") in
      *ActiveState=activ*|*Job=[1-9]*) ;;
      *)
        if [ -e "$1/restored" ]; then echo started; else echo restoring; fi
        tail -c 4096 -- "$1/log" 2>/dev/null
        exit 0
        ;;
    esac
  fi
  n=$((n + 1))
  sleep 0.1
done
echo waits
"#;

/// How often `WAIT` looks before it answers, and how long that may take.
const LOOKS: &str = "100";
const SLICE: Duration = Duration::from_secs(40);
const QUICK: Duration = Duration::from_secs(60);
/// How long it may take to answer once its socket is there: it listens before it has read what it has.
const PATIENCE: Duration = Duration::from_secs(300);
/// A hardened sshd may forward ports and no sockets.
const NO_FORWARD: &str = "sshd does not allow Unix socket forwarding: check AllowStreamLocalForwarding in sshd_config";
const BETWEEN: Duration = Duration::from_millis(100);

/// A release's archive on the console's machine.
#[derive(Clone, Debug)]
pub struct Programs {
    /// Which.
    pub version: Version,
    /// Its archive, verified.
    pub release: Release,
}

/// A throw-away etcd on a host. It goes with its room ([`HostRoom::clear`]); dropping it only ends the talk with it.
pub struct HostThrowaway {
    client: MemberClient,
    revision: Wide,
    /// Ends with it.
    _keeper: JoinSet<()>,
}

impl HostThrowaway {
    /// Brings a database of the console's machine and the programs into the room, restores it there and starts etcd with it. `limit`:
    /// after that the unit ends by itself. `sealed`, `access`: as for [`crate::Throwaway::restore`].
    ///
    /// # Errors
    /// [`ThrowawayError`]. Then, and when the future is dropped, the room is as it is: the caller clears it.
    pub async fn restore(
        room: &HostRoom,
        database: &Path,
        programs: &Programs,
        sealed: bool,
        access: &Access,
        limit: Duration,
    ) -> Result<Self, ThrowawayError> {
        room.bring(&programs.release.path, "etcd.tar.gz", limit).await?;
        room.bring(database, "snapshot.db", limit).await?;
        start(room, programs, sealed, limit).await?;
        let socket = room.socket();
        comes_up(room, &socket, programs.version, Instant::now() + limit).await?;
        let near = room.host().tunnel_to_socket(&socket).await?;
        let endpoint = MemberEndpoint::unix("http://localhost", near).with_access(access.login_alone());
        let (client, revision) = answers(room, &endpoint, programs.version).await?;
        let mut keeper = JoinSet::new();
        keeper.spawn(leases::keep(client.clone()));
        Ok(Self { client, revision, _keeper: keeper })
    }

    /// Talks to it; does not keep it.
    pub fn client(&self) -> &MemberClient {
        &self.client
    }

    /// The revision that it began with, which is the snapshot's.
    pub fn revision(&self) -> Wide {
        self.revision
    }
}

async fn start(room: &HostRoom, programs: &Programs, sealed: bool, limit: Duration) -> Result<(), ThrowawayError> {
    let (path, unit, seconds) = (room.path(), room.unit(), limit.as_secs().max(1).to_string());
    let (sockets, sealed) = (room.sockets(), if sealed { "yes" } else { "no" });
    let (client, peer) = (format!("unix://{NAME}:1"), format!("unix://{NAME}:2"));
    let fixed = [path.as_str(), &unit, &seconds, &programs.release.sha256, &sockets, NAME, sealed];
    let start = Command::script(START, &fixed).args(etcd_arguments(&client, &peer));
    room.host().run_ok(start.root().deadline(QUICK)).await?;
    Ok(())
}

/// Waits until the socket is there.
async fn comes_up(room: &HostRoom, socket: &str, version: Version, until: Instant) -> Result<(), ThrowawayError> {
    let (path, unit, login) = (room.path(), room.unit(), room.host().login());
    loop {
        let wait = Command::script(WAIT, &[&path, &unit, socket, login, LOOKS]).root().deadline(SLICE);
        let said = room.host().run_ok(wait).await?;
        let text = said.text();
        let (state, log) = text.split_once('\n').unwrap_or((text.trim(), ""));
        match state {
            "up" => return Ok(()),
            "waits" if Instant::now() < until => {}
            "waits" => return Err(ThrowawayError::Late { version, said: "timed out".into() }),
            // It is the first to go where memory is short.
            _ if reason(log).is_none() => return Err(ThrowawayError::Late { version, said: last_words(log) }),
            "started" => return Err(ThrowawayError::NoStart { version, said: last_words(log) }),
            _ => return Err(ThrowawayError::Refused { version, said: last_words(log) }),
        }
    }
}

/// Waits until it answers through its socket; its revision then.
async fn answers(
    room: &HostRoom,
    endpoint: &MemberEndpoint,
    version: Version,
) -> Result<(MemberClient, Wide), ThrowawayError> {
    let silent = |error: EtcdError| ThrowawayError::Late { version, said: error.to_string() };
    let client = MemberClient::connect(endpoint).map_err(silent)?;
    let until = Instant::now() + PATIENCE;
    loop {
        match ask(&client).await {
            Ok(revision) => return Ok((client, revision)),
            Err(source) if source.is_about_login() => return Err(ThrowawayError::Login { source }),
            Err(error) if until <= Instant::now() => return Err(silent(error)),
            Err(_) => {
                let way = room.host().tunnel_to_socket_problem(&room.socket());
                if way.is_some_and(|problem| problem.contains("prohibited")) {
                    let host = room.host().name().to_owned();
                    return Err(ThrowawayError::Unfit { host, why: NO_FORWARD.into() });
                }
                sleep(BETWEEN).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_is_valid_shell_also_the_one_inside() {
        let (_, rest) = START.split_once("<<'END'\n").expect("a script inside");
        let (inside, _) = rest.split_once("\nEND\n").expect("its end");
        for script in [START, WAIT, inside] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
    }
}
