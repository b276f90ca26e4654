#!/usr/bin/env bash
# Sourced by the benchmarks that need three nodes. Starts them on loopback, and sets `leader`, `pids` and
# `directory`. They are killed at the exit, with any other background job.
# shellcheck disable=SC2034,SC2154 # The caller sets `root`, and reads the others.

if [ -z "${FERMATA_BIN:-}" ]; then
  cargo build --quiet --profile dist --manifest-path "$root/Cargo.toml" --package fermata
  FERMATA_BIN=${CARGO_TARGET_DIR:-$root/target}/dist/fermata
fi

directory=$(mktemp --directory)
pids=()
trap '{ kill -KILL $(jobs -p) || true; wait; } 2> /dev/null; rm -rf "$directory"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# The join list must be known in advance, so each run takes a loopback address of its own.
readonly host=127.$((128 + ($$ >> 16))).$((($$ >> 8) & 255)).$(($$ & 255))
export FERMATA_URL=http://$host:26901,http://$host:26902,http://$host:26903

# shellcheck source=scripts/bench/retry.sh
source "$root/scripts/bench/retry.sh"

fermata() { "$FERMATA_BIN" --output json "$@"; }
http() { curl --silent --show-error --fail --noproxy '*' --max-time 60 "$leader$1" "${@:2}"; }
now_ms() { date +%s%3N; }

find_leader() {
  fermata cluster health --strict | jq -e '.voters == 3' &&
    leader=$(fermata cluster status | jq -er '.nodes[] | select(.role == "leader") | .client_url')
}

for node in 1 2 3; do
  "$FERMATA_BIN" serve --data "$directory/$node" --listen "$host:2690$node" \
    --peer-listen "$host:2691$node" --bootstrap-expect 3 \
    --join "$host:26911,$host:26912,$host:26913" &> "$directory/$node.log" < /dev/null &
  pids[node]=$!
done
retry find_leader
