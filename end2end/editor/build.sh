#!/bin/bash
# build.sh - rebuilds public/vendor/codemirror from the versions in package-lock.json.
set -euo pipefail
cd "$(dirname "$0")"
out=../../public/vendor/codemirror
trap 'rm -rf node_modules' EXIT

npm ci --silent
npx --no-install esbuild libraries.js --bundle --minify --format=esm --legal-comments=none --outfile=$out/codemirror.js
find node_modules -maxdepth 3 -name 'LICENSE*' -not -path '*esbuild*' | LC_ALL=C sort | xargs tail -n +1 >$out/LICENSE.txt
