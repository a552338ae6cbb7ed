#!/bin/bash
# cargo-runner.sh PROGRAM [ARGUMENT..] - makes a plain `cargo test` run the tests that need no hosts.
set -euo pipefail
[[ -z ${NEXTEST:-} && $1 = */deps/* ]] || exec "$@"

package=$PWD
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/lib.sh"
etcd_releases_without_lab >&2

cd "$package"
exec "$@" --skip lab:: --skip soak_ --skip soak::
