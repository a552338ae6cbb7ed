#!/bin/sh
# Writes the file $1 with owner $2 and mode $3, and takes each hidden value from its current content.
# The first $4 lines of the input are the old text, and the others are the new text.
set -eu
umask 077
trap 'rm -f -- "$1.quorate-new"' EXIT
cp --archive -- "$1" "$1.quorate-new"
SOURCE=$1 LC_ALL=C awk -v old="$4" '
function capture(first, last,    i, k, parts, part, rest, at) {
  count = 0
  if (last - first + 1 != lines) return 0
  for (i = first; i <= last; i++) {
    parts = split(text[i] "\n", part, "<hidden>")
    rest = source[i - first + 1] "\n"
    for (k = 1; k <= parts; k++) {
      at = part[k] == "" ? 1 : index(rest, part[k])
      if (!at || (k == 1 && at > 1)) return 0
      if (k > 1) value[++count] = substr(rest, 1, at - 1)
      rest = substr(rest, at + length(part[k]))
    }
  }
  return 1
}
{ text[NR] = $0; growth += NR > old ? length($0) : -length($0) }
END {
  while ((getline line < ENVIRON["SOURCE"]) > 0) source[++lines] = line
  # A repeated step finds the new text. Try the longer text first, because a placeholder also matches an added flag.
  if (!((growth > 0 && capture(old + 1, NR)) || capture(1, old) || capture(old + 1, NR))) {
    print ENVIRON["SOURCE"] " has changed since the plan was created. Edit it manually" > "/dev/stderr"
    exit 1
  }
  for (n = old + 1; n <= NR; n++) {
    pieces = split(text[n] "\n", piece, "<hidden>")
    for (p = 1; p <= pieces; p++) printf "%s%s", (p > 1 ? value[++used] : ""), piece[p]
  }
}' >"$1.quorate-new"
chown -- "$2" "$1.quorate-new"
chmod -- "$3" "$1.quorate-new"
sync -- "$1.quorate-new"
mv -T -- "$1.quorate-new" "$1"
