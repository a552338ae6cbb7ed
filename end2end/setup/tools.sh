#!/bin/bash
# tools.sh nextest|deny|nfpm|node-modules.. - installs the tools that the machine lacks.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

# conda-forge has a prebuilt one. Otherwise it is built without optimisation, which is several times faster and good enough.
install_nextest() {
  say "installing cargo-nextest"
  if have micromamba && micromamba create --quiet --yes --prefix "$TOOLS" --override-channels --channel conda-forge 'cargo-nextest>=0.9.132'; then
    return
  fi
  CARGO_PROFILE_DEV_DEBUG=false env -u RUSTC_WORKSPACE_WRAPPER -u CARGO_BUILD_BUILD_DIR cargo install --locked --quiet --debug --root "$TOOLS" cargo-nextest
}

install_nfpm() {
  have go || die "nfpm not found; install it from https://nfpm.goreleaser.com, or install Go 1.25 or later to build it"
  say "installing nfpm"
  GOBIN=$GO_TOOLS CGO_ENABLED=0 go install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.45.2
}

for tool in "$@"; do
  case $tool in
    nextest) have cargo-nextest || install_nextest ;;
    deny) have cargo-deny || { say "installing cargo-deny"; cargo install --locked --quiet cargo-deny; } ;;
    nfpm) have nfpm || install_nfpm ;;
    node-modules) # npm is asked only when the lock file changed, so that a second run needs no network
      if ! cmp -s end2end/package-lock.json end2end/node_modules/.installed-lock; then
        (cd end2end && PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD=1 npm ci --no-audit --no-fund --loglevel=error)
        cp end2end/package-lock.json end2end/node_modules/.installed-lock
      fi ;;
    *) die "tools.sh: unknown tool $tool" ;;
  esac
done
