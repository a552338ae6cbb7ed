#!/bin/sh
# Lists the files of the prepared directory $1, and of the WAL directory $2 unless it is empty. Every write changes this
# list. The change time would not do, because a container runtime can relabel a volume or change its owner.
# Needs: find
list_files() (
  cd "$1" && files=$(find member ${2:+"$2"} -type f -printf '%p %s %T@\n') && printf '%s\n' "$files" | LC_ALL=C sort
)
