# lib.sh - what the scripts behind `make` share. Sourced; the caller has `set -euo pipefail`.

TOP=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
LAB_SH=$TOP/end2end/lab/lab.sh
export LAB_DIR=${LAB_DIR:-/var/lib/quorate-lab}
export QUORATE_LAB_DIR=$LAB_DIR # what the tests read
# Test tools that the machine lacks are installed here. The folder may be deleted at any time.
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/tools
GO_TOOLS=$TOOLS-go # separate, because micromamba needs $TOOLS to itself
export PYTHON_TOOLS=$TOOLS-python
export CLIENT_TOOLS=$TOOLS-clients
export PATH=$PATH:$TOOLS/bin:$TOOLS-mutants/bin:$TOOLS-deny/bin:$TOOLS-actionlint/bin:$GO_TOOLS:$PYTHON_TOOLS/bin
cd "$TOP"

say() { echo "quorate: $*" >&2; }
die() { echo "quorate: $*" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }
is_root() { [[ $(id -u) = 0 ]]; }

# A rust-toolchain.toml would make rustup download this version even where it is installed under another name, such as "stable".
RUST_VERSION=1.100.1
pin_toolchain() {
  [[ -z ${RUSTUP_TOOLCHAIN:-} && $(rustc --version 2>/dev/null) != "rustc $RUST_VERSION "* ]] || return 0
  if have rustup && { [[ $(rustup toolchain list) = *"$RUST_VERSION"-* ]] ||
    rustup toolchain install "$RUST_VERSION" --no-self-update --profile minimal --component clippy,rustfmt >&2; }; then
    export RUSTUP_TOOLCHAIN=$RUST_VERSION
  else
    say "cannot install Rust $RUST_VERSION; using $(rustc --version), whose lints can differ"
  fi
}

add_wasm_target() {
  [[ -d $(rustc --print target-libdir --target wasm32-unknown-unknown) ]] || rustup target add wasm32-unknown-unknown >&2
}

# Without the wrapper of .cargo/config.toml, Cargo cannot tell two checkouts apart, so they must not share a build directory.
use_private_build() { export RUSTC_WORKSPACE_WRAPPER='' CARGO_BUILD_BUILD_DIR='{workspace-root}/target'; }

# Selecting these packages gives any other package the features that it has in a build of the whole workspace.
ALL_FEATURES=(-p quorate-all-features -p quorate-bundle)

# Runs a command as root without ever asking for a password.
as_root() { if is_root; then "$@"; else sudo -n -- "$@"; fi; }
can_root() { is_root || sudo -n true 2>/dev/null; }
need_root() { # need_root WHAT ADVICE: stops at once, before anything is built
  can_root || die "$1 needs root for the lab's hosts, and 'sudo -n' does not work for $(id -un). $2"
}

# Asks a person at a terminal. An unattended run proceeds.
confirm() {
  local reply
  [[ -t 0 && -t 2 && -z ${YES:-}${CI:-} ]] || return 0
  read -rp "quorate: $1 [y/N] " reply
  [[ $reply = [yY]* ]] || die "cancelled; see 'What the scripts change' in docs/testing.md"
}

apt_install() { # apt_install PACKAGE..: or says what a person has to do
  local log install=(env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$@")
  have apt-get || die "apt-get not found; install the equivalents of these Debian packages: $*"
  can_root || die "packages are missing; run: sudo apt-get install $*"
  confirm "Install $* with apt-get?"
  say "installing $*"
  log=$(mktemp)
  as_root "${install[@]}" &>"$log" || { as_root apt-get update -qq && as_root "${install[@]}"; } &>>"$log" ||
    { tail -20 "$log" >&2; die "apt-get could not install $*"; }
  rm -f "$log"
}

# The lab with its owner's name: lab OWNER COMMAND..
lab() { local owner=$1; shift; as_root env LAB_DIR="$LAB_DIR" LAB_OWNER="$owner" "$LAB_SH" "$@"; }

# Only one of test, soak, bench and demo may use a checkout's lab and ports at a time.
only_one() {
  mkdir -p target
  exec 8>target/.one
  flock -n 8 || die "another make $(cat target/.one.name 2>/dev/null || echo demo/test/soak/bench) is running in this checkout"
  echo "$1" >target/.one.name
}

# Refuses while somebody else (the demo, another checkout) has the lab. LAB_TAKE=1 takes it.
lab_is_free_for() {
  local has; has=$("$LAB_SH" owner)
  [[ -z $has || $has = "$1" || -n ${LAB_TAKE:-} ]] ||
    die "the lab is in use by '$has'. Stop it with 'make demo-down' (demo) or 'make lab-down', or set LAB_TAKE=1 to replace it."
}
lab_up() { # lab_up OWNER N
  # shellcheck disable=SC2046
  lab "$1" up $([[ -z ${LAB_TAKE:-} ]] || echo --take) "$2"
}

# Provides etcd to the tests that need no hosts: from the lab's cache, or else from a mirror that needs no root.
etcd_releases_without_lab() {
  local newest=cache/mirror/v3.7.5/SHA256SUMS
  [[ -e $LAB_DIR/$newest ]] || QUORATE_LAB_DIR=$TOP/target/lab
  [[ -e $QUORATE_LAB_DIR/$newest ]] || LAB_DIR=$QUORATE_LAB_DIR "$LAB_SH" mirror
}
