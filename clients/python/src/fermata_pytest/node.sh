# Runs a private node of the binary $1 until stdin has a line or ends, as it does when the test runner
# is killed. Prints the ready file, or else the reason on stderr. It must lead its own process group.
#
# Both clients ship this script: the TypeScript build embeds it.

# The cleanup must outlive the reader of the output.
trap : PIPE
dir=$(mktemp -d "${TMPDIR:-/tmp}/fermata-test-XXXXXX") || exit

# SIGKILL, because a graceful shutdown waits for jobs and the data is about to be deleted.
stop() {
  # The binary may be a launcher, whose child is the node.
  kill -s KILL $(sed -n 's/.*"pid": *\([0-9]*\).*/\1/p' "$dir/ready") "$node"
} 2>/dev/null

TMPDIR=$dir "$1" dev --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 \
  --data "$dir/data" --ready-file "$dir/ready" </dev/null >/dev/null 2>"$dir/log" &
node=$!
trap stop HUP INT TERM

# A background command's own stdin is /dev/null.
exec 3<&0
{
  read -r _ <&3
  stop
} &

{
  polls=0
  until [ -s "$dir/ready" ]; do
    if [ $((polls += 1)) -gt 3000 ]; then
      echo "the node was not ready after 30 seconds" >>"$dir/log"
      stop
      exit
    fi
    sleep 0.01
  done
  cat "$dir/ready"
} &

wait "$node" 2>/dev/null
status=$?
# A trap interrupts the first wait.
wait "$node" 2>/dev/null
log=$(tail -n 20 "$dir/log")
rm -rf "$dir"
printf 'exit status %s\n%s\n' "$status" "$log" >&2
kill -s KILL -- "-$$"
