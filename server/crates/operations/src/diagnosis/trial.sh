#!/bin/sh
# Starts etcd on empty data, and stops it again. Follows member.sh, and runs in an empty network namespace.
# Arguments: the binary, then the addresses that etcd listens on.
# Input: shell assignments of the scripts $validate and $serve, and of the files $validate_yaml and $serve_yaml.
# Exits with 0 if etcd served clients, and with 3 and etcd's output if it refused. Anything else decides nothing.
# shellcheck disable=SC2154 # See member.sh and the input.
give_up() { echo "$1" >&2; exit 1; }
binary=$1
shift
eval "$(cat)"

# A script could add the member's real data directory.
[ "$(head -c 4 -- "$binary")" = "$(printf '\177ELF')" ] || give_up "$binary is not a compiled program"
impersonate || exit 1
ip link set lo up || exit 1
for address; do
  case $address in *:*) ip address add "$address" dev lo nodad ;; *) ip address add "$address" dev lo ;; esac || exit 1
done

# etcd preallocates 128 MB, possibly on the member's own disk.
dir='' child=''
for parent in /var/tmp /tmp /dev/shm; do
  free=$(stat -f -c '%a*%S' $parent) && [ $((${free:-0})) -ge 402653184 ] && dir=$(mktemp -d $parent/quorate-trial.XXXXXX) && break
done 2>/dev/null
[ -n "$dir" ] || give_up "/var/tmp, /tmp and /dev/shm each have less than 384 MiB free"
trap '[ -z "$child" ] || { kill -s ALRM "$child"; wait; } 2>/dev/null; rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT PIPE TERM
# A power failure can leave a directory behind.
find "$parent/" -maxdepth 1 -name 'quorate-trial.*' -user root -mmin +10 -exec rm -rf {} +

# The link names the process, so that nothing mistakes it for the member.
mkdir "$dir/scratch" && cd "$dir/scratch" && ln -s /proc/self/fd/8 quorate-trial &&
  printf %s "$validate" >validate && printf %s "$validate_yaml" >validate.yaml &&
  printf %s "$serve" >serve && printf %s "$serve_yaml" >serve.yaml &&
  { [ -z "$as_user" ] || chown -hR -- "$user" .; } || exit 1
# Open files stay accessible in a sandbox that hides their paths or makes them read-only.
exec 8<"$binary" 9<.
$as_member test -w /proc/self/fd/9/serve || give_up "the unit's sandbox hides the scratch directory"

start() {
  : >../output
  # shellcheck disable=SC2086 # A list of words.
  timeout -s KILL 20 $as_member env -i /bin/sh "/proc/self/fd/9/$1" >>../output 2>&1 &
  child=$!
}
finish() { wait "$child" 2>/dev/null; status=$? child=''; }
report() {
  [ "$status" != 137 ] || give_up "etcd was killed, or did not serve clients within 20 s"
  [ "$status" -le 2 ] || give_up "$binary does not run on the host (exit status $status)"
  ! grep -qE 'no space left on device|disk quota exceeded' ../output || give_up "$parent is full"
  # etcd logs each variable with its value.
  grep -av 'recognized.* environment variable' ../output | tail -n 1000
  exit 3
}

# With a file as its data directory, etcd exits as soon as it has accepted the settings.
start validate
finish
grep -qE '(failed to list|error listing) data dir' ../output || report

start serve
while kill -0 "$child" 2>/dev/null; do
  if grep -qE 'serving (insecure )?client (traffic|requests)' ../output; then
    # Each listener loads its TLS files by itself, so another one can still fail.
    sleep 0.2
    ! kill -0 "$child" 2>/dev/null || exit 0
  fi
  sleep 0.1
done
finish
report
