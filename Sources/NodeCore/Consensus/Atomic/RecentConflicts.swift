import GrepvineDistCore

/// The keys on which one-phase rounds of this node have just met other writers
/// (docs/design/atomic-commands.md). It only chooses between correct ways to run a command.
struct RecentConflicts {
    private var keys: [KeyHash: (count: Int, until: Instant)] = [:]

    private static let capacity = 4096
    /// The number of round trips for which a conflict is remembered. The attempt after that time
    /// costs a busy key two or three.
    private static let roundTrips = 100

    var isEmpty: Bool { keys.isEmpty }

    /// The number of the key's conflicts since its first recent one.
    func count(of hash: KeyHash, now: Instant) -> Int {
        guard !isEmpty, let (count, until) = keys[hash], now < until else { return 0 }
        return count
    }

    mutating func record(_ hash: KeyHash, _ context: NodeContext) {
        let now = context.now.instant
        if count(of: hash, now: now) > 0 {
            keys[hash]?.count += 1
        } else if keys.count < Self.capacity {
            let time = min(context.quorumRoundTrip * Self.roundTrips, context.timeouts.operation)
            keys[hash] = (1, now + time)
        }
    }

    mutating func removeExpired(at now: Instant) {
        if !isEmpty { keys = keys.filter { now < $0.value.until } }
    }
}
