#!/bin/sh
# Waits for the socket. Prints "isolated" or "up" when it exists, "waits" after the last poll, or else the phase in
# which the unit exited, followed by its log.
scratch=$1 unit=$2 socket=$3 user=$4 polls=$5

n=0
while [ $n -lt "$polls" ]; do
  if [ -S "$socket" ]; then
    chown -- "$user:" "$socket" && if [ -e "$scratch/isolated" ]; then echo isolated; else echo up; fi
    exit
  fi
  if [ $((n % 5)) = 4 ]; then
    case $(systemctl show -p ActiveState -p Job "$unit.service") in
      *ActiveState=activ*|*Job=[1-9]*) ;;
      *)
        if [ -e "$scratch/restored" ]; then echo started; else echo restoring; fi
        tail -c 4096 -- "$scratch/log" 2>/dev/null
        exit 0
        ;;
    esac
  fi
  n=$((n + 1))
  sleep 0.1
done
echo waits
