#!/bin/bash
# mutants.sh [FILTER] - changes each safety rule in a copy of the sources, and fails if the tests do not notice.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/lib.sh"
filter=${1:-}

pin_toolchain
end2end/setup/tools.sh mutants

# A changed rule must never reach a shared build directory.
use_private_build
unset CARGO_TARGET_DIR
mkdir -p target
exec cargo mutants --package quorate-domain --package quorate-rules --output target ${filter:+--re "$filter"}
