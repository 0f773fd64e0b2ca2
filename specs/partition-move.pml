/*
 * Model of one key in a partition whose owners change (docs/design/topology.md).
 *
 * There are REPLICAS owners and one spare node. A move takes two epochs. The first is joint, and
 * the second either finishes the move or aborts it. A move replaces an owner by the spare node, so
 * that a second move takes the partition back to a former owner. After a removal, a move instead
 * adds the spare node, or lets the remaining owners catch up with one another.
 *
 * A removal drops any number of owners in one epoch. They may still be running, and then serve
 * requests until they learn of that epoch.
 *
 * With DISPOSABLE, a removal may also take the only owners of a write. The partition is then reset:
 * its remaining owners drop their records, and the leases of the removed ones have expired.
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

#ifndef REMOVALS
#define REMOVALS 0
#endif

#define NODES (REPLICAS + 1)
#define NONE NODES
#define EPOCHS (2 * MOVES + REMOVALS + 1)

/* Sets of nodes and of versions are bit masks. */
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set) \
    (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4) + HAS(set, 5))
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* The topology register, with its history. */
byte epoch;
/* The established owners, and the destination of a move as a set of at most one node. */
byte owners[EPOCHS];
byte destination[EPOCHS];
bool isJoint[EPOCHS];
/* The most established owners that may lack an acknowledged write. */
byte staleOwners[EPOCHS];
byte spare = REPLICAS;
byte moves, removals;
/* The epoch of the latest reset (0 if there was none), and the nodes without a lease. */
byte resetAt;
byte expired;

#define IS_JOINT(e) isJoint[e]
#define IS_OLD_OWNER(n, e) HAS(owners[e], n)
#define IS_OWNER(n, e) HAS(owners[e] | destination[e], n)
#define MINORITY(set) ((COUNT(set) - 1) / 2)

/* The replicas. Coordinator c writes version c, and version 0 is the initial record. */
byte adopted[NODES];
byte stored[NODES];
/* The replicas on which version 0 stands for a miss, and not for the initial record. */
byte emptied;
byte promises[NODES];
/* The promises that an old owner made before it adopted the joint epoch. */
byte oldPromises[NODES];

/* The node that is catching up (NONE if all have), and the old owners that it is done with. */
byte receiver = NONE;
byte catchUpSources;

/* The node that has lost its state (NONE if none has), and the owners that it has copied from. */
byte recovering = NONE;
byte recoverySources;
byte crashes;

/* The coordinators with an operation in flight, now and ever since the latest crash. */
byte inFlight;
byte inFlightSinceCrash;

/* History, used only by the assertions. */
byte acknowledged;
bool missedFirstWrite;
byte firstWriteEpoch;

/* The rules of the protocol. Each has a variant without it, which must fail. */

#ifdef NO_EPOCH_CHECK
#define ACCEPTS_EPOCH(n, e) (adopted[n] <= (e) || IS_OWNER(n, adopted[n]))
#else
#define ACCEPTS_EPOCH(n, e) (adopted[n] <= (e))
#endif

#ifdef MAJORITY_AFTER_REMOVAL
#define OLD_QUORUM(e) (COUNT(owners[e]) / 2 + 1)
#else
/* A quorum has more owners than may be stale. */
#define OLD_QUORUM(e) (MAX(COUNT(owners[e]) / 2, staleOwners[e]) + 1)
#endif

#ifdef PLAIN_MAJORITY
#define QUORUM(e) (COUNT(owners[e] | destination[e]) / 2 + 1)
#else
/* A joint quorum contains a quorum of the old owners and a quorum of the new ones. */
#define QUORUM(e) (OLD_QUORUM(e) + COUNT(destination[e]))
#endif

#ifdef ONE_SOURCE
#define SOURCES_NEEDED 1
#else
#define SOURCES_NEEDED MIN(OLD_QUORUM(epoch), COUNT(owners[epoch] & ~BIT(receiver)))
#endif

#ifdef FORGET_REMOVALS
#define STALE_AFTER_REMOVAL(remaining) MINORITY(remaining)
#else
/* As many owners as before may be stale. */
#define STALE_AFTER_REMOVAL(remaining) staleOwners[epoch]
#endif

#ifdef COUNT_RECOVERING_OWNERS
#define INTACT(set) COUNT(set)
#else
#define INTACT(set) COUNT((set) & ~BIT(recovering))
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

#ifdef KEEP_AFTER_RESET
#define DROPS_IN(e) false
#else
#define DROPS_IN(e) ((e) == resetAt)
#endif

#ifdef NO_LEASE
#define HAS_LEASE(n) true
#else
#define HAS_LEASE(n) (!HAS(expired, n))
#endif

#define VOTES(n, e) (IS_OWNER(n, e) && n != recovering && HAS_LEASE(n) && ACCEPTS_EPOCH(n, e))

/* Expands to one option of a loop for each node. */
#define OPTION(step, n) :: d_step { n < NODES && step(n) }
#define FOR_ANY_NODE(step) \
    OPTION(step, 0) OPTION(step, 1) OPTION(step, 2) OPTION(step, 3) OPTION(step, 4) OPTION(step, 5)

/*
 * Stores a version if it is newer. An accept ends the promises at or below its ballot. A plain write
 * ends none, but needs no case of its own, because it has the lowest version here.
 */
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
        :: DROPS_IN(adopted[n]) -> erase(n); emptied = emptied | BIT(n)
        :: !DROPS_IN(adopted[n]) && !IS_OWNER(n, adopted[n]) -> erase(n)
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

/* Whether a reset has given up the first write, and the replicas report a miss. */
#define IS_GIVEN_UP (firstWriteEpoch < resetAt && routedBy >= resetAt && (replies & ~emptied) == 0)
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
        assert(!mustSeeFirstWrite || newest == 1 || IS_GIVEN_UP);
        missedFirstWrite = missedFirstWrite || (version == 2 && newest == 0);
        isWriting = true;
        replies = 0;
        newest = 0;
        mustSeeFirstWrite = false
    }
    :: atomic {
        isWriting && HAS_QUORUM ->
        acknowledged = acknowledged | BIT(version);
#ifdef DISPOSABLE
        firstWriteEpoch = (version == 1 -> routedBy : firstWriteEpoch);
#endif
        /* Property 2: no write lies between the read and the write of a compare-and-set. */
        assert(!(missedFirstWrite && HAS(acknowledged, 1) && HAS(acknowledged, 2)) || resetAt > 0);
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

/* Turns to the next established owner that has to catch up, if the move has no destination. */
inline nextReceiver(first) {
    receiver = (destination[epoch] == 0 -> first : NONE);
    do
    :: receiver < NONE && !IS_OLD_OWNER(receiver, epoch) -> receiver++
    :: else -> break
    od;
    catchUpSources = 0
}

#define CATCH_UP(n) \
    receiver != NONE && receiver != recovering && n != recovering && n != receiver && \
    IS_OLD_OWNER(n, epoch) && IS_DRAINED(n) -> catchUp(n)
inline catchUp(n) {
    adopt(receiver, epoch);
    adopt(n, epoch);
    merge(receiver, stored[n]);
    catchUpSources = catchUpSources | BIT(n);
    if
    :: COUNT(catchUpSources) == SOURCES_NEEDED -> nextReceiver(receiver + 1)
    :: else
    fi
}

/* Starts an epoch that is not joint. */
inline nextEpoch(nextOwners, nextStale) {
    owners[epoch + 1] = nextOwners;
    staleOwners[epoch + 1] = MAX(nextStale, MINORITY(owners[epoch + 1]));
    epoch++;
    receiver = NONE;
    catchUpSources = 0
}

inline beginMove(newOwners) {
    moves++;
    nextEpoch(owners[epoch], staleOwners[epoch]);
    isJoint[epoch] = true;
    destination[epoch] = newOwners
}

inline finishMove() {
    if
    :: destination[epoch] == 0 -> nextEpoch(owners[epoch], 0)
    :: destination[epoch] != 0 && COUNT(owners[epoch]) < REPLICAS ->
        spare = NONE;
        nextEpoch(owners[epoch] | destination[epoch], staleOwners[epoch])
    :: else ->
        spare = (spare + 1) % NODES;
        nextEpoch((owners[epoch] | destination[epoch]) & ~BIT(spare), staleOwners[epoch])
    fi
}

/* The owners are interchangeable, so it is enough to remove all of them up to some number. */
#define ABOVE(n) (owners[epoch] & ~(BIT(n + 1) - 1))
#define REMOVE(n) \
    removals < REMOVALS && IS_OLD_OWNER(n, epoch) && INTACT(ABOVE(n)) > staleOwners[epoch] -> \
    remove(n)
inline remove(n) {
    removals++;
    nextEpoch(ABOVE(n), STALE_AFTER_REMOVAL(ABOVE(n)))
}

#define RESET(n) \
    removals < REMOVALS && resetAt == 0 && IS_OLD_OWNER(n, epoch) && ABOVE(n) != 0 && \
    INTACT(ABOVE(n)) <= staleOwners[epoch] -> reset(n)
inline reset(n) {
    removals++;
    expired = owners[epoch] & ~ABOVE(n);
    nextEpoch(ABOVE(n), 0);
    resetAt = epoch
}

#define MAY_MOVE (!IS_JOINT(epoch) && moves < MOVES)

/* Advances the register, and lets the receivers catch up. */
proctype mover() {
    do
    :: d_step { MAY_MOVE && spare != NONE -> beginMove(BIT(spare)); receiver = spare }
    :: d_step {
        MAY_MOVE && staleOwners[epoch] > MINORITY(owners[epoch]) -> beginMove(0); nextReceiver(0)
    }
    FOR_ANY_NODE(CATCH_UP)
    :: d_step { IS_JOINT(epoch) && receiver == NONE -> finishMove() }
    /* An abort. */
    :: d_step { IS_JOINT(epoch) -> nextEpoch(owners[epoch], staleOwners[epoch]) }
    FOR_ANY_NODE(REMOVE)
#ifdef DISPOSABLE
    FOR_ANY_NODE(RESET)
#endif
    od
}

/* A node loses its state only while every acknowledged write has a second copy. */
#define CRASH(n) \
    recovering == NONE && crashes < CRASHES && COUNT(owners[epoch]) > staleOwners[epoch] + 1 -> \
    crash(n)
inline crash(n) {
    crashes++;
    recovering = n;
    erase(n);
    adopted[n] = EPOCH_AFTER_CRASH;
    inFlightSinceCrash = inFlight;
    /* A report that a receiver has already sent can still end the joint epoch. */
    catchUpSources = (n == receiver -> 0 : catchUpSources)
}

/* Recovery starts when the operations that may have counted on the node have ended. */
#define MAY_RECOVER (recovering != NONE && inFlightSinceCrash == 0)
#define RECOVER(n) \
    MAY_RECOVER && n != recovering && IS_OWNER(recovering, adopted[recovering]) && \
    IS_RECOVERY_SOURCE(n, adopted[recovering]) && ACCEPTS_EPOCH(n, adopted[recovering]) -> \
    recover(n)
inline recover(n) {
    adopt(n, adopted[recovering]);
    merge(recovering, stored[n]);
    recoverySources = recoverySources | BIT(n);
    if
    :: COUNT(recoverySources) > staleOwners[adopted[recovering]] ||
        recoverySources == (owners[adopted[recovering]] & ~BIT(recovering)) ->
        recovering = NONE;
        recoverySources = 0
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
        owners[0] = BIT(REPLICAS) - 1;
        staleOwners[0] = MINORITY(owners[0]);
        run coordinator(1);
        run coordinator(2);
        run mover();
        run crasher()
    }
}
