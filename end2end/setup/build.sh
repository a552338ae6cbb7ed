#!/bin/bash
# build.sh [release|bench|tests] - everything that runs: browser half, site folder, the quorate binary (which embeds the site).
set -euo pipefail
. "$(dirname "$0")/lib.sh"
case ${1:-} in
  release) optimised=(--release) ;;
  # With the programs that benchmarks fill and ask etcd by, in one go: apart they would have dependencies compiled twice.
  bench) optimised=(--release --examples) ;;
  *) optimised=() ;;
esac
frontend=(build -p quorate-frontend --target wasm32-unknown-unknown --profile wasm-release)
bundle=()

end2end/setup/packages.sh build
wasm=$(end2end/setup/toolchain.sh)
if [[ ${#optimised[@]} -gt 0 ]] && end2end/setup/toolchain.sh source "$wasm"; then
  # A tenth smaller: a standard library of its own in which a panic stops at once, without the code that would word it. The ordinary
  # build keeps the words, for whoever develops. Two sets of flags mean two target folders, or each build would undo the other's.
  # shellcheck disable=SC2086
  RUSTC_BOOTSTRAP=1 RUSTFLAGS="--cfg erase_components -Zunstable-options -Cpanic=immediate-abort -Zlocation-detail=none -Zfmt-debug=none" \
    cargo $wasm "${frontend[@]}" --target-dir target/small -Zbuild-std=std,panic_abort -Zbuild-std-features=optimize_for_size
  bundle=(--wasm target/small/wasm32-unknown-unknown/wasm-release/quorate_frontend.wasm)
else
  # shellcheck disable=SC2086
  cargo $wasm "${frontend[@]}"
fi
# Without -p: features are then resolved for all default members, so that these builds share what they compile.
cargo build --bin quorate-bundle
target/debug/quorate-bundle "${bundle[@]}"
if [[ ${1:-} = tests ]]; then
  # The binary comes with its tests. They turn on more features of dependencies: built apart, most of the server would be compiled twice.
  cargo nextest run --no-run
else
  cargo build "${optimised[@]}" --bin quorate
fi
