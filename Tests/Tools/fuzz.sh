#!/usr/bin/env bash
# Runs fuzz targets with the executable that `make fuzz` builds (docs/internals/testing.md).
# Usage: fuzz.sh EXECUTABLE DIRECTORY TARGET…
# DIRECTORY/TARGET keeps the corpus, the log and the input of each finding.
set -euo pipefail
executable=$1 directory=$2
shift 2
# The runtime's own crash handler would hide traps from libFuzzer.
export SWIFT_BACKTRACE=enable=no
# Recording the stack of every allocation would take a third of the time.
export ASAN_OPTIONS=${ASAN_OPTIONS:-detect_leaks=0:handle_sigill=1:malloc_context_size=0}

fuzz() {
    local work=$directory/$1
    mkdir -p "$work/corpus"
    if FUZZ_TARGET=$1 FUZZ_DIRECTORY=$work "$executable" "$work/corpus" -dict="$work/dictionary" \
        -max_total_time="${FUZZ_SECONDS:-600}" -max_len=4096 -timeout=120 -rss_limit_mb=4096 \
        -artifact_prefix="$work/" >"$work/log" 2>&1; then
        echo "$1: $(grep 'DONE' "$work/log" | tail -n 1)"
    else
        tail -n 60 "$work/log"
        echo "$1: FAILED; the full report is in $work/log"
        return 1
    fi
}

export executable directory
export -f fuzz
printf '%s\n' "$@" | xargs -P "${FUZZ_JOBS:-1}" -n 1 bash -c 'fuzz "$1"' fuzz
inputs=$(for target; do cat "$directory/$target/log"; done |
    awk '/^Done [0-9]+ runs/ { sum += $2 } END { print sum }')
echo "$# targets for ${FUZZ_SECONDS:-600} s each, $inputs inputs"
