#!/bin/sh
# Controls etcd's container, which a systemd unit or Compose starts. A plain container has neither a unit nor files.
# Arguments: engine, container or service name, unit, Compose project, its directory, its files, a verb, its arguments.
# Needs: grep awk xargs pgrep ps flock
set -u
engine=$1 name=$2 unit=$3 project=$4 directory=$5 files=$6 verb=$7
shift 7
state=/var/lib/quorate-containers/$project/$name
label=com.docker.compose
fail() { echo "$1" >&2; exit 1; }
within() { end=$(($(date +%s) + $1)); shift; until "$@"; do [ "$(date +%s)" -lt "$end" ] || return 1; sleep 0.2; done; }
ids() {
  if [ -z "$files" ]; then set -- --filter "name=^/?$name\$"; else
    set -- --filter "label=$label.project=$project" --filter "label=$label.service=$name" --filter "label=$label.oneoff=False"
  fi
  "$engine" ps --all --quiet --no-trunc "$@"
}
# Fails if the engine does not respond, which must not count as a stopped container.
each() { found=$(ids) && printf %s "$found" | xargs -r "$engine" "$@"; }
# A container with --rm can disappear between the two commands.
field() {
  found=$(ids) || return
  for id in $found; do
    if value=$("$engine" container inspect --format "{{$1}}" "$id" 2>/dev/null); then echo "$value"; else
      left=$(ids) && ! echo "$left" | grep -qx "$id" || return
    fi
  done
}
# An init process or an entrypoint script can be the container's main process.
pid() {
  for main in $(field .State.Pid | grep -vx 0); do
    if grep -qsx etcd "/proc/$main/comm"; then echo "$main"; else pgrep -xo --ns "$main" --nslist mnt etcd; fi
  done | head -n 1
}
ready() { p=$(pid) && [ -n "$p" ] && readlink "/proc/$p/fd/"* | grep -q '\.wal$'; }
idle() { all=$(field .State.Status) && ! echo "$all" | grep -qE 'running|restarting|paused|stopping'; }
compose() {
  cd "$directory" || exit
  if "$engine" compose version >/dev/null 2>&1; then set -- "$engine" compose "$@"; else set -- docker-compose "$@"; fi
  COMPOSE_PROJECT_NAME=$project COMPOSE_FILE=$files "$@" 9<&-
}
# The engine starts a stopped container at boot, unless its restart policy is "no".
set_policy() {
  # Docker refuses an update at the moment when the container exits, which a crashing member does again and again.
  within 3 each update --restart="$1" >/dev/null && root=$("$engine" info --format '{{.DockerRootDir}}') || exit
  for id in $(ids); do sync "$root/containers/$id" || exit; done
}
blocked() { [ -e "$state/hold" ] || [ -e "$state/fence" ]; }
block() {
  mkdir -p "$state" && policy=$(field .HostConfig.RestartPolicy.Name) || exit
  case $policy in '' | no) ;; *) echo "$policy" | head -n 1 >"$state/policy" && sync "$state/policy" || exit ;; esac
  touch "$state/$1" && sync "$state" "${state%/*}" "${state%/*/*}" && set_policy no
}
unblock() {
  [ -d "$state" ] || return 0
  rm -f "$state/$1" || exit
  if ! blocked && [ ! -e "$state/disabled" ] && [ -s "$state/policy" ]; then
    set_policy "$(cat "$state/policy")" && rm "$state/policy" || exit
  fi
  sync "$state"
}
# systemctl cannot enable or disable a generated unit, such as Quadlet's, so a drop-in blocks that unit instead.
set_enabled() {
  drop_in=/etc/systemd/system/$unit.d/quorate-disabled.conf
  kind=compose
  [ -z "$unit" ] || kind=$(systemctl show --property=UnitFileState --value "$unit") || exit
  case $kind:$1 in
    compose:enable) unblock disabled ;;
    compose:disable) block disabled ;;
    generated:*)
      mkdir -p "${drop_in%/*}" || exit
      if [ "$1" = enable ]; then rm -f "$drop_in"; else
        printf '[Unit]\nConditionPathExists=!%s\n' "$drop_in" >"$drop_in" && sync "$drop_in"
      fi && sync "${drop_in%/*}" && systemctl daemon-reload
      ;;
    *) systemctl "$1" "$unit" ;;
  esac
}
# Nothing could create a plain container again, and its data can be inside it.
survives() {
  if [ "$(field .HostConfig.AutoRemove)" = true ] && [ "$1:${engine##*/}" != restart:docker ]; then
    fail "the container $name was started with --rm, so a $1 would delete it"
  fi
  if grep -qsE -- "--name[= ]$name( |\$)" /etc/systemd/system/*.service; then
    fail "a systemd unit would create the container $name again. Use that unit"
  fi
  if find "/proc/$(pid)/fd" -lname '*/member/snap/db' -exec stat -fc %T {} + 2>/dev/null | grep -qx tmpfs; then
    fail "the data of $name is on a tmpfs, so a $1 would delete it"
  fi
}
# A container of Docker is outside the unit's cgroup, so stopping the unit can leave etcd running.
stop() {
  [ -n "$unit$files" ] || survives stop
  if [ -n "$unit" ]; then
    timeout "$1" systemctl stop "$unit"
    case $? in
      0 | 5) ;;
      124) each kill; systemctl kill --signal=SIGKILL "$unit"; systemctl stop "$unit" || exit ;;
      *) exit 1 ;;
    esac
  fi
  idle || each stop -t "$1"
  within 10 idle || fail "the container $name is still running, or $engine does not respond"
  # With `run --restart=always`, Docker would start the container at boot, even if its unit is held or disabled.
  if [ -n "$unit" ] && [ "${engine##*/}" = docker ] && field .HostConfig.RestartPolicy.Name | grep -qx always; then
    set_policy no
  fi
}
unblocked() {
  if [ -n "$unit" ]; then state=/etc/systemd/system/$unit.d; fi
  if blocked || [ -e "$state/quorate-hold" ] || [ -e "$state/quorate-fence.conf" ]; then
    fail "etcd is blocked by a hold or fence file in $state"
  fi
}
# Unlike `start` and `restart`, `up` applies an edited Compose file.
start() {
  if [ -n "$unit" ]; then
    systemctl reset-failed "$unit"
    systemctl start --no-block "$unit"
  elif [ -z "$files" ]; then
    unblock disabled && each start
  else
    unblock disabled && compose up -d --no-deps --no-build "$name" || exit
    # The engine does not sync all files of a new container, and their location depends on its storage driver.
    sync -f "$("$engine" info --format '{{.DockerRootDir}}')"
  fi
}

# A command outlives a console that is killed, and Compose fails if its container changes while it creates it again.
case $verb in
  stop | start | restart | enable | disable | block | unblock) [ ! -r "$directory" ] || { exec 9<"$directory" && flock 9; } || exit ;;
esac

case $verb in
  stop) stop "$1" ;;
  start) { [ -n "$unit" ] || unblocked; } && { [ -z "$(pid)" ] || exit 0; } && start ;;
  restart)
    [ -z "$files" ] || compose config -q || exit
    unblocked
    if [ -n "$unit$files" ]; then stop 15 && start; else survives restart && each restart -t 15; fi || exit
    exec 9<&-
    [ "$1" = 0 ] || within "$1" ready || fail "etcd did not start within $1 s"
    ;;
  pid) pid ;;
  enter)
    p=$(pid)
    PATH=$PATH:/proc/$p/root/usr/local/bin:/proc/$p/root/opt/bitnami/etcd/bin exec nsenter --net --target="$p" "$@"
    ;;
  enable | disable) set_enabled "$verb" ;;
  block) block "$1" ;;
  unblock) unblock "$1" ;;
  enabled) field .HostConfig.RestartPolicy.Name | grep -qE 'always|unless-stopped' ;;
  started) ! idle ;;
  ready) ready ;;
  not-ready) ! ready ;;
  absent) found=$(ids) && [ -z "$found" ] && [ ! -e "${files%%:*}" ] ;;
  stopped)
    [ -z "$unit" ] || systemctl show --property=ActiveState --value "$unit" | grep -qxE 'inactive|failed' || exit
    idle && ! cat /proc/net/tcp* | grep -qE ":($(printf '%04X|%04X' "$2" "$3")) 0+:0000 0A " || exit
    # Compares inodes, because the links in /proc show a container's own paths.
    db=$(stat -Lc %d:%i "$1/member/snap/db" 2>/dev/null) || exit 0
    grep -lsx etcd /proc/[0-9]*/comm | while read -r p; do
      ! stat -Lc %d:%i "${p%comm}fd/"* 2>/dev/null | grep -qxF "$db" || exit
    done
    ;;
  status)
    field .State.Status || exit
    p=$(pid)
    echo "pid=$p"
    echo "restarts=$(field .RestartCount | head -n 1)"
    [ ! -e "$state/hold" ] || echo held
    [ ! -e "$state/disabled" ] || echo disabled
    [ ! -e "${files%%:*}" ] || echo defined
    # A removed member opens its WAL too, but exits within seconds.
    ! { ready && [ "$(ps -o etimes= -p "$p")" -ge 10 ]; } || echo ready
    ;;
  log)
    id=$(ids | head -n 1)
    [ -z "$id" ] || "$engine" logs --timestamps --tail "$1" "$id" 2>&1 | awk -v after="${2:-}" '$1 > after' | tail -c 1000000
    ;;
  search-log)
    lines=$1 seconds=$2 pattern=$3 id=$(ids | head -n 1)
    # Without --tail, the engine reads the whole file.
    [ -z "$id" ] || "$engine" logs --timestamps --tail $((seconds * 10)) --since "${seconds}s" "$id" 2>&1 | grep -aE "$pattern" | tail -n "$lines"
    ;;
  startup-log)
    id=$(ids | head -n 1)
    "$engine" logs --since "$(field 'json .State.StartedAt' | head -n 1 | tr -d '"')" "$id" 2>&1 | head -n 40
    ;;
  volume) "$engine" volume inspect --format '{{.Mountpoint}}' "$1" ;;
  other-image)
    # Prints the image ID of the container, if the tag $1 now names another image.
    ! image=$("$engine" image inspect --format '{{.Id}}' "$1") || field .Image | grep -vF "${image#*:}" || true
    ;;
  tools)
    # Copies the binaries of the image $2 to the directory $1. A tag can move, so the cache records the image ID.
    image=$("$engine" image inspect --format '{{.Id}}' "$2") || exit
    [ ! -x "$1/etcd" ] || [ "$(cat "$1/image" 2>/dev/null)" != "$image" ] || exit 0
    create_image_cache "$1" && new=$(mktemp -d "$1/.XXXXXX") && id=$("$engine" create --net none --entrypoint etcd "$image") || exit
    for tool in etcdctl etcdutl etcd; do
      rm -f "$1/$tool"
      for bin in /usr/local/bin /opt/bitnami/etcd/bin /usr/bin; do
        "$engine" cp "$id:$bin/$tool" "$new/" 2>/dev/null && [ ! -L "$new/$tool" ] && sync "$new/$tool" && mv "$new/$tool" "$1/" && break
      done
    done
    "$engine" rm -v "$id" >/dev/null
    rm -rf "$new"
    [ -x "$1/etcd" ] || fail "cannot copy etcd from the image $2"
    echo "$image" >"$1/image"
    ;;
esac
