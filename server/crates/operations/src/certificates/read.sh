#!/bin/sh
# Prints the ownership and the certificate blocks of each file. A certificate file can also contain the private key.
set -eu
for file; do
  stat -L -c '|%U %G %a' -- "$file"
  sed -n '/-----BEGIN CERTIFICATE-----/,/-----END /{/PRIVATE KEY/q;p;}' -- "$file"
  echo
done
