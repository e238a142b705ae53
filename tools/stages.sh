#!/usr/bin/env bash
# Runs make targets one after another, each within a time budget, and ends with a table of the results. A stage that fails
# or exceeds its budget does not stop the later ones. Each stage ends with its ten slowest tests.
#
#   tools/stages.sh TARGET:BUDGET[:EXPECTED]...   both are durations such as 90s, 20m or 2h; EXPECTED is only printed
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd -P)
for stage in "${@:-}"; do
  [[ $stage =~ ^[a-z0-9-]+:[0-9]+[smh](:[0-9ms]+)?$ ]] ||
    { echo "stage '$stage' must have the form TARGET:BUDGET[:EXPECTED], such as fuzz:30m" >&2; exit 2; }
done
timeout=$(command -v timeout || command -v gtimeout) || { echo "timeout is missing; install GNU coreutils" >&2; exit 2; }

"${MAKE:-make}" "$(dirname "$here")/bin/testtimes" || exit
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
log=$tmp/log
export TEST_TIMES=$tmp/tests

# timeout moves the stage to a process group of its own, so that it can stop all of the stage's processes. Ctrl-C does not
# reach that group, and must be forwarded.
run() {
  "$timeout" --kill-after 30s "$2" "${MAKE:-make}" "$1" &
  trap 'kill $!; wait $!; exit 130' INT TERM
  wait $!
  local status=$?
  times >"$tmp/cpu"
  return $status
}
trap 'exit 130' INT TERM

row() { table+=$(printf '%-22s %-10s %9s %9s %9s %7s' "$@")$'\n'; }
minutes() { printf '%dm%02ds' $(($1 / 60)) $(($1 % 60)); }
# The second line that times prints has the user and system time of the stage's processes, as in 1m2.345s.
cpu_seconds() { awk -F '[ms ]' 'NR == 2 { printf "%d", $1 * 60 + $2 + $4 * 60 + $5 }' "$tmp/cpu"; }

status=0 total_cpu=0 table=
row STAGE RESULT DURATION EXPECTED CPU BUDGET
for stage; do
  IFS=: read -r target budget expected <<<"$stage"
  started=$SECONDS
  : >"$TEST_TIMES"
  echo "== make $target"
  run "$target" "$budget" 2>&1 | tee -a "$log"
  case ${PIPESTATUS[0]} in
  0) result=passed ;;
  124 | 137) result="TIMED OUT" status=1 ;;
  *) result=FAILED status=1 ;;
  esac
  duration=$(minutes $((SECONDS - started)))
  cpu=$(cpu_seconds)
  total_cpu=$((total_cpu + cpu))
  sort -rn "$TEST_TIMES" | awk 'NR == 1 { print "== slowest tests" } NR <= 10 { printf "%8.1f s  %s %s\n", $1, $2, $3 }'
  echo "== make $target: $result after $duration, with $(minutes "$cpu") of CPU time"
  row "$target" "$result" "$duration" "$expected" "$(minutes "$cpu")" "$budget"
done
row total "" "$(minutes $SECONDS)" "" "$(minutes $total_cpu)" ""

# The report of a run shows little more than the end of its output.
grep -w MISSED "$log" | awk 'NR == 1 { print "== missed targets" } { print }'
"$here/failures.sh" "$log"
printf '%s' "$table"
exit $status
