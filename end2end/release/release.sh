#!/bin/bash
# release.sh VERSION - prepares, checks, tags and records a release. Run it again to continue. It never pushes.
set -euo pipefail
# shellcheck source=end2end/setup/lib.sh
. "$(dirname "$0")/../setup/lib.sh"
version=${1:-}
[[ $version =~ ^(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)$ ]] || die "invalid version '$version'; use 'make release VERSION=1.2.3'"
next=${BASH_REMATCH[1]}.$((BASH_REMATCH[2] + 1)).0-dev
tag=v$version
state=target/release-steps/$version
recording=server/tests/releases/$version

# Inherited settings must not narrow the checks, or point them at another binary.
unset MAKEFLAGS VERSION FILTER PART SHARD BENCH BUILD STEPS ROUNDS QUORATE_BIN QUORATE_DIST INSTA_UPDATE PACKAGE_GZIP_LEVEL
export REQUIRE_ADVISORIES=1
# shellcheck source=end2end/setup/soak.sh
. end2end/setup/soak.sh

committed_version() { git show HEAD:Cargo.toml | sed -n 's/^version = "\(.*\)"/\1/p'; }

require_clean() { # require_clean [PATHSPEC..]
  local changes
  changes=$(git status --porcelain -- "$@")
  [[ -z $changes ]] || die "commit or discard these changes, then run 'make release VERSION=$version' again:"$'\n'"$changes"
}

once() { # once SCOPE COMMAND..: skips a command that has succeeded in this scope
  local log=$state/$1; shift
  if grep -qsxF "$*" "$log"; then say "already done: $*"; return; fi
  say "running: $*"
  "$@"
  mkdir -p "$state"
  echo "$*" >>"$log"
}

set_version() {
  sed -i "s/^version = .*/version = \"$1\"/" Cargo.toml
  sed -i -E "/^name = \"quorate(-.*)?\"$/ { n; s/.*/version = \"$1\"/ }" Cargo.lock
}

start() {
  local previous
  require_clean
  grep -qx '## Unreleased' CHANGELOG.md || die "CHANGELOG.md has no section 'Unreleased'"
  previous=$(awk '/^## [0-9]/ { print $2; exit }' CHANGELOG.md)
  printf '%s\n' "$previous" "$version" | sort --check=quiet --unique --version-sort || die "$version is not later than the last release, $previous"
  # An advisory should stop the release before hours of other work.
  make audit

  rm -rf "$state"
  set_version "$version"
  sed -i "s/^## Unreleased$/## $version/" CHANGELOG.md
}

# The result stays uncommitted. The maintainer's commit approves it.
prepare() {
  grep -qxF "version = \"$version\"" Cargo.toml || start
  once prepare make screenshots
  once prepare make bench
  cat <<END

Review the release:
  1. Check the images in docs/images. Check that CHANGELOG.md has an upgrade step for each break in server/tests/it/snapshots.
  2. Update docs/benchmarks.md from target/bench.
  3. Update the releases, known issues and RELEASE_DATA_DATE in server/crates/domain/src/etcd/version.rs from etcd's changelogs.
Then continue:
  git commit --all --message 'Release $version' && make release VERSION=$version
END
}

# A result counts only if the checkout stayed at the commit.
check() {
  "$@"
  require_clean
  [[ $(git rev-parse HEAD) = "$commit" ]] || die "HEAD changed during '$*'; run 'make release VERSION=$version' again"
}

check_and_tag() {
  local commit part
  require_clean
  commit=$(git rev-parse HEAD)
  once "$commit" check make test
  for part in "${SOAK_PARTS[@]}"; do once "$commit" check make soak "PART=$part"; done
  once "$commit" check make soak-install
  once "$commit" check make release-check
  git tag --annotate --message "Quorate $version" "$tag" "$commit"
}

record_data() (
  make build lab-up HOSTS=1
  trap 'make lab-down' EXIT
  node end2end/release/record-data.mjs "$version"
)

record() {
  # The recorder and the tests may be repaired after the tag, but the recording must come from the released product.
  git diff --quiet "$tag" -- ':!end2end' ':!server/tests' || die "the sources differ from $tag; restore them, or delete the tag to check them again"
  require_clean ":!$recording"
  record_data
  make check FILTER=compatibility
}

start_next_version() {
  set_version "$next"
  grep -qx '## Unreleased' CHANGELOG.md || sed -i "s/^## $version$/## Unreleased\n\n&/" CHANGELOG.md
  git add "$recording"
  git commit --quiet --message "Record release $version and start $next" -- "$recording" Cargo.toml Cargo.lock CHANGELOG.md
}

if ! git show-ref --quiet --verify "refs/tags/$tag"; then
  if [[ $(committed_version) != "$version" ]]; then prepare; exit; fi
  check_and_tag
fi

if [[ $(committed_version) = "$version" ]]; then
  once "$(git rev-parse HEAD)" record
  start_next_version
fi

[[ -e $recording/expected.json ]] || die "the tag $tag exists, but this branch has no such release; check out its branch, or delete the tag"
say "$tag is tagged and recorded. To publish it, run: git push --atomic origin HEAD $tag"
