#!/usr/bin/env bash
# Shows that a change leaves behaviour as it was: two builds of the simulator must give the same
# trace hash for every seed. Names the seeds that differ; `--seed N --verbose` shows where.
#   Scripts/compare-traces.sh OLD-SIMULATOR NEW-SIMULATOR [SEEDS=500]
set -euo pipefail
(($# >= 2)) || { echo "usage: $0 OLD-SIMULATOR NEW-SIMULATOR [SEEDS]" >&2 && exit 2; }

trace() { "$1" --seed "$2" 2>/dev/null | grep '^trace '; }

seeds=${3:-500}
equal=0
for ((seed = 1; seed <= seeds; seed++)); do
    if old=$(trace "$1" "$seed") && new=$(trace "$2" "$seed") && [[ $old == "$new" ]]; then
        equal=$((equal + 1))
    else
        echo "seed $seed differs, or fails"
    fi
done
echo "$equal of $seeds traces are equal"
((equal == seeds))
