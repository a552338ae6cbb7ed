#!/bin/sh
# Creates the scratch directory, and the upload directory of the SSH user.
set -eu
scratch=$1 uploads=$2 user=$3

umask 077
mkdir -p -- "$scratch"
mkdir -- "$uploads"
chown -- "$user:" "$uploads"
