#!/bin/sh
# Adds a line unless the file has its key, and prints "added" or "present". The line inherits the options of a key in
# the remaining arguments.
line=$1 key=$2 file=$HOME/.ssh/authorized_keys
shift 2

present() {
  if [ -e "$file" ] && grep -v '^[[:space:]]*#' "$file" | grep -qF -- "$key"; then
    echo present
    exit
  fi
}
install -d -m 700 -- "$HOME/.ssh"
present
touch -- "$file"
chmod 600 -- "$file"
file=$(readlink -f -- "$file")
lock_file
present
for like in "$@"; do
  found=$(grep -v '^[[:space:]]*#' "$file" | grep -F -- "$like" | head -n 1)
  if [ -n "$found" ]; then
    line=${found%%"$like"*}$line
    break
  fi
done
if [ -n "$(tail -c 1 -- "$file")" ]; then echo >>"$file"; fi
printf '%s\n' "$line" >>"$file"
if command -v restorecon >/dev/null 2>&1; then restorecon -R -- "$HOME/.ssh" || :; fi
echo added
