#!/bin/bash
# draft-release.sh TAG - creates a draft release on GitHub from target/artifacts/dist-{amd64,arm64}.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/../end2end/setup/lib.sh"
tag=${1:?usage: make github-draft TAG=v1.2.3}
version=${tag#v}
cd target/artifacts

for arch in amd64 arm64; do
  [[ -e dist-$arch/quorate-$version-linux-$arch.tar.gz ]] || die "no $arch package has version $version; the tag must match Cargo.toml"
  (cd "dist-$arch" && sha256sum --check --quiet SHA256SUMS)
done
sort --key 2 dist-*/SHA256SUMS >SHA256SUMS

awk -v version="$version" '/^## / { selected = $2 == version; next } selected' "$TOP/CHANGELOG.md" |
  sed "s|](docs/|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$tag/docs/|g" >notes.md
[[ -s notes.md ]] || die "CHANGELOG.md has no section for $version"

gh release create "$tag" --draft --verify-tag --title "Quorate $version" --notes-file notes.md SHA256SUMS dist-*/quorate*
