#!/bin/sh
# Runs the text of cold_copy.sh with the remaining arguments. A failure is only reported, and the partial copy is
# removed.
limit=$1 script=$2 data=$3 copy=$5
shift 2
timeout -k 10 "$limit" /bin/sh -c "$script" sh "$@" && exit
rm -rf -- "$copy.part"
echo "cannot copy all of $data/member; the original stays in place until it is moved aside"
