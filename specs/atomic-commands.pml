/*
 * Model of plain writes and Paxos rounds on one key with three owners, at QUORUM
 * (docs/design/atomic-commands.md).
 *
 * An attempt of an operation takes any unused version above its earlier ones, which covers clock
 * skew. A request that was sent can arrive at any later time, repeatedly or never. Replies to writes
 * are not stored: a coordinator may act whenever the replicas would give the replies that it needs.
 * specs/README.md lists the properties, the variants that must fail, and what is left out.
 */

/* The number of attempts of all operations together, at most 4. Version 0 is the initial record. */
#ifndef VERSIONS
#define VERSIONS 3
#endif

/* Operations are bits. A value is the set of operations whose data it contains. */
#define SET 1
#define DEL 2
#define APPEND 4
#define FENCE 8
#define INITIAL 16
#ifndef OPERATIONS
#define OPERATIONS SET + DEL + APPEND
#endif
/* The operations that get further attempts. */
#ifndef REPEATED
#define REPEATED OPERATIONS
#endif

/* With a MAX_BALLOT, the APPEND is forwarded to an owner, and its sender runs the FENCE. */
#ifndef MAX_BALLOT
#define MAX_BALLOT 0
#endif
/* Whether an owner coordinates the SET. That owner is also the proposer of a forwarded APPEND. */
#ifndef SET_AT_OWNER
#define SET_AT_OWNER 0
#endif

/* Sets of versions are bit masks. */
#define BIT(v) (1 << (v))
#define HAS(set, v) (((set) >> (v)) & 1)
#define UP_TO(v) (BIT((v) + 1) - 1)
#define ABOVE(set, v) ((set) & ~UP_TO(v))
#define ADD(set, members) set = set | (members)
#define REMOVE(set, members) set = set & ~(members)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define COUNT(test, v) (test(0, v) + test(1, v) + test(2, v))
#define QUORUM(test, v) (COUNT(test, v) >= 2)

/* The replicas. The highest ballot in `promises` is promised, and the others are preempted. */
byte stored[3], promises[3];
byte held[3] = 1;
byte mayHaveHeld[3];
#define IS_COORDINATOR(r) ((r) == 0 && (SET_AT_OWNER || MAX_BALLOT))
/* The latest ballot whose accept brought a reply to the forwarded command. */
byte cached[3];
/* The highest ballot that the coordinator of the SET has ever promised. */
byte highestBallot;

/* The attempts, by version. */
mtype = { unused, preparing, writing, rejected, lost };
mtype phase[VERSIONS + 1] = unused;
byte operation[VERSIONS + 1], base[VERSIONS + 1];
byte value[VERSIONS + 1] = INITIAL;
byte ballots;
/* The preparing rounds that have counted a replica's promise, or its demand for a rewrite. */
byte granted[3], rewrites[3];
/* The operations that have begun, and the attempts after which theirs has yet to be repeated. */
byte begun, awaitingRepeat;

/* The outcome query: the owners that have denied the command, and the sender's decision. */
bool hasDenied[3];
bool runsAgain;

/* History, used only by the assertions: the data that was acknowledged before the DEL began. */
byte beforeDelete = INITIAL;
byte acknowledgedVersions, acknowledgedOperations;

hidden byte i, effective, applied, swapped;

#define IS_BALLOT(v) HAS(ballots, v)
#define IS_FORWARDED(v) (MAX_BALLOT && operation[v] == APPEND)
#define WAS_SENT(v) (phase[v] == writing || phase[v] == lost)
#define STORES_LAST(r, v) (IS_COORDINATOR(r) && (IS_FORWARDED(v) || SET_AT_OWNER && !IS_BALLOT(v)))
#define HELD(r, v) HAS(held[r], v)
#define IS_AT_MOST(r, v) (stored[r] <= (v))
#define IS_PROMISED(r, v) (promises[r] >> (v) == 1)
#define GRANTED(r, v) HAS(granted[r], v)
#define HAS_BASE(r, v) (HELD(r, base[v]) || HAS(rewrites[r], v))
#define NEVER_HELD(r, v) (!HAS(held[r] | mayHaveHeld[r], v))
#define MOVED_PAST(r, v) (stored[r] > (v) && NEVER_HELD(r, v))
#define REJECTS(r, v) (MOVED_PAST(r, v) && !HAS(promises[r], v))

/* The rules of the protocol. Each has a variant without it, which must fail. */

#ifdef NEWER_WRITE_ACKNOWLEDGES
#define ACKNOWLEDGES(r, v) (HELD(r, v) || stored[r] > (v) && !IS_BALLOT(stored[r]))
#else
#define ACKNOWLEDGES(r, v) HELD(r, v)
#endif

/* Replica r may be the coordinator's own, which answers without receiving the write. */
#ifdef REPEAT_WITHOUT_LOSS
#define HAS_LOST(r, v) MOVED_PAST(r, v)
#else
#define HAS_LOST(r, v) (MOVED_PAST(r, v) && COUNT(REJECTS, v) > REJECTS(r, v))
#endif

#ifdef COPIES_PASS_PROMISES
#define ADMITS_COPY(r, v) true
#else
#define ADMITS_COPY(r, v) (!ABOVE(promises[r], v))
#endif

#ifdef REPAIR_PASSES_PREEMPTED
#define ADMITS_REPAIR(r, v) true
#else
#define ADMITS_REPAIR(r, v) (ABOVE(promises[r], base[v]) == BIT(v))
#endif

#ifdef FORGET_PREEMPTED
#define PREEMPTED(r) 0
#else
#define PREEMPTED(r) promises[r]
#endif

#ifdef NO_REPAIR
#define IS_REPAIRED(v) true
#else
#define IS_REPAIRED(v) QUORUM(HAS_BASE, v)
#endif

#ifdef DENY_REWRITTEN
#define UNCERTAIN(v) 0
#else
#define UNCERTAIN(v) BIT(v)
#endif

#ifdef OVERWRITTEN_WITHOUT_PROMISE
#define IS_OVERWRITTEN(r, v) (IS_BALLOT(v) && !IS_BALLOT(stored[r]))
#else
#define IS_OVERWRITTEN(r, v) IS_PROMISED(r, v)
#endif

#ifdef OWN_WRITE_IGNORES_BALLOTS
#define IS_OWN_WRITE_OVERWRITTEN(v) true
#else
#define IS_OWN_WRITE_OVERWRITTEN(v) (highestBallot < (v))
#endif

#ifdef NO_FENCE
#define IS_FENCED true
#else
#define IS_FENCED (acknowledgedOperations & FENCE)
#endif

#ifdef NO_MAX_BALLOT
#define IS_IN_WINDOW(v) true
#else
#define IS_IN_WINDOW(v) (!MAX_BALLOT || (v) <= MAX_BALLOT)
#endif

#ifdef PROPOSER_STORES_FIRST
#define MAY_STORE_LOCALLY(v) true
#else
#define MAY_STORE_LOCALLY(v) (COUNT(HELD, v) > 0)
#endif

/* ONLY=n checks property n alone. */
#ifdef ONLY
#define PROPERTY(n, claim) assert(n != ONLY || (claim))
#else
#define PROPERTY(n, claim) assert(claim)
#endif

/* Acknowledges each write as early as possible, which is the hardest case, and checks the state. */
inline check() {
    for (i : 1 .. VERSIONS) {
        if
        :: phase[i] == writing && QUORUM(ACKNOWLEDGES, i) ->
            ADD(acknowledgedVersions, BIT(i));
            ADD(acknowledgedOperations, operation[i])
        :: else
        fi
    }
    effective = acknowledgedVersions | held[0] & held[1] | held[0] & held[2] | held[1] & held[2];
    i = VERSIONS;
    do
    :: i > 0 -> ADD(effective, HAS(effective, i) << base[i]); i--
    :: else -> break
    od;
    applied = (runsAgain -> APPEND : 0);
    for (i : 0 .. VERSIONS) {
        if
        :: HAS(effective, i) ->
            /* A read that starts now can return i only if some quorum has nothing newer. */
            PROPERTY(1, !(acknowledgedOperations & DEL && value[i] & beforeDelete
                && QUORUM(IS_AT_MOST, i)));
            /* A repeat counts even if the model has no version left for it. */
            PROPERTY(2, !(applied & operation[i]) && phase[i] != lost);
            PROPERTY(3, !IS_BALLOT(i) || !ABOVE(effective & (BIT(i) - 1), base[i]));
            ADD(applied, operation[i])
        :: else
        fi
    }
}

/* The replicas are interchangeable, so sorting them merges states. TRACE keeps their numbers. */
#define RANK(r) (IS_COORDINATOR(r) << 28 | held[r] << 21 | promises[r] << 14 | granted[r] << 7 \
    | cached[r] << 3 | stored[r])
#define SWAP(field, r) swapped = field[r]; field[r] = field[r + 1]; field[r + 1] = swapped
inline sortPair(r) {
    if
    :: RANK(r) < RANK(r + 1) ->
        SWAP(stored, r); SWAP(promises, r); SWAP(held, r); SWAP(mayHaveHeld, r); SWAP(cached, r);
        SWAP(granted, r); SWAP(rewrites, r); SWAP(hasDenied, r)
    :: else
    fi
}

#ifdef TRACE
#define STEP(guard, action) d_step { guard -> action; check(); skip }
#else
#define STEP(guard, action) \
    d_step { guard -> action; check(); sortPair(0); sortPair(1); sortPair(0) }
#endif

/* A write under a ballot ends the promises up to that ballot. A plain write ends none. */
inline endPromises(r, v) { REMOVE(promises[r], (IS_BALLOT(v) -> UP_TO(v) : 0)) }

inline store(r, v) { stored[r] = v; ADD(held[r], BIT(v)); endPromises(r, v) }

/* A plain write, an accept or a read repair arrives (LocalReplica.merge). */
inline merge(r, v) {
    if
    :: stored[r] < v && !ABOVE(promises[r], v) -> store(r, v)
    :: stored[r] > v -> ADD(held[r], IS_OVERWRITTEN(r, v) << v); endPromises(r, v)
    :: else
    fi
}

/* The coordinator stores its own write (LocalReplica.mergeOwn). */
inline mergeOwn(r, v) {
    merge(r, v);
    ADD(held[r], (!IS_BALLOT(v) && stored[r] > v && IS_OWN_WRITE_OVERWRITTEN(v)) << v)
}

inline receiveWrite(r, v) {
    cached[r] = (IS_FORWARDED(v) -> MAX(cached[r], v) : cached[r]);
    merge(r, v)
}

#define MAY_PROMISE(r, v) (IS_BALLOT(v) && stored[r] < (v) && !ABOVE(promises[r], v))
inline promise(r, v) {
    promises[r] = PREEMPTED(r) | BIT(v);
    highestBallot = (SET_AT_OWNER && IS_COORDINATOR(r) -> MAX(highestBallot, v) : highestBallot)
}

inline countPromise(r, v) {
    promise(r, v);
    ADD(granted[r], BIT(v));
    base[v] = MAX(base[v], stored[r])
}

/* The repair of round v meets the round's own promise. */
inline repairBase(r, v) {
    if
    :: ADMITS_REPAIR(r, v) -> store(r, base[v])
    :: else -> ADD(mayHaveHeld[r], UNCERTAIN(base[v])); ADD(rewrites[r], BIT(v))
    fi
}

inline beginRound(v, op) { operation[v] = op; phase[v] = preparing; ADD(ballots, BIT(v)) }

inline begin(v, op) {
    ADD(begun, op);
    ADD(beforeDelete, (op == DEL -> acknowledgedOperations : 0));
    if
    :: op == SET -> operation[v] = SET; value[v] = SET; phase[v] = writing
    :: else -> beginRound(v, op)
    fi
}

inline endPrepare(v, next) {
    for (i : 0 .. 2) { REMOVE(granted[i], BIT(v)); REMOVE(rewrites[i], BIT(v)) }
    phase[v] = next
}

inline awaitRepeat(v) {
    if
    :: operation[v] & (REPEATED) && v < VERSIONS -> ADD(awaitingRepeat, BIT(v))
    :: else -> operation[v] = (phase[v] == rejected -> 0 : operation[v])
    fi
}

inline propose(v) {
    if
    :: operation[v] == SET -> value[v] = SET
    :: operation[v] == DEL -> value[v] = 0
    :: operation[v] == APPEND -> value[v] = value[base[v]] | APPEND
    :: operation[v] == FENCE -> value[v] = value[base[v]]
    fi;
    endPrepare(v, writing)
}

#define MAY_USE(v, op) \
    (phase[v] == unused && (op != APPEND || IS_IN_WINDOW(v)) && (op != FENCE || (v) > MAX_BALLOT))
#define BEGIN(op) STEP((OPERATIONS) & ~begun & op && MAY_USE(V, op), begin(V, op))
#define REPEAT(earlier) \
    STEP(earlier < V && HAS(awaitingRepeat, earlier) && MAY_USE(V, operation[earlier]), \
        REMOVE(awaitingRepeat, BIT(earlier)); beginRound(V, operation[earlier]))

/* The version and the replica that a process stands for. */
#define V (_pid % VERSIONS + 1)
#define R (_pid / VERSIONS % 3)

/* The coordinator of the attempt with version V. */
active [VERSIONS] proctype Attempt() {
    do
    :: BEGIN(SET) :: BEGIN(DEL) :: BEGIN(APPEND) :: BEGIN(FENCE)
    :: REPEAT(1) :: REPEAT(2) :: REPEAT(3)
    :: STEP(phase[V] == preparing && QUORUM(GRANTED, V) && IS_REPAIRED(V), propose(V))
    /* A round may give up at any time before its accept. */
    :: STEP(phase[V] == preparing,
            endPrepare(V, rejected); base[V] = 0; awaitRepeat(V))
    od
}

/* The messages about version V that reach replica R. */
active [3 * VERSIONS] proctype Delivery() {
    do
    /* A prepare whose reply counts, and one whose reply is late or lost. */
    :: STEP(MAY_PROMISE(R, V) && phase[V] == preparing && !QUORUM(GRANTED, V), countPromise(R, V))
    :: STEP(MAY_PROMISE(R, V) && !HAS(promises[R], V), promise(R, V))
    :: STEP(QUORUM(GRANTED, V) && IS_PROMISED(R, V) && stored[R] < base[V], repairBase(R, V))
    :: STEP(WAS_SENT(V) && !STORES_LAST(R, V) && (!HELD(R, V) || IS_FORWARDED(V)),
            receiveWrite(R, V))
    :: STEP(phase[V] == writing && STORES_LAST(R, V) && MAY_STORE_LOCALLY(V), mergeOwn(R, V))
    /* Read repair and anti-entropy. Their source may have moved on since. */
    :: STEP(COUNT(HELD, V) > 0 && !HELD(R, V), merge(R, V))
    :: STEP(COUNT(HELD, V) > 0 && stored[R] < V && ADMITS_COPY(R, V), store(R, V))
    /* The rejection that decides. A proposer releases its own promise in the same step. */
    :: STEP(phase[V] == writing && !HAS(acknowledgedVersions, V) && HAS_LOST(R, V),
            phase[V] = lost; REMOVE(promises[R], BIT(V)); awaitRepeat(V))
    /* A release. */
    :: STEP((phase[V] == rejected || phase[V] == lost) && HAS(promises[R], V),
            REMOVE(promises[R], BIT(V)))
    od
}

#if MAX_BALLOT
#define QUERY(r) STEP(IS_FENCED && !hasDenied[r] && (!cached[r] || NEVER_HELD(r, cached[r])), \
    hasDenied[r] = true; runsAgain = hasDenied[1] && hasDenied[2])

/* The sender of the forwarded command. It does not need a reply from the proposer, replica 0. */
active proctype OutcomeQuery() {
    do
    :: QUERY(1) :: QUERY(2)
    od
}
#endif
