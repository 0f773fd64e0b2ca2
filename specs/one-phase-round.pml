/*
 * Model of one-phase rounds on one key, beside two-phase rounds, plain writes and copies
 * (docs/design/atomic-commands.md).
 *
 * Replicas 0 to 2 own the key. With MOVE, replica 3 replaces replica 0: epoch 1 is the joint
 * phase, and epoch 2 has the new owners. An attempt takes any unused version, which covers clock
 * skew. A conditional accept can arrive repeatedly, for as long as its connection lasts.
 * specs/README.md lists the properties, the variants that must fail, and what is left out.
 */

/* The number of attempts of all operations together, at most 4. Version 0 is the initial record. */
#ifndef VERSIONS
#define VERSIONS 3
#endif
/* Whether replica 0 may restart with an intact log, or without its state. The others are like it. */
#ifndef RESTART
#define RESTART 0
#endif
#ifndef DATA_LOSS
#define DATA_LOSS 0
#endif
#ifndef MOVE
#define MOVE 0
#endif
#define REPLICAS (3 + MOVE)

/* Sets of versions and of replicas are bit masks. */
#define BIT(n) (1 << (n))
#define HAS(set, n) (((set) >> (n)) & 1)
#define UP_TO(v) (BIT((v) + 1) - 1)
#define ABOVE(set, v) ((set) & ~UP_TO(v))
#define ADD(set, members) set = set | (members)
#define REMOVE(set, members) set = set & ~(members)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define SIZE(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))

/* The topology: the latest epoch, and the owners that replica 3 has caught up with. */
byte latestEpoch, sources;
#define OWNERS(e) ((e) == 0 -> 7 : ((e) == 1 -> 15 : 14))
#define IS_QUORUM(set, e) (SIZE((set) & OWNERS(e)) >= ((e) == 1 -> 3 : 2))

/* The replicas. The highest ballot in `promises` is promised, and the others are preempted. */
byte stored[4], promises[4], epoch[4];
/* The replicas that count towards no quorum. */
byte recovering = 8;
/* The versions that a replica has held up to the end of each epoch. */
byte history[12] = { 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0 };
#define HELD_IN(e, r) history[(e) * 4 + (r)]
#define HELD(r, v) HAS(HELD_IN(epoch[r], r), v)
#define IS_OWNER(r) HAS(OWNERS(epoch[r]), r)
#define VOTES(r) (IS_OWNER(r) && !HAS(recovering, r))

/* The attempts, by version. A write that has `ended` is no longer sent, but can still be copied. */
mtype = { unused, preparing, writing, conditional, ended, lost };
mtype phase[VERSIONS + 1] = unused;
byte ballots, base[VERSIONS + 1], sentIn[VERSIONS + 1], proposer[VERSIONS + 1];
/* The replicas that a conditional accept can still reach, and that have not refused it. */
byte inFlight[VERSIONS + 1];
/* The replicas whose promise or whose refusal the proposer has counted. */
byte replies[VERSIONS + 1];
#define IS_BALLOT(v) HAS(ballots, v)
#define PEERS(v) (OWNERS(sentIn[v]) & ~BIT(proposer[v]))

/* The faults so far, and the attempts that began before the loss of data. */
bool hasFailed;
byte beforeLoss;
/* History, used only by the assertions. */
byte chosen = 1;

hidden byte i, j, e;

/* The rules of the protocol. Each has a variant without it, which must fail. */

#ifdef NO_LOCAL_PROMISE
#define LOCAL_PROMISE(v) 0
#else
#define LOCAL_PROMISE(v) BIT(v)
#endif

#ifdef ACCEPT_DESPITE_PROMISE
#define IS_FREE(r) true
#else
#define IS_FREE(r) (promises[r] == 0)
#endif

#ifdef FORGET_REFUSALS
#define REFUSER(r) 0
#else
#define REFUSER(r) BIT(r)
#endif

#ifdef ONE_REFUSAL_DECIDES
#define IS_REFUSED(v) (replies[v] != 0)
#else
#define IS_REFUSED(v) (replies[v] == PEERS(v))
#endif

#ifdef UNLOGGED_PROMISE
#define LOGGED(r) (promises[r] & ~onePhase)
byte onePhase;
#define NOTE_ROUND(v) ADD(onePhase, BIT(v))
#else
#define LOGGED(r) promises[r]
#define NOTE_ROUND(v) skip
#endif

#ifdef RESEND_WITH_BASE
#define IS_RESENT(v) (phase[v] == conditional && proposer[v] != 0)
#else
#define IS_RESENT(v) false
#endif

#ifdef RECOVERING_REPLICA_REFUSES
#define KNOWS_HISTORY(r) true
#else
#define KNOWS_HISTORY(r) VOTES(r)
#endif

#ifdef ACCEPT_OUTLIVES_RECOVERY
#define SURVIVING(v) inFlight[v]
#else
#define SURVIVING(v) 0
#endif

#ifdef NO_EPOCH_CHECK
#define IS_CURRENT(r, v) true
#else
#define IS_CURRENT(r, v) (epoch[r] == sentIn[v])
#endif

#ifdef ONE_PHASE_WHILE_JOINT
#define HAS_PLAIN_QUORUM(r) true
#else
#define HAS_PLAIN_QUORUM(r) (epoch[r] != 1)
#endif

/* ONLY=n checks property n alone. */
#ifdef ONLY
#define PROPERTY(n, claim) assert(n != ONLY || (claim))
#else
#define PROPERTY(n, claim) assert(claim)
#endif

#define HOLDERS(e, v) (HAS(HELD_IN(e, 0), v) | HAS(HELD_IN(e, 1), v) << 1 \
    | HAS(HELD_IN(e, 2), v) << 2 | HAS(HELD_IN(e, 3), v) << 3)

inline check() {
    for (i : 1 .. VERSIONS) {
        for (e : 0 .. latestEpoch) { ADD(chosen, IS_QUORUM(HOLDERS(e, i), e) << i) }
    }
    for (i : 1 .. VERSIONS) {
        if
        :: HAS(chosen, i) && IS_BALLOT(i) ->
            PROPERTY(1, HAS(chosen, base[i]) && !ABOVE(chosen & (BIT(i) - 1), base[i]));
            PROPERTY(2, phase[i] != lost)
        :: else
        fi
    }
}

#define STEP(guard, action) d_step { guard -> action; skip }

/* A write under a ballot ends the promises up to that ballot. A plain write ends none. */
inline endPromises(r, v) { REMOVE(promises[r], (IS_BALLOT(v) -> UP_TO(v) : 0)) }

inline hold(r, v) { ADD(HELD_IN(epoch[r], r), BIT(v)); endPromises(r, v); check() }

inline store(r, v) {
    stored[r] = v;
    for (i : 1 .. v) { REMOVE(inFlight[i], BIT(r)) }
    hold(r, v)
}

/* An unconditional write or a copy arrives. Under its promise, it may be held and overwritten. */
#define ADMITS(r, v) (stored[r] < (v) && !ABOVE(promises[r], v) || promises[r] >> (v) == 1)
inline merge(r, v) {
    if
    :: stored[r] < v -> store(r, v)
    :: else -> hold(r, v)
    fi
}

inline beginRound(v, r, next) {
    phase[v] = next; ADD(ballots, BIT(v)); base[v] = stored[r]; sentIn[v] = epoch[r]
}

inline beginOnePhase(v, r) {
    beginRound(v, r, conditional);
    proposer[v] = r;
    inFlight[v] = PEERS(v);
    ADD(promises[r], LOCAL_PROMISE(v));
    NOTE_ROUND(v)
}

inline promise(r, v) { ADD(promises[r], BIT(v)); ADD(replies[v], BIT(r)) }

inline end(v, next) { phase[v] = next; replies[v] = 0; proposer[v] = 0; check() }

/* The log keeps records and promises. Refusals and connections are lost, and so are own rounds. */
inline restart(r) {
    hasFailed = true;
    promises[r] = LOGGED(r);
    for (j : 1 .. VERSIONS) {
        REMOVE(inFlight[j], BIT(r));
        ADD(inFlight[j], IS_RESENT(j) << r);
        if
        :: phase[j] == conditional && proposer[j] == r -> end(j, ended)
        :: else
        fi
    }
}

inline loseData(r) {
    restart(r);
    ADD(recovering, BIT(r)); stored[r] = 0; promises[r] = 0;
    for (i : 1 .. VERSIONS) { ADD(beforeLoss, (phase[i] != unused) << i) }
}

/* Recovery begins after the deadlines of all attempts that the previous boot took part in (R5). */
inline recover(r) {
    for (j : 1 .. VERSIONS) {
        if
        :: HAS(beforeLoss, j) ->
            inFlight[j] = SURVIVING(j);
            end(j, (phase[j] == lost -> lost : ended))
        :: else
        fi
    }
    stored[r] = MAX(stored[(r + 1) % 3], stored[(r + 2) % 3]);
    HELD_IN(0, r) = BIT(stored[r]);
    beforeLoss = 0; REMOVE(recovering, BIT(r));
    check()
}

/* The promises from before the joint phase (M3). */
#define IS_EARLY(r, v) ((v) <= VERSIONS && HAS(promises[r], v) && sentIn[(v) % (VERSIONS + 1)] == 0)
#define IS_DRAINED(r) (!IS_EARLY(r, 1) && !IS_EARLY(r, 2) && !IS_EARLY(r, 3) && !IS_EARLY(r, 4))

inline catchUp(r) {
    stored[3] = MAX(stored[3], stored[r]);
    ADD(sources, BIT(r));
    if
    :: SIZE(sources) == 2 -> sources = 0; REMOVE(recovering, 8); hold(3, stored[3])
    :: else
    fi
}

/* What a replica held in an earlier epoch matters only until the version is chosen. */
inline adopt(r) {
    HELD_IN(epoch[r] + 1, r) = HELD_IN(epoch[r], r);
    REMOVE(HELD_IN(epoch[r], r), chosen);
    epoch[r]++;
    check()
}

/* The version and the replica that a process stands for. */
#define V (_pid % VERSIONS + 1)
#define R (_pid / VERSIONS % REPLICAS)

#define REMEMBERS(r, v) (HELD(r, v) && !HAS(recovering, r))
/* A copy that a replica sent before it lost its data can arrive until it has recovered. */
#define IS_SENT(v) (phase[v] == writing || HELD(0, v) || HELD(1, v) || HELD(2, v) || HELD(3, v))

/* What can happen to version V on replica R. */
active [REPLICAS * VERSIONS] proctype Replica() {
    do
    :: STEP(phase[V] == unused && R == 0, phase[V] = writing)
    :: STEP(VOTES(R) && IS_SENT(V) && !HELD(R, V) && ADMITS(R, V), merge(R, V))

    /* A one-phase round. A query is refused like an accept, so a refusal can come at any time. */
    :: STEP(phase[V] == unused && VOTES(R) && HAS_PLAIN_QUORUM(R) && promises[R] == 0
            && stored[R] < V, beginOnePhase(V, R))
    :: STEP(HAS(inFlight[V], R) && VOTES(R) && IS_CURRENT(R, V) && stored[R] == base[V]
            && IS_FREE(R), store(R, V))
    :: STEP(phase[V] == conditional && HAS(PEERS(V) & ~replies[V], R) && KNOWS_HISTORY(R)
            && epoch[R] == sentIn[V] && !REMEMBERS(R, V),
            REMOVE(inFlight[V], REFUSER(R)); ADD(replies[V], BIT(R)))
    :: STEP(phase[V] == conditional && proposer[V] == R && IS_REFUSED(V),
            end(V, lost); REMOVE(promises[R], BIT(V)))

    /* A two-phase round, which proceeds if the members of a quorum agree. */
    :: STEP(phase[V] == unused && VOTES(R) && stored[R] < V && !ABOVE(promises[R], V),
            beginRound(V, R, preparing); promise(R, V))
    :: STEP(phase[V] == preparing && VOTES(R) && epoch[R] == sentIn[V] && stored[R] == base[V]
            && !ABOVE(promises[R], V) && !HAS(replies[V], R), promise(R, V))
    :: STEP(phase[V] == preparing && R == 0 && IS_QUORUM(replies[V], sentIn[V]), end(V, writing))
    :: STEP(phase[V] == preparing && R == 0, end(V, lost); base[V] = 0)
    :: STEP(phase[V] == lost && HAS(promises[R], V), REMOVE(promises[R], BIT(V)))
    od
}

#define ADOPT(r) STEP(epoch[r] < latestEpoch, adopt(r))
#define CATCH_UP(r) \
    STEP(epoch[r] == 1 && HAS(recovering, 3) && !HAS(sources, r) && IS_DRAINED(r), catchUp(r))

active proctype FaultsAndMove() {
    do
    :: STEP(RESTART && !hasFailed, restart(0))
    :: STEP(DATA_LOSS && !hasFailed, loseData(0))
    :: STEP(HAS(recovering, 0), recover(0))
    :: STEP(MOVE && latestEpoch == 0, latestEpoch = 1; adopt(3))
    :: STEP(latestEpoch == 1 && !HAS(recovering, 3), latestEpoch = 2)
    :: ADOPT(0) :: ADOPT(1) :: ADOPT(2) :: ADOPT(3)
    :: CATCH_UP(0) :: CATCH_UP(1) :: CATCH_UP(2)
    od
}
