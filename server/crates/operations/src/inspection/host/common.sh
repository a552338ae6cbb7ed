#!/bin/sh
# The first part of every reading. The samplers follow, which print NUL-separated key=value records and change nothing.
# The arguments are the fields of `Scope`, and end with the paths that etcd opens.
# shellcheck disable=SC2034 # The samplers use the variables.
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
data=$1 wal=$2 unit=$3 engine=$4 container=$5 user=$6 pid=$7 client_port=$8 hosts=$9 names=${10} needs_files=${11}
shift 11
exec 2>/dev/null
key() { printf '\000%s=' "$1"; }

state() { systemctl is-enabled -- "$1"; }
is_wanted() { systemctl list-dependencies --reverse --all --plain -- "$1" | grep -qE ' (multi-user|graphical|local-fs|remote-fs)\.target$'; }
# Whether a unit starts at boot.
starts() {
  case $(state "$1") in
    enabled) ;;
    static | generated | indirect | alias) is_wanted "$1" ;;
    *) false ;;
  esac
}
