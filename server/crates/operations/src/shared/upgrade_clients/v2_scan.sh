#!/bin/sh
# Prints the keys of the newest Raft snapshot, which is JSON, and then the v2 requests in the WAL, which are protobuf
# messages with the method in field 2, the path in field 3 and the value in field 4. User keys are below /1, v2 users
# and roles below /2.
data=$1 wal=$2

export LC_ALL=C
cd "$data/member/snap" || exit
for snap in *.snap; do :; done
if [ -f "$snap" ]; then
  grep -aqP '"Path":"/(1|2/\w+)/' "$snap" && echo USED
  grep -aoP '"Path":"/1\K/[^"]*(?=","CreatedIndex":\d+,"ModifiedIndex":\d+,"ExpireTime":"0001[^"]*","Value":"[^"])' "$snap" |
    sed 's/^/PUT /'
fi
cat "$wal"/*.wal | tr '\n' '\001' | tr -s '\000' '\n' |
  grep -aoP '\x12(\x03PUT|\x04POST)\x1a..?/1/[ !#-~]+(?=".)|\x12\x06DELETE\x1a..?/1/[ !#-~]+(?=")' |
  sed -E 's,^..(PUT|POST|DELETE).{2\,3}/1/,\1 /,' |
  tac | awk '!seen[$0]++' | tac
