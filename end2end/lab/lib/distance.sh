# shellcheck shell=bash
# distance.sh - one slow link between this machine and a group of hosts. Sourced by lab.sh.
#
# This machine routes new connections to the group through a second address. The hosts stay close to each other and to
# the mirror. The link is named after the group's first host.

create_link() { # create_link I..
  local n=$1 i device
  ip link add "far$n" address "02:00:00:00:00:2$n" type veth peer name "fa$n"
  ip link add "fb$n" type veth peer name "fc$n"
  for device in far fa fb fc; do no_address "$device$n"; ip link set "$device$n" arp off up; done
  ip link set "fc$n" master lab0
  ip addr add "$NET.2$n/32" dev "far$n"

  ip route replace "$NET.0/24" dev lab0 table 77
  ip rule add from "$NET.1" table 77 priority "77$n"
  for i in "$@"; do
    ip neigh replace "$(ip_of "$i")" lladdr "02:00:00:00:00:1$i" dev "far$n" nud permanent
    ip -n "lab$i" neigh replace "$NET.2$n" lladdr "02:00:00:00:00:2$n" dev eth0 nud permanent
    ip route replace "$(ip_of "$i")" dev "far$n" src "$NET.2$n"
  done
}

distant() { # distant ROUND_TRIP_MS KBIT I..
  local ms=$1 kbit=$2 n=$3 device
  shift 2
  ip link show "far$n" &>/dev/null || create_link "$@"
  for device in far fc; do tc qdisc replace dev "$device$n" root tbf rate "${kbit}kbit" burst 32k latency 100ms; done

  end_cgroup "far$n"
  in_cgroup "far$n" python3 "$HERE/delay.py" "fa$n" "fb$n" "far$n" "fc$n" $((ms / 2)) >"$LAB/far$n.log" 2>&1
}

remove_link() { # remove_link I: remove the link that leads to host I
  local n
  n=$(ip route show "$(ip_of "$1")" | sed -n 's/.* dev far\([1-9]\).*/\1/p')
  [[ $n ]] || return 0
  end_cgroup "far$n"
  ip link del "far$n"
  ip link del "fb$n"
  ip rule del priority "77$n"
}
