#!/bin/sh
# Writes a private key, which is the input, and its certificate. If the paths are equal, the input contains both.
# `access` is "keep" to preserve the group and mode of an existing key.
# etcd reads both files at each handshake, so they are renamed in immediate succession.
set -eu
key_path=$1 certificate_path=$2 owner=$3 owner_group=$4 pem=$5 key_bytes=$6 access=$7

key=$key_path.quorate-new certificate=$certificate_path.quorate-new
trap 'rm -f -- "$key" "$certificate"' EXIT
trap 'exit 143' HUP INT TERM
umask 022
mkdir -p -- "${key_path%/*}/" "${certificate_path%/*}/"
umask 077
group=$owner_group mode=0600
if [ "$access" = keep ] && [ -e "$key_path" ]; then group=$(stat -L -c %g -- "$key_path") mode=$(stat -L -c %a -- "$key_path"); fi
install -o "$owner" -g "$group" -m "$mode" -T -- /dev/stdin "$key"
chmod u+r -- "$key"
[ "$(stat -c %s -- "$key")" = "$key_bytes" ] || { echo "the transfer was truncated" >&2; exit 1; }
[ "$key_path" = "$certificate_path" ] || printf %s "$pem" | install -o "$owner" -g "$owner_group" -m 0644 -T -- /dev/stdin "$certificate"
sync -- "$key" "$certificate"
mv -T -- "$key" "$key_path"
[ "$key_path" = "$certificate_path" ] || mv -T -- "$certificate" "$certificate_path"
sync -- "${key_path%/*}/" "${certificate_path%/*}/"
if command -v restorecon >/dev/null 2>&1; then restorecon -- "$key_path" "$certificate_path"; fi
