#!/bin/bash
# test-crate.sh CRATE [FILTER] - builds only what the tests of one crate need, and runs those that need no hosts.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/lib.sh"
crate=${1:-} filter=${2:-}

case $crate in
  server) package=quorate directory=server ;;
  app) package=quorate-app directory=app ;;
  *) package=quorate-$crate directory=server/crates/$crate ;;
esac
[[ -f $directory/src/lib.rs ]] || die "set CRATE to app, server, or a library in server/crates, such as core"

case ${KIND:-} in
  unit) targets=(--lib) ;;
  integration) targets=(--test '*') ;;
  '') targets=(--lib); [[ ! -d $directory/tests ]] || targets+=(--test '*') ;;
  *) die "invalid KIND '$KIND'; use unit or integration" ;;
esac

end2end/setup/packages.sh build
pin_toolchain
end2end/setup/tools.sh nextest
etcd_releases_without_lab
[[ $crate != server ]] || end2end/setup/build.sh site

exec cargo nextest run --profile unit -p "$package" "${ALL_FEATURES[@]}" "${targets[@]}" ${filter:+"$filter"}
