#!/bin/sh
# The first part of boot.sh and firewall.sh. `starts` tests whether a unit starts at boot.
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
state() { systemctl is-enabled -- "$1" 2>/dev/null; }
is_wanted() { systemctl list-dependencies --reverse --all --plain -- "$1" | grep -qE ' (multi-user|graphical|local-fs|remote-fs)\.target$'; }
starts() {
  case $(state "$1") in
    enabled) ;;
    static | generated | indirect | alias) is_wanted "$1" ;;
    *) false ;;
  esac
}
