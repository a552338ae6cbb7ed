#!/bin/bash
# build.sh [release|bench|tests] - everything that runs: browser half, site folder, the quorate binary (which embeds the site).
set -euo pipefail
. "$(dirname "$0")/lib.sh"
release=(--release --config server/package/profile.toml --features jemalloc)
case ${1:-} in
  release) optimised=("${release[@]}") profile=wasm-release bundle=() ;;
  # The same binary as in the packages, and the programs of server/crates/bench-tools.
  bench) optimised=("${release[@]}" --bin list --bin many_clusters --bin put --bin seed) profile=wasm-release bundle=() ;;
  tests) optimised=() profile=wasm-dev bundle=(--quick) ;;
  *) optimised=() profile=wasm-quick bundle=(--quick) ;;
esac
frontend=(build -p quorate-frontend --target wasm32-unknown-unknown --profile "$profile")
folder=target

end2end/setup/packages.sh build
wasm=$(end2end/setup/toolchain.sh)
[[ ${1:-} != tests ]] || lint_while_compiling
if [[ ${#optimised[@]} -gt 0 ]] && end2end/setup/toolchain.sh source "$wasm"; then
  # A tenth smaller: a standard library of its own in which a panic stops at once, without the code that would word it. The ordinary
  # build keeps the words, for whoever develops. Two sets of flags mean two target folders, or each build would undo the other's.
  folder=target/small
  # shellcheck disable=SC2086
  RUSTC_BOOTSTRAP=1 RUSTFLAGS="--cfg erase_components -Zunstable-options -Cpanic=immediate-abort -Zlocation-detail=none -Zfmt-debug=none" \
    cargo $wasm "${frontend[@]}" --target-dir $folder -Zbuild-std=std,panic_abort -Zbuild-std-features=optimize_for_size
else
  # shellcheck disable=SC2086
  cargo $wasm "${frontend[@]}"
fi
bundle+=(--wasm "$folder/wasm32-unknown-unknown/$profile/quorate_frontend.wasm")
# Without -p: features are then resolved for all default members, so that these builds share what they compile.
if [[ ${1:-} = tests ]]; then
  # Tests turn on more features of dependencies. Naming any test turns them on here too, so that nothing is compiled twice.
  cargo build --profile test --bin quorate-bundle --bin many_clusters --bin seed --test local
  target/debug/quorate-bundle "${bundle[@]}"
  cargo nextest run --no-run
else
  cargo build --bin quorate-bundle
  target/debug/quorate-bundle "${bundle[@]}"
  cargo build "${optimised[@]}" --bin quorate
fi
