#!/usr/bin/env bash
# Runs all tests of an existing build, in groups that do not disturb one another.
#   Scripts/all-tests.sh PRODUCTS    the directory in which SwiftPM has built the tests
set -euo pipefail
[ $# -eq 1 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
products=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."
export GREPVINE_BINARY=$products/grepvine
run=(Scripts/test.sh "$products/grepvinePackageTests.xctest" --testing-library swift-testing)
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
failed=()

# The client's tests have deadlines, which they could miss beside the simulations or the compiler.
client='^ClientTests\.(?!SurfaceTests)'
clusters='^ClusterTests\.ClusterTests/'
"${run[@]}" --filter "$client" | tee "$logs/client" || failed+=("the client")
"${run[@]}" --skip "$client" --skip "$clusters" | tee "$logs/modules" || failed+=("the modules")

# Tests of real processes mostly wait for timers, so three shards of similar duration run at once.
# Each shard has its own range of ports.
longest="$clusters(Crossing|Tombstones)/"
early="${clusters}[A-G]"
pids=()
shard() {
    local index=${#pids[@]}
    GREPVINE_TEST_SHARD=$index "${run[@]}" "$@" > "$logs/$index" &
    pids+=($!)
}
echo "Running the tests of real processes, which take about five minutes."
shard --filter "$longest"
shard --filter "$early" --skip "$longest"
shard --filter "$clusters" --skip "$early" --skip "$longest"
for index in "${!pids[@]}"; do
    wait "${pids[index]}" || failed+=("shard $index of the real processes")
    cat "$logs/$index"
done

[ ${#failed[@]} -gt 0 ] || exit 0
sed -s -n '/^failed tests:$/,$p' "$logs"/* >&2
printf 'tests of %s failed\n' "${failed[@]}" >&2
exit 1
