/*
 * Model of a membership lease while the council changes (docs/design/topology.md).
 *
 * Members 0 to 4 are the council, and decide that member 5 replaces member 4. The new council may
 * then remove the holder of the lease, which belongs to neither and stays in the old epoch.
 *
 * Time is left out as in membership-lease.pml. specs/README.md lists what else is left out.
 */

#define OLD 31
#define NEW 47
#define MAJORITY 3
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set) \
    (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4) + HAS(set, 5))

/* The members that have accepted the change, have adopted it, and have accepted the removal. */
byte accepted;
byte adopted;
byte removing;

/* The running grants: those without a condition, and those that name the new council. */
byte plain;
byte conditional;
/* The grants without a condition that were running when their voter accepted the change. */
byte earlier;

#define GRANTS (plain | conditional)

#ifdef OLD_COUNCIL_ONLY
#define VALID GRANTS
#else
#define VALID (COUNT(GRANTS & NEW) >= MAJORITY -> GRANTS : plain)
#endif

inline finishStep() {
    assert(COUNT(removing) < MAJORITY || COUNT(VALID & OLD) < MAJORITY)
}

#define OPTION(step, n) :: d_step { step(n); finishStep() }
#define FOR_ANY_NODE(step) \
    OPTION(step, 0) OPTION(step, 1) OPTION(step, 2) OPTION(step, 3) OPTION(step, 4) OPTION(step, 5)

/* The holder ignores a grant from a later epoch. */
#define GRANT(n) !HAS(accepted | adopted, n) -> plain = plain | BIT(n)
#define GRANT_AFTER_ACCEPT(n) HAS(accepted & ~adopted, n) -> conditional = conditional | BIT(n)
#define LAPSE(n) HAS(plain, n) -> plain = plain & ~BIT(n); earlier = earlier & ~BIT(n)
#define LAPSE_CONDITIONAL(n) HAS(conditional, n) -> conditional = conditional & ~BIT(n)

#define ACCEPT(n) \
    HAS(OLD & ~adopted, n) -> accepted = accepted | BIT(n); earlier = earlier | (plain & BIT(n))
#define ADOPT(n) COUNT(accepted) >= MAJORITY -> adopted = adopted | BIT(n)

/* The removal delay covers the grants from before the change, which are not passed on. */
#define REMOVE(n) HAS(NEW & adopted & ~GRANTS, n) && earlier == 0 -> removing = removing | BIT(n)

init {
    do
    FOR_ANY_NODE(GRANT)
    FOR_ANY_NODE(GRANT_AFTER_ACCEPT)
    FOR_ANY_NODE(LAPSE)
    FOR_ANY_NODE(LAPSE_CONDITIONAL)
    FOR_ANY_NODE(ACCEPT)
    FOR_ANY_NODE(ADOPT)
    FOR_ANY_NODE(REMOVE)
    od
}
