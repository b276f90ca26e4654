#!/usr/bin/env bash
# Sourced by the benchmarks that start nodes from the shell. The caller sets `directory`, which holds
# the logs, and `pids`, indexed by node. It can also set `step_timeout_s` and `retry_pause_s`.
# shellcheck disable=SC2154

fail() {
  tail -n 5 "$directory"/*.log >&2
  echo "FAILED: $*" >&2
  exit 1
}

# Repeats a command until it succeeds, while all nodes are alive.
retry() {
  local deadline=$((SECONDS + ${step_timeout_s:-600})) node
  until "$@" > /dev/null 2> "$directory/last-attempt.log"; do
    for node in "${!pids[@]}"; do
      kill -0 "${pids[node]}" 2> /dev/null || fail "node $node died"
    done
    ((SECONDS < deadline)) || fail "timed out: $*"
    sleep "${retry_pause_s:-0.1}"
  done
}
