#!/bin/sh
# Extracts etcd's programs from a release archive, or from a directory of packages, which is then removed.
set -eu
# shellcheck disable=SC2034 # unpack.sh reads is_durable.
source=$1 prefix=$2 suffix=$3 is_durable=yes

if [ ! -d "$source" ]; then
  unpack_gzip "$prefix" "$suffix" <"$source"
  exit
fi

for package in "$source"/*; do
  case $package in
    *.deb) dpkg-deb --fsys-tarfile "$package" ;;
    *) rpm2archive - <"$package" | gzip -dcf ;;
  esac | unpack "$prefix" "$suffix"
done
rm -r -- "$source"
