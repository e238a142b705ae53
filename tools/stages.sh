#!/usr/bin/env bash
# Runs make targets one after another, each within a time budget, and ends with a table of the results. A stage that fails
# or exceeds its budget does not stop the later ones.
#
#   tools/stages.sh TARGET:BUDGET...   BUDGET is a duration such as 90s, 20m or 2h
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
for stage in "${@:-}"; do
  [[ $stage =~ ^[a-z0-9-]+:[0-9]+[smh]$ ]] || { echo "stage '$stage' must have the form TARGET:BUDGET, such as fuzz:30m" >&2; exit 2; }
done
timeout=$(command -v timeout || command -v gtimeout) || { echo "timeout is missing; install GNU coreutils" >&2; exit 2; }

log=$(mktemp)
trap 'rm -f "$log"' EXIT

# timeout moves the stage to a process group of its own, so that it can stop all of the stage's processes. Ctrl-C does not
# reach that group, and must be forwarded.
run() {
  "$timeout" --kill-after 30s "$2" "${MAKE:-make}" "$1" &
  trap 'kill $!; wait $!; exit 130' INT TERM
  wait $!
}
trap 'exit 130' INT TERM

row() { table+=$(printf '%-22s %-12s %10s %7s' "$@")$'\n'; }
minutes() { printf '%dm%02ds' $(($1 / 60)) $(($1 % 60)); }

status=0 table=
row STAGE RESULT DURATION BUDGET
for stage; do
  target=${stage%:*} budget=${stage#*:} started=$SECONDS
  echo "== make $target"
  run "$target" "$budget" 2>&1 | tee -a "$log"
  case ${PIPESTATUS[0]} in
  0) result=passed ;;
  124 | 137) result="TIMED OUT" status=1 ;;
  *) result=FAILED status=1 ;;
  esac
  duration=$(minutes $((SECONDS - started)))
  echo "== make $target: $result after $duration"
  row "$target" "$result" "$duration" "$budget"
done
row total "" "$(minutes $SECONDS)" ""

# The report of a run shows little more than the end of its output.
"$here/failures.sh" "$log"
printf '%s' "$table"
exit $status
