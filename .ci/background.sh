# Lets .ci/run have one sequence of stages in the background. Their output is kept in $scratch and printed when they have ended, so that it
# doesn't mix with that of the other stages.

background= # the id of the process, and of its process group

# start_background NICENESS STAGE...
start_background() {
  printf '\n=== in the background: %s (%ds)\n' "${*:2}" "$SECONDS"
  set -m # gives the job a process group, so that stop_background reaches its children
  (
    set +m
    renice -n "$1" -p "$BASHPID" >/dev/null
    for stage in "${@:2}"; do
      run_stage "$stage"
    done
  ) </dev/null >"$scratch/background.log" 2>&1 &
  background=$!
  set +m
}

# Waits for the stages and prints their output. If one has failed, the script exits with its status.
await_background() {
  [ "$background" ] || return 0
  local status=0
  wait "$background" || status=$?
  background=
  cat "$scratch/background.log"
  ((status == 0)) || exit "$status"
}

# Like await_background, but returns at once if the stages are still running.
poll_background() {
  kill -0 "$background" 2>/dev/null || await_background
}

stop_background() {
  if [ "$background" ]; then
    kill -- "-$background" 2>/dev/null || true
    wait "$background" 2>/dev/null || true
  fi
}
