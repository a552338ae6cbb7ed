#!/bin/sh
# The first part of each job script. A job that Quorate 0.1.0 started stays in that version's directory.
# shellcheck disable=SC2034 # The second part uses the variables.
unit=$1 base=/var/lib/quorate/jobs
[ -d "$base/$unit" ] || base=/var/lib/quorate-host/jobs
dir=$base/$unit
