# shellcheck shell=bash
# phases.sh - runs a test run's phases, times them, and cleans up however the run ends.
# Sourced after lib.sh. The caller sets RUN (the make target) and OWNER (of the lab), and calls start_run.

timings=()
current='' # the phase that is running, or that failed
signal=''
failed_parts=''
GROUP_FILE=target/.phase-group

# phase NAME COMMAND..
phase() {
  local started=$SECONDS status=0
  current=$1; shift
  echo "== $current" >&2
  # In the background, because bash delays traps until a foreground command ends. In its own process group, so that it can be stopped.
  set -m
  "$@" </dev/null &
  set +m
  echo $! >"$GROUP_FILE"
  wait $! || status=$?
  rm "$GROUP_FILE"
  timings+=("$(printf '%5d s  %s' $((SECONDS - started)) "$current")")
  if ((status != 0)); then
    [[ -n ${KEEP_GOING:-} ]] || exit "$status"
    failed_parts+=" $current"
  fi
  current=''
}

# A phase that may ask a question. Only a foreground process can read from the terminal.
install_phase() {
  if [[ -t 0 ]]; then current=$1; "${@:2}"; current=''; else phase "$@"; fi
}

clean_up() {
  local group tries
  if group=$(cat "$GROUP_FILE" 2>/dev/null); then
    # On SIGINT, nextest and Playwright stop the servers that their tests started.
    kill -INT -- "-$group" 2>/dev/null || true
    for ((tries = 0; tries < 150; tries++)); do kill -0 -- "-$group" 2>/dev/null || break; sleep 0.1; done
    kill -KILL -- "-$group" 2>/dev/null || true
    rm -f "$GROUP_FILE"
  fi
  [[ $("$LAB_SH" owner) != "$OWNER" ]] || lab "$OWNER" down
}

finish() {
  local status=$? verdict=''
  set +e
  trap '' INT TERM HUP PIPE
  [[ -z $signal ]] || echo "== make $RUN received SIG$signal; stopping the tests and the lab" >&2
  clean_up || { status=1; verdict="could not stop the lab"; }
  kill -- "-$watchdog"
  printf '%s\n' "== time by phase" "${timings[@]}" "$(printf '%5d s  total' $SECONDS)"
  [[ -z $failed_parts ]] || verdict="failed in these parts:$failed_parts"
  [[ -z $current ]] || verdict="failed in the phase '$current'"
  [[ -z $signal ]] || verdict="was interrupted by SIG$signal${current:+ in the phase \"$current\"}; the results are incomplete"
  node end2end/setup/slowest.mjs "${verdict:+make $RUN $verdict}" || ((status != 0)) || status=1
  exit "$status"
}

start_run() {
  rm -rf target/nextest target/playwright "$GROUP_FILE"
  # SIGKILL runs no trap, so a second process waits for this one to disappear.
  set -m
  (
    trap '' HUP PIPE
    tail --pid=$$ --sleep-interval=0.2 -f /dev/null
    echo "== make $RUN was killed; the results are incomplete. Stopping the tests and the lab." >&2 || true
    clean_up
  ) </dev/null &
  set +m
  watchdog=$!
  disown
  trap finish EXIT
  trap 'signal=HUP; exit 129' HUP
  trap 'signal=INT; exit 130' INT
  trap 'signal=PIPE; exit 141' PIPE
  trap 'signal=TERM; exit 143' TERM
}
