#!/bin/bash
# git-install.sh - installs the last commit with `cargo install --git`, outside the checkout.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/lib.sh"
root=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/git-install

# toolchain.sh prints "+NAME" if the default toolchain cannot build WebAssembly.
toolchain=$(end2end/setup/toolchain.sh)
revision=$(git rev-parse HEAD)
unset RUSTC_WORKSPACE_WRAPPER CARGO_BUILD_BUILD_DIR
cd /
RUSTFLAGS="--cfg erase_components" cargo ${toolchain:+"$toolchain"} install --git "file://$TOP" --rev "$revision" quorate --locked --root "$root" --target-dir "$root/target" >&2
