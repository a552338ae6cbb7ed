#!/bin/sh
# Moves a complete upload into the scratch directory.
# shellcheck disable=SC2015 # Any failed test is an error.
set -eu
upload=$1 bytes=$2 path=$3

[ -f "$upload" ] && [ ! -L "$upload" ] && [ "$(stat -c %s -- "$upload")" = "$bytes" ] || { echo 'the upload is incomplete' >&2; exit 1; }
mv -T -- "$upload" "$path"
chown -- 0:0 "$path"
chmod -- 0600 "$path"
