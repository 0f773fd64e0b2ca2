/*
 * Model of the membership leases of a cache (docs/design/topology.md).
 *
 * The council has five members. Members 0 and 1 are two owners of a key, and so a quorum. The
 * others may remove them, reset the partition and delete the key. Any member may restart without
 * its state, and then takes the old topology from a removed member.
 *
 * A step delivers one message, and no step has to happen, so who reaches whom changes freely. Time
 * is left out: a grant may end at any step, and ends for its voter no sooner than for its holder.
 * specs/README.md lists the properties, the variants that must fail, and what is left out.
 */

#ifndef RESTARTS
#define RESTARTS 3
#endif

#define ALL 31
#define MAJORITY 3
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4))

/* The members that have their votes, have accepted the removal, and have adopted it. */
byte voters = ALL;
byte accepted;
byte adopted;
byte restarts;

/* The round in progress: its accepts, and the members that restarted during it. */
byte accepts;
byte restartedInRound;
bool wasRemoved;

/* For each of the two owners, the voters whose grants are still running. */
byte renewals[2];
/* The members that do not know of their running grants. */
byte forgotten;
/* The owners that hold a lease, and those that have the record from before the removal. */
byte leases = 3;
byte records = 3;
/*
 * For each owner that has the record: the voters that are in the same boot as when it last held a
 * lease, and the running grants from those boots. It knows more boots here than a real owner does.
 */
byte sameBoot[2];
byte sameBootRenewals[2];

/* The rules of the protocol. Each has a variant without it, which must fail. */

#ifdef GRANT_WITHOUT_VOTES
#define IS_GRANTOR(n) true
#else
#define IS_GRANTOR(n) HAS(voters, n)
#endif

#ifdef GRANT_AFTER_ACCEPT
#define KNOWS_REMOVAL(n) HAS(adopted, n)
#else
#define KNOWS_REMOVAL(n) HAS(accepted | adopted, n)
#endif

#ifdef ACCEPT_DESPITE_GRANTS
#define HAS_GRANTED(n) false
#else
/* A member always grants its own lease. */
#define HAS_GRANTED(n) (n < 2 || HAS((renewals[0] | renewals[1]) & ~forgotten, n))
#endif

#ifdef FORGET_GRANTS
#define FORGOTTEN_AFTER_RESTART(n) (forgotten | BIT(n))
#else
/* A member waits for the length of a lease after its start. */
#define FORGOTTEN_AFTER_RESTART(n) 0
#endif

#if defined(ANY_BOOT)
#define MAY_CONTINUE(m) HAS_MAJORITY(m, renewals)
#elif defined(ONE_SAME_BOOT)
#define MAY_CONTINUE(m) (HAS_MAJORITY(m, renewals) && sameBootRenewals[m] != 0)
#else
#define MAY_CONTINUE(m) HAS_MAJORITY(m, sameBootRenewals)
#endif

#ifdef SAME_BOOTS_IN_TURN
#define SAME_BOOT_AFTER_LAPSE(m, n) sameBootRenewals[m]
#else
#define SAME_BOOT_AFTER_LAPSE(m, n) (sameBootRenewals[m] & ~BIT(n))
#endif

#define SUPPORTS(n) (IS_GRANTOR(n) && !KNOWS_REMOVAL(n))
#define HAS_MAJORITY(m, grants) (COUNT(grants[m]) + SUPPORTS(m) >= MAJORITY)

/* An owner that has the record gets its next lease from CONTINUE, or after DROP. */
inline updateLease(m) {
    if
    :: !HAS_MAJORITY(m, renewals) -> leases = leases & ~BIT(m)
    :: else -> leases = leases | (BIT(m) & ~records)
    fi;
    if
    :: !HAS(records, m) -> sameBoot[m] = 0; sameBootRenewals[m] = 0
    :: HAS(records & leases, m) -> sameBoot[m] = voters; sameBootRenewals[m] = renewals[m]
    :: else
    fi
}

inline finishStep() {
    updateLease(0);
    updateLease(1);
    /* Property 1: the removed owners are no quorum while any member serves the new topology. */
    assert(adopted == 0 || leases != 3);
    /* Property 2: neither serves the deleted record again. */
    assert(!wasRemoved || (leases & records) == 0);
    /* Property 3: an outage without a restart erases nothing. */
    assert(restarts > 0 || records == 3)
}

#define OPTION(step, n) :: d_step { step(n); finishStep() }
#define FOR_ANY_NODE(step) \
    OPTION(step, 0) OPTION(step, 1) OPTION(step, 2) OPTION(step, 3) OPTION(step, 4)

#define GRANT(m, n) \
    m != n && SUPPORTS(n) -> \
    renewals[m] = renewals[m] | BIT(n); \
    sameBootRenewals[m] = (sameBootRenewals[m] & ~BIT(n)) | (sameBoot[m] & BIT(n))
#define GRANT_FIRST(n) GRANT(0, n)
#define GRANT_SECOND(n) GRANT(1, n)

#define LAPSE(m, n) \
    HAS(renewals[m], n) -> \
    renewals[m] = renewals[m] & ~BIT(n); sameBootRenewals[m] = SAME_BOOT_AFTER_LAPSE(m, n)
#define LAPSE_FIRST(n) LAPSE(0, n)
#define LAPSE_SECOND(n) LAPSE(1, n)

/* An owner may wait for any time before it drops its records. */
#define IS_SUSPENDED(m) HAS(records & ~leases, m)
#define CONTINUE(m) IS_SUSPENDED(m) && MAY_CONTINUE(m) -> leases = leases | BIT(m)
#define DROP(m) \
    IS_SUSPENDED(m) && HAS_MAJORITY(m, renewals) && !MAY_CONTINUE(m) -> records = records & ~BIT(m)

/* Phase 1 only rules out other proposals, so it is left out. */
#define ACCEPT(n) \
    HAS(voters & ~adopted, n) && !HAS_GRANTED(n) -> \
    accepted = accepted | BIT(n); accepts = accepts | BIT(n)
#define ADOPT(n) \
    n >= 2 && (COUNT(accepts) >= MAJORITY || adopted != 0) -> \
    adopted = adopted | BIT(n); wasRemoved = true

#define RESTART(n) restarts < RESTARTS -> restart(n)
inline restart(n) {
    restarts++;
    voters = voters & ~BIT(n);
    accepted = accepted & ~BIT(n);
    adopted = adopted & ~BIT(n);
    records = records & ~BIT(n);
    sameBoot[0] = sameBoot[0] & ~BIT(n);
    sameBoot[1] = sameBoot[1] & ~BIT(n);
    restartedInRound = restartedInRound | BIT(n);
    forgotten = FORGOTTEN_AFTER_RESTART(n);
    if
    :: n < 2 -> renewals[n % 2] = 0
    :: else
    fi
}

/*
 * A restarted member reads the register after the round has ended (rule M4). It needs three voters
 * or all members in the old epoch, and learns of the proposal unless three voters lack it.
 */
#define OLD_VOTERS (voters & ~adopted)
#define READ(n) \
    !HAS(voters | restartedInRound, n) && (COUNT(OLD_VOTERS) >= MAJORITY || adopted == 0) -> \
    accepted = accepted | (accepted != 0 && COUNT(OLD_VOTERS & ~accepted) < MAJORITY) << n; \
    voters = voters | BIT(n)

init {
    d_step { renewals[0] = ALL & ~1; renewals[1] = ALL & ~2; finishStep() }
    do
    FOR_ANY_NODE(GRANT_FIRST)
    FOR_ANY_NODE(GRANT_SECOND)
    FOR_ANY_NODE(LAPSE_FIRST)
    FOR_ANY_NODE(LAPSE_SECOND)
    OPTION(CONTINUE, 0) OPTION(CONTINUE, 1)
    OPTION(DROP, 0) OPTION(DROP, 1)
    FOR_ANY_NODE(ACCEPT)
    FOR_ANY_NODE(ADOPT)
    FOR_ANY_NODE(RESTART)
    FOR_ANY_NODE(READ)
    /* The round times out. */
    :: d_step { accepts = 0; restartedInRound = 0 }
    od
}
