#!/bin/sh
# Streams the output after the first `seen` bytes. The last line of stderr is the state.
# shellcheck disable=SC2154 # See locate.sh.
seen=$2 n=0
[ -d "$dir" ] || { echo absent >&2; exit 0; }
while :; do
  end=
  if [ -e "$dir/rc" ]; then
    read -r rc <"$dir/rc"
    end="exited $rc"
  elif [ $((n % 20)) = 19 ]; then
    # sshd's ChannelTimeout closes a silent channel.
    printf ' ' >&2
    case $(systemctl show -p ActiveState -p Job "$unit.service") in
      *ActiveState=activ*|*ActiveState=deactiv*|*ActiveState=reload*|*Job=[1-9]*) ;;
      *) [ -e "$dir/rc" ] && continue; end=lost ;;
    esac
  fi
  if [ -e "$dir/out" ]; then
    size=$(stat -c %s -- "$dir/out")
    if [ "$size" -gt "$seen" ]; then
      tail -c +$((seen + 1)) -- "$dir/out" | head -c $((size - seen))
      seen=$size
    fi
  fi
  [ -z "$end" ] || { echo "$end" >&2; exit 0; }
  n=$((n + 1))
  if [ $n -lt 40 ]; then sleep 0.02; else sleep 0.1; fi
done
