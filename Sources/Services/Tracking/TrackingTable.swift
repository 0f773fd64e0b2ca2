import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineStorage
import GrepvineTransport

/// The owner's side of client-side caching (docs/design/client.md). It remembers which nodes hold
/// which state of a key, and invalidates a registration as soon as the local replica contradicts it
/// (rule I2).
package struct TrackingTable: ~Copyable {
    private let inPlace = InPlace()
    /// The registration of one key by one tracker.
    private struct Registration {
        let node: NodeID
        /// The stream that made the registration. Those of replaced streams have no effect.
        let stream: UInt64
        let state: KeyState
        let waitingSince: GrepvineTime?
    }

    /// The state of the messages from and to one tracker.
    private struct Stream {
        var received: UInt64 = 0
        var lastHeard: Instant
        var prefixes: [[UInt8]] = []
        /// The next message. Its sequence number is that of the last one until it is sent.
        var next: InvalidateMessage
        var nextSize = 0
        /// The latest heartbeat that has no answer yet, and the epoch in which it was sent.
        var heartbeat: (number: UInt64, epoch: UInt64)?
    }

    /// How long a stream is kept without a message from its tracker.
    private static let streamTimeout = Duration.seconds(5)

    private var table = TrackedKeys<[Registration]>()
    /// The number of registrations in the table, over all keys.
    private var registrationCount = 0
    private var streams: [NodeID: Stream] = [:]
    /// The trackers that have prefixes, in ascending order.
    private var broadcastTrackers: [NodeID] = []
    /// The partitions whose registrations have all been checked by a replica that counts towards
    /// quorums. Any other replica may lack a key only because it is still being copied.
    private var checked = PartitionSet()
    /// Whether `send` has work to do.
    package private(set) var hasOutput = false

    package init() {}

    package var count: Int { table.count }
    package var bytes: Int { table.bytes + registrationCount * MemoryLayout<Registration>.stride }

    package mutating func handle(
        _ message: TrackMessage, _ envelope: MessageEnvelope, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let node = envelope.sender
        let now = context.now.instant
        if message.sequence == 1, streams[node]?.next.stream != message.stream {
            streams[node] = Stream(lastHeard: now, next: InvalidateMessage(stream: message.stream))
            updateBroadcast(replica)
        }
        guard streams[node]?.next.stream == message.stream,
            streams[node]?.received == message.sequence &- 1
        else {
            _ = context.send(InvalidateMessage(stream: message.stream), 0, to: node)
            return
        }
        streams[node]?.received += 1
        streams[node]?.lastHeard = now
        if let prefixes = message.prefixes {
            streams[node]?.prefixes = prefixes
            updateBroadcast(replica)
        }
        for item in message.keys {
            let registration = Registration(
                node: node, stream: message.stream, state: item.state,
                waitingSince: item.waitingSince)
            register(item.key, registration, context, replica)
        }
        guard message.heartbeat != 0 else { return }
        streams[node]?.heartbeat = (message.heartbeat, envelope.header.epoch)
        hasOutput = true
    }

    /// Invalidates the registrations that the changes contradict, and reports the changes to the
    /// trackers that have a matching prefix.
    package mutating func apply(
        _ batch: KeyChangeBuffer.Batch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !streams.isEmpty else { return }
        for change in batch.changes {
            if table.count > 0 { check(change.key, context, replica) }
            if !broadcastTrackers.isEmpty, !batch.hasFlush { report(change, context, replica) }
        }
        guard batch.droppedCount > 0 || batch.hasFlush else { return }
        var isIncomplete = batch.hasFlush
        for partition in batch.hasFlush ? Array(Partition.all) : batch.incomplete.elements {
            for key in table.keys(in: partition) { check(key, context, replica) }
            isIncomplete = isIncomplete || replica.state(of: partition, context).countsForQuorum
        }
        for node in broadcastTrackers where isIncomplete { markIncomplete(node) }
    }

    /// Sends the invalidations and answers the heartbeats. All changes must have been applied,
    /// because an answer confirms the registrations that have not been invalidated (rule I3).
    package mutating func send(_ context: NodeContext, _ replica: LocalReplica) {
        guard hasOutput else { return }
        if streams.values.contains(where: { $0.heartbeat != nil }) {
            checkNewPartitions(context, replica)
        }
        for node in streams.keys.sorted() {
            if let (number, epoch) = streams[node]?.heartbeat {
                let confirmed =
                    epoch == context.epoch
                    ? checked
                    : PartitionSet(
                        checked.elements.filter { context.admits(epoch: epoch, for: $0) })
                streams[node]?.heartbeat = nil
                streams[node]?.next.heartbeat = number
                streams[node]?.next.confirmed = confirmed
            }
            send(to: node, context)
        }
        hasOutput = false
    }

    /// Forgets the trackers that have stopped sending heartbeats.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard !streams.isEmpty else { return }
        let limit = context.now.instant - Self.streamTimeout
        streams = streams.filter { $0.value.lastHeard > limit }
        updateBroadcast(replica)
        guard streams.isEmpty else { return evictExcess(context, replica) }
        table = TrackedKeys()
        registrationCount = 0
        replica.keyChanges.unwatchAll()
    }

    private mutating func register(
        _ key: GrepvineKey, _ registration: Registration, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let added: Int? = table.update(key) { registrations in
            let count = registrations.count
            registrations.removeAll { $0.node == registration.node }
            registrations.append(registration)
            return registrations.count - count
        }
        registrationCount += added ?? 1
        if added == nil {
            table.insert([registration], for: key)
            replica.keyChanges.watch(replica.store.hash(of: key))
        }
        check(key, context, replica)
        costlyInvariant(
            !registration.state.exists
                || replica.store.find(key)?.version ?? .zero <= registration.state.version
                || table[key]?.contains { $0.node == registration.node } != true, rule: "I2",
            "\(registration.state.version) stays registered, although the owner has a newer version"
        )
        invariant(
            registrationCount >= table.count, rule: "I2",
            "\(table.count) keys have only \(registrationCount) registrations")
        evictExcess(context, replica)
    }

    private mutating func evictExcess(_ context: NodeContext, _ replica: LocalReplica) {
        let limit = min(context.limits.maxTrackingMemory, context.memoryShare)
        while bytes > limit, let oldest = table.oldest {
            context.metrics.tracking.evictions += 1
            invalidate(oldest, cause: .zero, context, replica) { _ in true }
        }
    }

    /// Compares a key's registrations with the local replica.
    private mutating func check(
        _ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let record = replica.store.find(key) else {
            let partition = Partition(of: key)
            guard replica.state(of: partition, context).countsForQuorum else {
                return checked.remove(partition)
            }
            return invalidate(key, cause: .zero, context, replica) { $0.exists }
        }
        // A replica with an older version is behind. It checks again when its record changes.
        let version = record.version
        let exists = !record.isTombstone
        invalidate(key, cause: version, context, replica) { held in
            version > held.version
                ? exists || held.exists : version == held.version && held.exists && !exists
        }
    }

    /// Brings `checked` up to date with the states of the partitions.
    private mutating func checkNewPartitions(_ context: NodeContext, _ replica: LocalReplica) {
        let current = replica.quorumPartitions(context)
        var added = current
        added.subtract(checked)
        for partition in added.elements {
            for key in table.keys(in: partition) { check(key, context, replica) }
        }
        checked = current
    }

    private mutating func invalidate(
        _ key: GrepvineKey, cause: GrepvineVersion, _ context: NodeContext, _ replica: LocalReplica,
        where isOutdated: (KeyState) -> Bool
    ) {
        guard let registrations = table[key],
            registrations.contains(where: { isOutdated($0.state) })
        else {
            return
        }
        for registration in registrations
        where isOutdated(registration.state)
            && streams[registration.node]?.next.stream == registration.stream
        {
            let held = VersionedKey(key: key, state: registration.state)
            let newer = cause > registration.state.version ? cause : .zero
            let rank = registrations.count { other in
                guard let since = registration.waitingSince, let earlier = other.waitingSince else {
                    return false
                }
                return (earlier, other.node) < (since, registration.node)
            }
            add(
                .invalidated(held, cause: newer, rank: UInt8(clamping: rank)), size: held.size,
                for: registration.node, context)
        }
        let remaining = registrations.filter { !isOutdated($0.state) }
        registrationCount -= registrations.count - remaining.count
        if remaining.isEmpty {
            table.remove(key)
            replica.keyChanges.unwatch(replica.store.hash(of: key))
        } else {
            table.update(key) { $0 = remaining }
        }
    }

    private mutating func report(
        _ change: KeyChange, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard change.kind != .absentKeyDeleted, !TagKey.contains(change.key.bytes),
            replica.state(of: change.partition, context).countsForQuorum
        else { return }
        let item: InvalidateMessage.Item =
            change.kind == .expired || change.kind == .removed
            ? .removed(change.key, change.version) : .written(change.key, change.version)
        for node in broadcastTrackers
        where change.key.hasName(startingWithAnyOf: streams[node]?.prefixes ?? []) {
            // These messages must not take the space that replication needs.
            if context.hasCapacity(toSendTo: node) {
                add(item, size: change.key.bytes.count + 20, for: node, context)
            } else {
                markIncomplete(node)
            }
        }
    }

    private mutating func markIncomplete(_ node: NodeID) {
        streams[node]?.next.isIncomplete = true
        hasOutput = true
    }

    private mutating func add(
        _ item: InvalidateMessage.Item, size: Int, for node: NodeID, _ context: NodeContext
    ) {
        streams[node]?.next.items.append(item)
        streams[node]?.nextSize += size
        hasOutput = true
        if streams[node]?.nextSize ?? 0 > TrackMessage.maxSize { send(to: node, context) }
    }

    /// Sends the next message of a stream. If it is lost, the tracker finds a gap in the numbers.
    private mutating func send(to node: NodeID, _ context: NodeContext) {
        guard var message = streams[node]?.next, !message.isEmpty else { return }
        message.sequence += 1
        streams[node]?.next = InvalidateMessage(stream: message.stream, sequence: message.sequence)
        streams[node]?.nextSize = 0
        _ = context.send(message, 0, to: node)
    }

    private mutating func updateBroadcast(_ replica: LocalReplica) {
        broadcastTrackers = streams.filter { !$0.value.prefixes.isEmpty }.keys.sorted()
        replica.keyChanges.setFilter(
            broadcastTrackers.isEmpty ? .none : .all, for: .broadcastTracking)
    }
}

extension GrepvineKey {
    func hasName(startingWithAnyOf prefixes: [[UInt8]]) -> Bool {
        let name = bytes.dropFirst(DatabaseKeyPrefix.split(bytes.span.bytes).nameStart)
        return prefixes.contains { name.starts(with: $0) }
    }
}
