#!/usr/bin/env bash
# Checks the models with spin: each protocol must hold, and each variant that omits one of its rules
# must violate an assertion. specs/README.md explains the configurations.
#
# Usage: specs/model.sh [atomic-commands|one-phase-round|partition-move|membership-lease]
set -euo pipefail
specs=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
checked=0 failures=0

# check holds|fails DEFINITION…
check() {
    local expected=$1 found states
    shift
    spin -a "${@/#/-D}" "$specs/$model" >spin.log || { cat spin.log >&2; exit 2; }
    cc -O2 -w -DSAFETY -DNOREDUCE -DMEMLIM=8192 -o pan pan.c
    # -E: processes may stop anywhere. -w: the hash table has 2^26 slots. -m: the depth limit.
    ./pan -E -w26 -m2000000 >pan.log || true
    if grep -q '^pan:1: assertion violated' pan.log; then
        found=fails
    elif grep -q 'errors: 0' pan.log && ! grep -qE 'not completed|too small|MEMLIM' pan.log; then
        found=holds
    else
        cat pan.log >&2
        found=unfinished
    fi
    states=$(awk '/states, stored/ { printf "%d", $1 }' pan.log)
    printf '%-10s %11s states  %s\n' "$found" "$states" "$*"
    checked=$((checked + 1))
    if [ "$found" != "$expected" ]; then
        echo "expected: $expected" >&2
        failures=$((failures + 1))
    fi
}

atomic_commands() {
    model=atomic-commands.pml
    local forwarded=OPERATIONS=SET+APPEND+FENCE
    echo "Plain writes and atomic commands:"
    check holds VERSIONS=3
    check holds VERSIONS=4 REPEATED=SET
    check holds VERSIONS=4 REPEATED=SET SET_AT_OWNER
    check holds VERSIONS=4 REPEATED=DEL+APPEND
    check holds VERSIONS=4 REPEATED=SET+APPEND MAX_BALLOT=2 "$forwarded"

    echo "Variants without one rule, which must fail:"
    check fails ONLY=3 NEWER_WRITE_ACKNOWLEDGES
    check fails ONLY=2 REPEAT_WITHOUT_LOSS
    check fails ONLY=1 COPIES_PASS_PROMISES
    check fails ONLY=3 REPAIR_PASSES_PREEMPTED
    check fails ONLY=3 FORGET_PREEMPTED
    check fails ONLY=2 NO_REPAIR
    check fails ONLY=2 DENY_REWRITTEN
    check fails ONLY=3 OVERWRITTEN_WITHOUT_PROMISE
    check fails ONLY=3 SET_AT_OWNER OWN_WRITE_IGNORES_BALLOTS
    check fails ONLY=2 MAX_BALLOT=2 "$forwarded" NO_FENCE
    check fails ONLY=2 MAX_BALLOT=1 "$forwarded" NO_MAX_BALLOT
    check fails ONLY=2 MAX_BALLOT=2 "$forwarded" PROPOSER_STORES_FIRST
}

one_phase_round() {
    model=one-phase-round.pml
    echo "One-phase rounds:"
    check holds VERSIONS=3
    check holds RESTART
    check holds DATA_LOSS
    check holds VERSIONS=2 MOVE

    echo "Variants without one rule, which must fail:"
    check fails ONLY=1 NO_LOCAL_PROMISE
    check fails ONLY=1 ACCEPT_DESPITE_PROMISE
    check fails ONLY=2 FORGET_REFUSALS
    check fails ONLY=2 ONE_REFUSAL_DECIDES
    check fails ONLY=1 RESTART UNLOGGED_PROMISE
    check fails ONLY=2 RESTART RESEND_WITH_BASE
    check fails ONLY=2 DATA_LOSS RECOVERING_REPLICA_REFUSES
    check fails ONLY=1 DATA_LOSS ACCEPT_OUTLIVES_RECOVERY
    check fails ONLY=1 VERSIONS=2 MOVE NO_EPOCH_CHECK
    check fails ONLY=1 VERSIONS=2 MOVE ONE_PHASE_WHILE_JOINT
}

partition_move() {
    model=partition-move.pml
    echo "Partition moves:"
    check holds REPLICAS=3
    check holds REPLICAS=3 CRASHES=1
    check holds REPLICAS=2 MOVES=2
    check holds REPLICAS=1 MOVES=2
    check holds REPLICAS=3 REMOVALS=2
    check holds REPLICAS=3 REMOVALS=1 MOVES=0 CRASHES=1
    check holds REPLICAS=4 REMOVALS=2 MOVES=0
    check holds REPLICAS=5 REMOVALS=2 MOVES=0
    check holds REPLICAS=3 REMOVALS=1 DISPOSABLE
    check holds REPLICAS=3 REMOVALS=2 MOVES=0 CRASHES=1 DISPOSABLE

    echo "Variants without one rule, which must fail:"
    check fails REPLICAS=3 NO_EPOCH_CHECK
    check fails REPLICAS=3 ONE_SOURCE
    check fails REPLICAS=3 NO_DRAIN
    check fails REPLICAS=2 MOVES=2 PLAIN_MAJORITY
    check fails REPLICAS=3 CRASHES=1 RECOVER_FROM_NEW_OWNER
    check fails REPLICAS=3 CRASHES=1 RECOVER_IN_OLD_EPOCH
    check fails REPLICAS=5 REMOVALS=1 MOVES=0 MAJORITY_AFTER_REMOVAL
    check fails REPLICAS=3 REMOVALS=2 MOVES=0 FORGET_REMOVALS
    check fails REPLICAS=3 REMOVALS=1 MOVES=0 CRASHES=1 COUNT_RECOVERING_OWNERS
    check fails REPLICAS=3 REMOVALS=1 MOVES=0 DISPOSABLE KEEP_AFTER_RESET
    check fails REPLICAS=3 REMOVALS=1 MOVES=0 DISPOSABLE NO_LEASE
}

membership_lease() {
    model=membership-lease.pml
    echo "Membership leases:"
    check holds RESTARTS=3

    echo "Variants without one rule, which must fail:"
    check fails RESTARTS=1 GRANT_WITHOUT_VOTES
    check fails RESTARTS=3 ANY_BOOT
    check fails RESTARTS=3 ONE_SAME_BOOT
    check fails RESTARTS=3 SAME_BOOTS_IN_TURN
    check fails RESTARTS=0 ACCEPT_DESPITE_GRANTS
    check fails RESTARTS=0 GRANT_AFTER_ACCEPT
    check fails RESTARTS=1 FORGET_GRANTS

    model=lease-council.pml
    echo "A lease while the council changes, with and without the rule:"
    check holds BOTH_COUNCILS
    check fails OLD_COUNCIL_ONLY
}

case "${1:-}" in
    atomic-commands) atomic_commands ;;
    one-phase-round) one_phase_round ;;
    partition-move) partition_move ;;
    membership-lease) membership_lease ;;
    "") atomic_commands; one_phase_round; partition_move; membership_lease ;;
    *) echo "usage: $0 [atomic-commands|one-phase-round|partition-move|membership-lease]" >&2; exit 2 ;;
esac

echo "$checked configurations, $failures unexpected results"
[ "$failures" = 0 ]
