#!/bin/bash
# run.sh TARGET - runs a make target in a Debian 12 container on a GitHub-hosted runner. See docs/internals/workflows.md.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/../end2end/setup/lib.sh"
target=${1:?usage: make github-run TARGET=test}
[[ ${RUNNER_ENVIRONMENT:-} = github-hosted ]] ||
  die "this command deletes system files, so it runs only on a GitHub-hosted runner; run 'make $target' instead"

options=(--rm --init --volume "$TOP:/src" --workdir /src)
options+=(--env CI --env PART --env PROPTEST_RNG_SEED --env REQUIRE_ADVISORIES --env CARGO_INCREMENTAL=0)

# GitHub guarantees only 14 GB of free space.
as_root rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift} /opt/hostedtoolcache
df -h "$TOP"

if [[ $target != dist ]]; then
  # The kubelet refuses to start with swap, and Docker on a lab host cannot load this module.
  as_root swapoff --all
  as_root modprobe br_netfilter
  # New loop devices appear only in the runner's /dev. The network stays private, so Docker's FORWARD policy does not reach lab0.
  options+=(--privileged --cgroupns host --volume /dev:/dev)
  # The container's root is an overlay, which cannot hold the hosts' overlays.
  options+=(--volume /var/lib/quorate-lab --volume /tmp --volume /var/tmp)
fi

docker build --build-arg "RUST_VERSION=$RUST_VERSION" --tag quorate-build - <.github/Containerfile

# Git refuses a checkout of another user, and later steps need the results.
trap 'as_root chown -R "$(id -u):$(id -g)" "$TOP"' EXIT
as_root chown -R 0:0 "$TOP"
docker run "${options[@]}" quorate-build make "$target"
