#!/usr/bin/env bash
# Verifies that a change preserves behaviour: two simulator builds must produce the same trace hash
# for every seed. Prints the seeds that differ; use `--seed N --verbose` to find the divergence.
#   Tests/Tools/compare-traces.sh OLD-SIMULATOR NEW-SIMULATOR [SEEDS=500]
set -euo pipefail
(($# >= 2)) || { echo "usage: $0 OLD-SIMULATOR NEW-SIMULATOR [SEEDS]" >&2 && exit 2; }

trace() { "$1" --seed "$2" 2>/dev/null | grep '^trace '; }

seeds=${3:-500}
equal=0
for ((seed = 1; seed <= seeds; seed++)); do
    if old=$(trace "$1" "$seed") && new=$(trace "$2" "$seed") && [[ $old == "$new" ]]; then
        equal=$((equal + 1))
    else
        echo "seed $seed: the traces differ or a run failed"
    fi
done
echo "$equal of $seeds traces are equal"
((equal == seeds))
