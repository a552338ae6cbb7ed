#!/bin/bash
# bench.sh [NAME] - all benchmarks, or one: a table on the terminal and target/bench/NAME.json. Each is one file NAME.mjs beside this.
set -euo pipefail
. "$(dirname "$0")/../setup/lib.sh"
OWNER="the benchmarks of $TOP"; export LAB_OWNER=$OWNER
names=()
for file in end2end/bench/*.mjs; do names+=("$(basename "$file" .mjs)"); done
[[ -z ${1:-} ]] || { [[ " ${names[*]} " = *" $1 "* ]] || die "unknown benchmark '$1'; available: ${names[*]}"; names=("$1"); }

need_root "make bench" ""
only_one "bench"
lab_is_free_for "$OWNER"
end2end/setup/packages.sh build lab browser
end2end/setup/tools.sh node-modules
end2end/setup/build.sh bench
# What downloads of snapshots are measured against; the service that comes with it is not wanted.
if [[ " ${names[*]} " = *" snapshots "* && ! -x /usr/sbin/nginx ]] && ! have nginx; then
  (apt_install nginx-light) || say "nginx is not available; using Python's HTTP server as the baseline"
  as_root systemctl disable --now nginx &>/dev/null || true
fi
[[ " ${names[*]} " != *" space "* || -x /usr/bin/time ]] || apt_install time
mkdir -p target/bench
trap '[[ $("$LAB_SH" owner) != "$OWNER" ]] || lab "$OWNER" down' EXIT
[[ ! " ${names[*]} " =~ " "(static-pods|outage)" " ]] || end2end/setup/tools.sh static-pods
failed=0
for name in "${names[@]}"; do
  # Members that the previous benchmark left running would take CPU time from this one.
  lab "$OWNER" down
  lab_up "$OWNER" 3
  lab "$OWNER" mirror
  QUORATE_BIN=$TOP/target/release/quorate node "end2end/bench/$name.mjs" || failed=1
done
exit $failed
