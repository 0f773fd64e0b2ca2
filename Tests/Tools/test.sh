#!/usr/bin/env bash
# Runs a test executable in several processes, and prints a line for each, the failures and a total.
#   Tests/Tools/test.sh EXECUTABLE [PATTERN…]    one process for each regular expression
# Without a pattern, all tests run. TEST_JOBS processes run at once, at most 12.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2; exit 2; }
executable=$(realpath "$1")
shift
logs=$executable.logs
jobs=${TEST_JOBS:-$(($(nproc) + 2))}
cd "$(dirname "$0")/../.."
rm -rf "$logs"
mkdir "$logs"

# Prints a pattern for each test target, or for each suite of two of them. The slowest come first.
all_patterns() {
    "$executable" --testing-library swift-testing --list-tests | tee "$logs/list" |
        sed -E 's,^((Cluster|Simulation)Tests\.(ClusterTests/)?\w+).*,1^\1[/(],; t
            s,^(EngineTests)\..*,0^\1[.],; t
            s,^(\w+)\..*,2^\1[.],' | sort -u | cut -c 2-
}

# count SYMBOL LOG…: prints the number of tests whose result has this symbol.
count() {
    grep -ahE "$1 Test .* (passed after|failed after|skipped)" "${@:2}" | grep -avc 'Test run with'
}

run_matching() {
    local name=${1#^} log=$logs/$$.log
    name=${name%[*}
    if NO_COLOR=1 TERM=dumb timeout --foreground --kill-after 10 "${TEST_TIMEOUT:-30m}" \
        "$executable" --testing-library swift-testing --no-parallel --filter "$1" > "$log" 2>&1 &&
        grep -aq ' Test run with .* passed' "$log"
    then
        passed=$(count ✔ "$log") && printf 'ok %4d s %4d tests  %s\n' $SECONDS "$passed" "$name"
        grep -a '➜ Test ' "$log" | sed '/LONG_TESTS/d; s/.*➜ Test/SKIPPED/'
        grep -a '^NOTE: ' "$log" || true
    else
        echo "FAIL $name, with status $?; the log is $log" | tee "$log.failure"
        # After a crash or a timeout, the last test that started is the cause.
        { grep -a -m 40 -E '✘|↳|Fatal|crashed:' "$log"; grep -a '◇ Test' "$log" | tail -n 1; } |
            cut -c -1000 >> "$log.failure"
    fi
}
export -f count run_matching
export executable logs

if (($#)); then printf '%s\n' "$@"; else all_patterns; fi |
    xargs -d '\n' -n 1 -P $((jobs < 12 ? jobs : 12)) bash -c 'run_matching "$0"'

shopt -s nullglob
failures=("$logs"/*.failure)
cat /dev/null "${failures[@]}"
set +e
passed=$(count ✔ "$logs"/*.log) failed=$(count ✘ "$logs"/*.log) skipped=$(count ➜ "$logs"/*.log)
total=$((passed + failed + skipped))
echo "$total tests in $SECONDS s: $passed passed, $failed failed, $skipped skipped"
[ "${LONG_TESTS:-}" = 1 ] || echo "\`make thorough-test\` also runs the long tests."
if [ -e "$logs/list" ] && ((total != $(wc -l < "$logs/list"))); then
    echo "FAIL: the executable lists $(wc -l < "$logs/list") tests" >&2
    exit 1
fi
((${#failures[@]} == 0))
