#!/usr/bin/env bash
# Runs the tests of a test executable, and prints a line for each suite, the failures and a total.
#   Tests/Tools/test.sh EXECUTABLE quick|thorough    the tests outside or inside Tests/thorough.txt
#   Tests/Tools/test.sh EXECUTABLE PATTERN [SKIP]    the tests whose IDs match a regular expression
# Each process runs one test at a time, so that no test with a deadline waits for a thread that
# another one keeps busy (docs/decisions/0129). TEST_JOBS processes run at once, at most 12.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2; exit 2; }
executable=$(realpath "$1")
logs=$executable.logs
cd "$(dirname "$0")/../.."
jobs=${TEST_JOBS:-$(($(nproc) + 2))}
rm -rf "$logs"
mkdir "$logs"

# Runs the tests that the file GROUP.filter selects. A failure leaves the file GROUP.failures.
run_group() {
    local group=${1%.filter} status=0
    [[ $group != *ClusterTests ]] || export GREPVINE_TEST_SHARD=$SLOT
    NO_COLOR=1 TERM=dumb timeout --foreground --kill-after 10 "${TEST_TIMEOUT:-30m}" \
        "$executable" --testing-library swift-testing --no-parallel --filter "$(cat "$1")" \
        > "$group.log" 2>&1 || status=$?
    awk -v group="$group" -v status="$status" -f Tests/Tools/test-report.awk "$group.log"
}
export -f run_group
export executable

"$executable" --testing-library swift-testing --list-tests | LC_ALL=C sort > "$logs/all"
selected=$(SELECT=$2 SKIP=${3:-^$} awk -v logs="$logs" -f Tests/Tools/test-groups.awk \
    Tests/thorough.txt "$logs/all")
((selected > 0)) || { echo "no test matches $2" >&2; exit 1; }

printf '%s\0' "$logs"/*.filter |
    xargs -0 -n 1 -P $((jobs < 12 ? jobs : 12)) --process-slot-var SLOT bash -c 'run_group "$0"'

read -r ran failed skipped < <(
    awk '{ ran += $1; failed += $2; skipped += $3 } END { print ran, failed, skipped }' \
        "$logs"/*.counts)
if ((failed > 0)); then
    printf '\nFailures:\n'
    cat "$logs"/*.failures
fi
total="$selected tests in $SECONDS s: $((ran - failed - skipped)) passed, $failed failed"
((skipped == 0)) || total+=", $skipped skipped"
((ran == selected)) || total+=", $((selected - ran)) did not run"
printf '\n%s\n' "$total"
((failed == 0 && ran == selected))
