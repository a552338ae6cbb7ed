#!/bin/sh
# Prints the architecture, the free space for each directory, and whether systemd is running.
scratch=$1 uploads=$2

free() {
  at=$1
  while [ ! -d "$at" ]; do at=${at%/*}; at=${at:-/}; done
  stat -f -c '%a %S' -- "$at"
}
uname -m
free "$scratch"
free "$uploads"
if [ -d /run/systemd/system ] && command -v systemd-run >/dev/null 2>&1; then echo systemd; else echo none; fi
