#!/bin/sh
# Restores a directory from its backup. The remaining arguments are the written files, which are removed first.
set -eu
dir=$1 copy=$2; shift 2
[ -d "$copy" ] || exit 0
rm -f "$@"
if [ -d "$copy/files" ]; then cp -a "$copy/files/." "$dir"; elif [ -d "$dir" ]; then rmdir --ignore-fail-on-non-empty "$dir"; fi
