#!/bin/bash
# Writes the sample archives from db.gz, which contains `quorate_bolt::sample_database(3)`.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
mkdir backup
gzip -dc "$out/db.gz" >backup/snapshot.db
echo "Nightly backup of the orders cluster" | tee backup/README >backup/summary.txt
cp backup/snapshot.db second.db
files=(backup backup/README backup/snapshot.db backup/summary.txt)

tar --format=pax --owner=0 --group=0 --no-recursion -czf db.tar.gz "${files[@]}"
zip -q folder.zip "${files[@]}"
zip -q -0 -fz stored-zip64.zip backup/snapshot.db
zip -q two.zip backup/snapshot.db second.db
# Writing to a pipe puts the sizes after the data.
zip -q - "${files[@]}" | cat >piped.zip
zip -q - - <backup/snapshot.db | cat >piped-zip64.zip
mv ./*.zip db.tar.gz "$out"
