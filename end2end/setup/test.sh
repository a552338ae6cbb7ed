#!/bin/bash
# test.sh test|check|test-unit|soak|soak-install|release-check [FILTER] - the make targets that run tests. Installs what they need. See docs/testing.md.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. end2end/setup/phases.sh
. end2end/setup/soak.sh
RUN=${1:-test} FILTER=${2:-}
SHARD=${SHARD:-}
[[ -z $SHARD ]] || { [[ $SHARD =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] && ((BASH_REMATCH[1] <= BASH_REMATCH[2])); } ||
  die "invalid SHARD '$SHARD'; use PART/TOTAL, such as 1/4"
OWNER="the tests of $TOP"
# Three hosts for each lab test that can run at the same time.
if [[ $RUN = soak ]]; then HOSTS=${HOSTS:-9}; else HOSTS=${HOSTS:-6}; fi

tools() {
  end2end/setup/packages.sh build "$@"
  end2end/setup/tools.sh nextest node-modules
}

packaging_tools() {
  end2end/setup/packages.sh rpm
  end2end/setup/tools.sh nfpm
}

soak_tools() {
  packaging_tools
  end2end/setup/packages.sh vm faketime jq
  end2end/setup/tools.sh patroni alerting nginx ansible age python-client
}

# Clippy runs inside the build.
lint() {
  cargo fmt --all --check
  end2end/setup/lint-scripts.sh
  end2end/setup/lint-manifests.sh
}

# Each new HTTPS client parses the system's CAs, which is slow in a debug build. Debian's directory repeats the bundle three times.
with_ca_bundle() {
  local bundle=${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}
  # Only soak tests download anything. The others need just a trust store that is not empty.
  if [[ $RUN != soak && -f $bundle ]]; then
    sed '/END CERTIFICATE/q' "$bundle" >target/one-ca.pem
    bundle=$TOP/target/one-ca.pem
  fi
  if [[ -f $bundle ]]; then env -u SSL_CERT_DIR SSL_CERT_FILE="$bundle" "$@"; else "$@"; fi
}

# A filter may match only Rust tests or only browser tests. The closing report fails if it matches neither.
rust_tests() { with_ca_bundle cargo nextest run --profile "$@" --no-tests=pass ${SHARD:+--partition "slice:$SHARD"} ${FILTER:+"$FILTER"}; }
browser_tests() { cd end2end && SUITE=$1 npx --no-install playwright test --pass-with-no-tests ${SHARD:+--shard "$SHARD"} ${FILTER:+--grep "$FILTER"}; }

# Members that the Rust tests left running would keep calling their former peers, whose addresses the browser tests reuse.
browser_hosts() { # browser_hosts HOSTS_PER_WORKER
  lab "$OWNER" down
  lab_up "$OWNER" $(($1 * ${WORKERS:-2}))
}

packaged_hosts() {
  lab_up "$OWNER" $((3 * ${WORKERS:-2}))
  lab "$OWNER" mirror
}

unpack_binary() {
  rm -rf target/packaged
  mkdir target/packaged
  tar -C target/packaged --strip-components=1 -xzf target/dist/*.tar.gz
}

pin_toolchain
case $RUN in
  check|test-unit)
    only_one "$RUN"
    start_run
    install_phase "test tools" tools node
    etcd_releases_without_lab
    [[ $RUN = test-unit ]] || install_phase "format and scripts" lint
    phase "build and clippy" end2end/setup/build.sh tests
    phase "Rust tests without hosts" rust_tests unit ;;
  test|soak)
    need_root "make $RUN" "'make check' runs the tests that need no hosts."
    only_one "$RUN"
    lab_is_free_for "$OWNER"
    start_run
    install_phase "test tools" tools lab headless
    if [[ $RUN = soak ]] && needs_soak_tools; then install_phase "soak tools" soak_tools; fi
    [[ $RUN = soak ]] || install_phase "format and scripts" lint
    phase "build and clippy" end2end/setup/build.sh tests
    phase "hosts" lab_up "$OWNER" "$HOSTS"
    phase "etcd releases" lab "$OWNER" mirror
    if [[ $RUN = soak ]] && needs_soak_tools; then
      phase "kubelet and images" end2end/setup/tools.sh static-pods
      phase "kube-apiserver" end2end/setup/tools.sh kube-apiserver
      ! is_selected_part clients || phase "client libraries" end2end/setup/tools.sh clients
      phase "Docker and Podman" end2end/setup/tools.sh containers
    fi
    [[ $RUN != soak ]] || { run_soak_parts; exit; }
    phase "Rust tests" rust_tests default
    phase "fresh hosts" browser_hosts 3
    phase "browser tests" browser_tests smoke ;;
  soak-install)
    need_root "make $RUN" ""
    only_one "$RUN"
    lab_is_free_for "$OWNER"
    start_run
    install_phase "test tools" tools lab headless
    install_phase "packaging tools" packaging_tools
    phase "cargo install" end2end/setup/git-install.sh
    export QUORATE_BIN=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/git-install/bin/quorate
    phase "hosts" packaged_hosts
    phase "browser tests" browser_tests install ;;
  release-check)
    need_root "make $RUN" ""
    only_one "$RUN"
    lab_is_free_for "$OWNER"
    start_run
    install_phase "test tools" tools lab headless
    install_phase "packaging tools" packaging_tools
    phase "audit" make audit
    phase "packages" make dist
    phase "S3 server" cargo build -p quorate-testkit --features s3 --bin s3-server
    phase "packaged binary" unpack_binary
    export QUORATE_BIN=$TOP/target/packaged/quorate QUORATE_DIST=$TOP/target/dist
    phase "hosts" packaged_hosts
    phase "package and browser tests" browser_tests release ;;
  *) die "test.sh: unknown target $RUN" ;;
esac
