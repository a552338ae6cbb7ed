#!/bin/bash
# demo.sh up|down|check|screenshots - starts a console with a 3-member cluster, sample keys, a snapshot and four spare hosts.
# Ctrl-C stops the console; hosts and data stay for the next start. `make demo-down` removes both.
set -euo pipefail
. "$(dirname "$0")/../setup/lib.sh"
OWNER="the demo of $TOP"
DATA=$TOP/target/demo

step() { printf '== [%d/4] %s (%d:%02d elapsed)\n' "$1" "$2" $((SECONDS / 60)) $((SECONDS % 60)); }

take_down() {
  [[ $("$LAB_SH" owner) != "$OWNER" ]] || lab "$OWNER" down
  rm -rf "$DATA"
}

case $1 in
  down)
    need_root "make demo-down" ""
    only_one "demo-down"
    take_down; say "removed the demo's hosts and data" ;;
  up|check|screenshots)
    need_root "make demo" "'make run' starts a console without hosts."
    only_one "demo"
    lab_is_free_for "$OWNER"
    step 1 "Installing system packages"
    end2end/setup/packages.sh build lab node
    if [[ $1 = screenshots ]]; then
      end2end/setup/packages.sh headless
      end2end/setup/tools.sh node-modules
      take_down # the tutorial needs unused spare hosts
    fi
    step 2 "Building the console, the host image and etcd (about 15 minutes on two cores the first time)"
    # The build has long stretches on one core, which leave room for the image.
    { lab "$OWNER" setup && lab "$OWNER" mirror 3.5.37; } &
    image=$!
    end2end/setup/build.sh
    wait "$image"
    step 3 "Starting seven hosts"
    lab_up "$OWNER" 7
    step 4 "Starting the console, installing the cluster and adding sample data"
    if [[ $1 != up ]]; then
      trap take_down EXIT
      node end2end/demo/demo.mjs "$DATA" "--$1"
    else
      exec node end2end/demo/demo.mjs "$DATA"
    fi ;;
esac
