#!/bin/sh
# Prints configuration files; see READ_FILES_SCRIPT in read.rs.
# shellcheck disable=SC2086 # The list of drop-ins is split, and the pattern is expanded.
export LC_ALL=C
mode=$1 shown=''; shift
packaged() {
  case $mode:$1 in
    unit:/usr/lib/* | unit:/lib/* | unit:/run/*) ;;
    unit:*quorate*.conf) false ;;
    unit:*) if command -v dpkg-query; then dpkg-query --search "$1"; else rpm --query --file "$1"; fi ;;
    *) false ;;
  esac >/dev/null 2>&1
}
show() {
  for path; do
    [ -f "$path" ] || continue
    case $shown in *"<$path>"*) continue ;; *) shown="$shown<$path>" ;; esac
    real=$(realpath -- "$path")
    printf '%s\0' "$path" "$real" "$(stat --format='%U %G %a' -- "$real")" "$(packaged "$real" && echo yes)"
    tr -d '\000' <"$real" || exit
    printf '\0'
  done
}
case $mode in
  unit)
    properties=$(systemctl show --property=FragmentPath,SourcePath,DropInPaths,User -- "$1") || exit
    while IFS='=' read -r key value; do
      case $key in User) user=$value ;; FragmentPath) fragment=$value ;; SourcePath) source=$value ;; DropInPaths) drop_ins=$value ;; esac
    done <<END
$properties
END
    printf '%s\0' "$(uname -n)" "$(cat /etc/machine-id)" "$(id -gn -- "${user:-root}")" \
      "$(getent passwd -- "${user:-root}" | cut -d: -f6)" \
      "$(PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin; command -v etcd)" \
      "$(systemctl --version 2>/dev/null | sed -n '1s/^systemd \([0-9]*\).*/\1/p')"
    # systemd lists a new drop-in only after a reload.
    show "$fragment" "/etc/systemd/system/$1.d/"*.conf $drop_ins
    case $source in *.container) show "$source" "$source.d/"*.conf ;; esac ;;
  pattern) IFS=; show $1 "${2:-}" "${3:-}" ;;
  paths) show "$@" ;;
esac
