#!/bin/bash
# image.sh - builds the container image from the tarball in target/dist, and adds its archive and checksum there.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/../../end2end/setup/lib.sh"
have docker || die "docker not found; to use Podman, see 'Build the image' in docs/installation.md"
tarball=$(compgen -G 'target/dist/quorate-*.tar.gz') || die "target/dist has no tarball; run 'make dist'"

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
tar -C "$context" --strip-components=1 -xzf "$tarball"
version=${tarball#*/quorate-} version=${version%-linux-*}

docker build --file Containerfile --tag "quorate:$version" --tag quorate:latest "$context"
docker save "quorate:$version" quorate:latest | gzip >"${tarball%.tar.gz}.image.tgz"
cd target/dist
sha256sum quorate* >SHA256SUMS
