#!/bin/bash
# audit.sh - cargo deny: licences, sources and bans always; advisories where their database can be fetched.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
end2end/setup/packages.sh build
pin_toolchain
end2end/setup/tools.sh deny
cargo deny check bans licenses sources
if timeout 120 cargo deny fetch db 2>/dev/null; then
  cargo deny check advisories
elif [[ -n ${REQUIRE_ADVISORIES:-} ]]; then
  die "cannot fetch the advisory database, which a release requires; run 'cargo deny fetch db' to see the error"
else
  say "cannot fetch the advisory database; advisories were not checked"
fi
