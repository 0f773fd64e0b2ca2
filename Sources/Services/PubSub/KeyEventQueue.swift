import GrepvineDistCore
import GrepvineNodeCore

/// A keyspace notification that has not been published yet.
struct KeyEvent {
    let key: GrepvineKey
    let partition: Partition
    /// The name, such as `lpop`; nil if the commands that have changed the key are unknown.
    let name: String?
}

/// The changes of keys that wait to become keyspace notifications.
///
/// Every owner of a key sees a change, but only the partition's master publishes it. The others
/// keep it until the master must have done so, and a successor publishes what is left (rule I5).
struct KeyEventQueue {
    /// A bounded list of changes with the times at which they were stored, oldest first.
    private struct Events {
        var items: [(change: KeyEvent, at: Instant)] = []
        var keyBytes = 0
        /// When a change last did not fit.
        var overflowedAt: Instant?

        var isFull: Bool { items.count >= 10_000 || keyBytes >= 8 << 20 }

        mutating func append(_ change: KeyEvent, at time: Instant) {
            guard !isFull else {
                overflowedAt = time
                return
            }
            items.append((change, time))
            keyBytes += change.key.bytes.count
        }

        mutating func removeAll(before time: Instant) {
            let old = items.prefix { $0.at < time }
            keyBytes -= old.reduce(0) { $0 + $1.change.key.bytes.count }
            items.removeFirst(old.count)
            invariant(
                items.isEmpty ? keyBytes == 0 : keyBytes >= 0, rule: "W6",
                "\(items.count) events hold \(keyBytes) bytes")
            if overflowedAt ?? time < time { overflowedAt = nil }
        }
    }

    private var own = Events()
    /// The changes that were left to other masters.
    private var delegated: [NodeID: Events] = [:]
    private var hasLoss = false
    /// The epoch of the last review.
    private var epoch: UInt64 = 0

    var isFull: Bool { own.isFull }

    /// - Parameter isStale: Whether repair has brought the change late or without its events.
    mutating func add(
        _ change: KeyEvent, isStale: Bool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let master = context.master(of: change.partition, replica) else { return }
        if isStale {
            // A master that gets a record by repair has missed the write, and the other owners
            // have relied on it. Publishing the copy would announce a change from long ago.
            if master == context.id, replica.isInSync { hasLoss = true }
        } else if master == context.id {
            own.append(change, at: context.now.instant)
        } else {
            delegated[master, default: Events()].append(change, at: context.now.instant)
        }
    }

    /// Records that the store has dropped changes of these partitions.
    mutating func recordOverflow(
        in partitions: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for partition in partitions.elements where !hasLoss {
            hasLoss = context.master(of: partition, replica) == context.id
        }
    }

    /// Forgets the changes that their masters must have published, and takes over those that a
    /// former master may not have. Must be called periodically, and after each new topology.
    mutating func review(_ context: NodeContext, _ replica: LocalReplica) {
        let now = context.now.instant
        let isNewTopology = exchange(&epoch, with: context.epoch) != context.epoch
        for master in delegated.keys.sorted() {
            guard var events = delegated.removeValue(forKey: master) else { continue }
            // A frame shows that the master was running for long enough after a change.
            events.removeAll(
                before: (context.peers[master]?.lastFrameAt ?? now) - context.timeouts.retry)
            let hasFailed = context.availability(of: master, replica) != .inSync
            if hasFailed, events.overflowedAt.take() != nil { hasLoss = true }
            if hasFailed || isNewTopology { takeOver(&events, from: master, context, replica) }
            if !events.items.isEmpty || events.overflowedAt != nil { delegated[master] = events }
        }
    }

    /// Removes the changes that have another master now, and keeps its own among them.
    private mutating func takeOver(
        _ events: inout Events, from former: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let items = events.items
        events = Events(overflowedAt: events.overflowedAt)
        for (change, time) in items {
            let master = context.master(of: change.partition, replica)
            if master == former {
                events.append(change, at: time)
            } else if master == context.id {
                own.append(change, at: time)
            }
        }
    }

    /// Removes and returns the changes that this node must publish.
    mutating func takeChanges() -> [KeyEvent] {
        defer { own = Events(overflowedAt: own.overflowedAt) }
        if own.items.contains(where: { $0.change.name == nil }) { hasLoss = true }
        return own.items.map(\.change)
    }

    /// Returns whether a notification was lost since the last call.
    mutating func takeLoss() -> Bool {
        defer {
            hasLoss = false
            own.overflowedAt = nil
        }
        return hasLoss || own.overflowedAt != nil
    }
}
