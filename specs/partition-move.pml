/*
 * Model of one key in a partition that moves between nodes (design decision 0070).
 *
 * There are REPLICAS + 1 nodes. In an even epoch, all but one of them own the partition. In an odd
 * (joint) epoch, all do. A joint epoch ends with the removal of an old owner, or with an abort,
 * which removes the new owner. A second move therefore takes the partition back to a former owner.
 *
 * Each step of a coordinator delivers one request to one replica. Steps interleave freely and none
 * has to happen, which covers delayed and lost messages, pauses, and restarts with an intact disk.
 * specs/README.md lists the properties, the variants that must fail, and what is left out.
 */

#ifndef REPLICAS
#define REPLICAS 3
#endif
#ifndef MOVES
#define MOVES 1
#endif
/* The number of times that a node may lose all its state. */
#ifndef CRASHES
#define CRASHES 0
#endif

#define NODES (REPLICAS + 1)
#define LAST_EPOCH (2 * MOVES)
#define MAJORITY (REPLICAS / 2 + 1)

/* Sets of nodes and of versions are bit masks. */
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4))

/* The topology register, with its history. */
byte epoch;
/* The node that is not an owner in the even epoch 2 * i, and the new owner in the next epoch. */
byte outsider[MOVES + 1];

#define IS_JOINT(e) ((e) % 2 == 1)
#define IS_OLD_OWNER(n, e) ((n) != outsider[(e) / 2])
#define IS_OWNER(n, e) (IS_JOINT(e) || IS_OLD_OWNER(n, e))
#define NEW_OWNER outsider[epoch / 2]

/* The replicas. Coordinator c writes version c, and version 0 is the initial record. */
byte adopted[NODES];
byte stored[NODES];
byte promises[NODES];
/* The promises that an old owner made before it adopted the joint epoch. */
byte oldPromises[NODES];

/* The old owners from which the new owner has caught up. */
byte catchUpSources;

/* The node that has lost its state (NODES if none), and the owners that it has copied from. */
byte recovering = NODES;
byte recoverySources;
byte crashes;

/* The coordinators with an operation in flight, now and ever since the latest crash. */
byte inFlight;
byte inFlightSinceCrash;

/* History, used only by the assertions. */
byte acknowledged;
bool missedFirstWrite;

/* The rules of the protocol. Each has a variant without it, which must fail. */

#ifdef NO_EPOCH_CHECK
#define ACCEPTS_EPOCH(n, e) (adopted[n] <= (e) || IS_OWNER(n, adopted[n]))
#else
#define ACCEPTS_EPOCH(n, e) (adopted[n] <= (e))
#endif

#ifdef PLAIN_MAJORITY
#define QUORUM(e) (IS_JOINT(e) -> NODES / 2 + 1 : MAJORITY)
#else
/* A joint quorum contains a majority of the old owners and a majority of the new ones. */
#define QUORUM(e) (IS_JOINT(e) -> MAJORITY + 1 : MAJORITY)
#endif

#ifdef ONE_SOURCE
#define IS_CAUGHT_UP (COUNT(catchUpSources) == 1)
#else
#define IS_CAUGHT_UP (COUNT(catchUpSources) == MAJORITY)
#endif

#ifdef NO_DRAIN
#define IS_DRAINED(n) true
#else
#define IS_DRAINED(n) ((adopted[n] == epoch -> oldPromises[n] : promises[n]) == 0)
#endif

#ifdef RECOVER_FROM_NEW_OWNER
#define IS_RECOVERY_SOURCE(n, e) IS_OWNER(n, e)
#else
#define IS_RECOVERY_SOURCE(n, e) IS_OLD_OWNER(n, e)
#endif

#ifdef RECOVER_IN_OLD_EPOCH
/* The node takes its topology from a peer that has missed all changes. */
#define EPOCH_AFTER_CRASH 0
#else
/* The node reads its topology from the register. */
#define EPOCH_AFTER_CRASH epoch
#endif

#define VOTES(n, e) (IS_OWNER(n, e) && n != recovering && ACCEPTS_EPOCH(n, e))

/* Expands to one option of a loop for each node. */
#define OPTION(step, n) :: d_step { n < NODES && step(n) }
#define FOR_ANY_NODE(step) \
    OPTION(step, 0) OPTION(step, 1) OPTION(step, 2) OPTION(step, 3) OPTION(step, 4)

/* Stores a version if it is newer. A write ends the promises at or below its version. */
inline merge(n, newVersion) {
    if
    :: newVersion > stored[n] ->
        stored[n] = newVersion;
        promises[n] = promises[n] & ~(BIT(newVersion + 1) - 1);
        oldPromises[n] = oldPromises[n] & promises[n]
    :: else
    fi
}

inline erase(n) {
    stored[n] = 0;
    promises[n] = 0;
    oldPromises[n] = 0
}

/* Advances a replica to an epoch. The replica drops the partition when it ceases to own it. */
inline adopt(n, newEpoch) {
    do
    :: adopted[n] < newEpoch ->
        adopted[n]++;
        oldPromises[n] = (IS_JOINT(adopted[n]) -> promises[n] : 0);
        if
        :: !IS_OWNER(n, adopted[n]) -> erase(n)
        :: else
        fi
    :: else -> break
    od;
    skip
}

/* Paxos phase 1, with the version as its ballot. */
#define PREPARE(n) \
    !isWriting && NEEDS_REPLY(n) && stored[n] < version -> prepare(n)
inline prepare(n) {
    adopt(n, routedBy);
    promises[n] = promises[n] | BIT(version);
    newest = (stored[n] > newest -> stored[n] : newest);
    replies = replies | BIT(n)
}

/* A plain write, or Paxos phase 2. */
#define WRITE(n) \
    isWriting && NEEDS_REPLY(n) && stored[n] <= version && promises[n] < BIT(version + 1) -> \
    write(n)
inline write(n) {
    adopt(n, routedBy);
    merge(n, version);
    replies = replies | BIT(n)
}

#define HAS_QUORUM (COUNT(replies) == QUORUM(routedBy))
#define NEEDS_REPLY(n) (!HAS_QUORUM && !HAS(replies, n) && VOTES(n, routedBy))

/*
 * Runs one QUORUM operation, on a node or in a client. The coordinator starts in any epoch that has
 * existed, and learns of later ones at any time or never. Version 1 is a plain write or a
 * compare-and-set. Version 2 is a compare-and-set, whose first phase also stands for a plain read.
 */
proctype coordinator(byte version) {
    byte routedBy, replies, newest;
    bool isWriting, mustSeeFirstWrite;

    atomic {
        if
        :: version == 1 -> isWriting = true
        :: mustSeeFirstWrite = HAS(acknowledged, 1)
        fi;
        inFlight = inFlight | BIT(version)
    }
    do
    FOR_ANY_NODE(PREPARE)
    FOR_ANY_NODE(WRITE)
    :: d_step {
        !isWriting && HAS_QUORUM ->
        /* Property 1: a read sees the writes that were acknowledged before it started. */
        assert(!mustSeeFirstWrite || newest == 1);
        missedFirstWrite = missedFirstWrite || (version == 2 && newest == 0);
        isWriting = true;
        replies = 0;
        newest = 0;
        mustSeeFirstWrite = false
    }
    :: atomic {
        isWriting && HAS_QUORUM ->
        acknowledged = acknowledged | BIT(version);
        /* Property 2: no write lies between the read and the write of a compare-and-set. */
        assert(!(missedFirstWrite && HAS(acknowledged, 1) && HAS(acknowledged, 2)));
        break
    }
    /* A retry in a later epoch keeps the version and counts the replies afresh. */
    :: d_step { routedBy < epoch -> routedBy++; replies = 0; newest = 0 }
    /* The timeout, which matters only to a node that waits for it. */
    :: atomic { HAS(inFlightSinceCrash, version) -> break }
    od;
    atomic {
        inFlight = inFlight & ~BIT(version);
        inFlightSinceCrash = inFlightSinceCrash & ~BIT(version);
        routedBy = 0; replies = 0; newest = 0; isWriting = false; mustSeeFirstWrite = false
    }
}

#define CATCH_UP(n) \
    IS_JOINT(epoch) && !IS_CAUGHT_UP && NEW_OWNER != recovering && n != recovering && \
    IS_OLD_OWNER(n, epoch) && IS_DRAINED(n) -> catchUp(n)
inline catchUp(n) {
    adopt(NEW_OWNER, epoch);
    adopt(n, epoch);
    merge(NEW_OWNER, stored[n]);
    catchUpSources = catchUpSources | BIT(n)
}

inline endJointEpoch(removed) {
    outsider[epoch / 2 + 1] = removed;
    epoch++;
    catchUpSources = 0
}

/* Advances the register, and lets the new owner catch up. */
proctype mover() {
    do
    :: d_step { !IS_JOINT(epoch) && epoch < LAST_EPOCH -> epoch++ }
    FOR_ANY_NODE(CATCH_UP)
    :: d_step { IS_CAUGHT_UP -> endJointEpoch((NEW_OWNER + 1) % NODES) }
    /* An abort. */
    :: d_step { IS_JOINT(epoch) -> endJointEpoch(NEW_OWNER) }
    od
}

#define CRASH(n) recovering == NODES && crashes < CRASHES -> crash(n)
inline crash(n) {
    crashes++;
    recovering = n;
    erase(n);
    adopted[n] = EPOCH_AFTER_CRASH;
    inFlightSinceCrash = inFlight;
    /* A report that the new owner has already sent can still end the joint epoch. */
    catchUpSources = (IS_JOINT(epoch) && n == NEW_OWNER && !IS_CAUGHT_UP -> 0 : catchUpSources)
}

/* Recovery starts when the operations that may have counted on the node have ended. */
#define MAY_RECOVER (recovering < NODES && inFlightSinceCrash == 0)
#define RECOVER(n) \
    MAY_RECOVER && n != recovering && IS_OWNER(recovering, adopted[recovering]) && \
    IS_RECOVERY_SOURCE(n, adopted[recovering]) && ACCEPTS_EPOCH(n, adopted[recovering]) -> \
    recover(n)
inline recover(n) {
    adopt(n, adopted[recovering]);
    merge(recovering, stored[n]);
    recoverySources = recoverySources | BIT(n);
    if
    :: COUNT(recoverySources) == REPLICAS - MAJORITY + 1 -> recovering = NODES; recoverySources = 0
    :: else
    fi
}

/* Erases one node at a time, which then recovers from the other owners (rule R5). */
proctype crasher() {
    byte next;

    do
    FOR_ANY_NODE(CRASH)
    FOR_ANY_NODE(RECOVER)
    :: d_step {
        MAY_RECOVER && adopted[recovering] < epoch ->
        next = adopted[recovering] + 1;
        adopt(recovering, next);
        next = 0;
        recoverySources = 0
    }
    od
}

init {
    atomic {
        outsider[0] = REPLICAS;
        run coordinator(1);
        run coordinator(2);
        run mover();
        run crasher()
    }
}
