import GrepvineDistCore
import GrepvineNodeCore

/// A tracker's streams of registrations to the owners, and the heartbeats that confirm them (rule
/// I3).
///
/// The messages of a stream are numbered in both directions. After any gap the stream is replaced,
/// and all keys are registered again.
struct OwnerStreams {
    /// A heartbeat, and the partitions whose keys had all been registered before it.
    private struct Coverage {
        let heartbeat: UInt64
        var partitions: PartitionSet
    }

    private struct Stream {
        /// The next message. Its sequence number is that of the last one until it is sent.
        var next: TrackMessage
        var nextSize = 0
        var received: UInt64 = 0
        /// The partitions whose keys the owner has, as far as it owns them.
        var registered = PartitionSet()
        var unanswered: [Coverage] = []
        /// The latest heartbeat that was answered, with the partitions that the owner confirmed.
        var confirmed: Coverage?
        /// Whether the owner may have had changes to report before this stream began.
        let followsGap: Bool

        /// Notes that the keys of the partitions must be registered again.
        mutating func forget(_ partitions: PartitionSet) {
            registered.subtract(partitions)
            confirmed?.partitions.subtract(partitions)
            for index in unanswered.indices { unanswered[index].partitions.subtract(partitions) }
        }
    }

    /// The result of checking a message from an owner.
    enum Receipt {
        case ignored, accepted
        /// The first message of a stream that may have missed changes.
        case acceptedAfterGap
        /// The stream has a gap and was closed.
        case broken
    }

    /// The number of heartbeats that can still be answered.
    private static let maxHeartbeats = 16
    /// The number of keys after which a stream postpones further partitions to the next heartbeat.
    private static let keysPerHeartbeat = 8192

    private var streams: [NodeID: Stream] = [:]
    /// The times that the latest heartbeats prove when they are answered, oldest first.
    private var times: [Instant] = []
    private var lastHeartbeat: UInt64 = 0
    private var prefixes: [[UInt8]] = []

    /// Whether a quorum of the partition's owners can confirm registrations.
    static func canConfirm(_ partition: Partition, _ context: NodeContext) -> Bool {
        guard let topology = context.topology else { return false }
        return topology.owners(of: partition).count { isConnected($0, context) }
            >= topology.repliesNeeded(at: .quorum, for: partition)
    }

    private static func isConnected(_ node: NodeID, _ context: NodeContext) -> Bool {
        node == context.id || context.peers[node]?.isConnected == true
    }

    /// Opens the missing streams, continues their registrations, and sends a heartbeat on each.
    mutating func sendHeartbeat(_ table: TrackedKeys<TrackedEntry>, _ context: NodeContext) {
        let followsGap = lastHeartbeat > 0
        lastHeartbeat += 1
        times = times.suffix(Self.maxHeartbeats - 1) + [context.now.instant]
        let members = (context.topology?.members ?? []).map(\.id)
        streams = streams.filter { members.contains($0.key) }
        for node in members where Self.isConnected(node, context) {
            if streams[node] == nil {
                let first = TrackMessage(stream: context.nextID(), prefixes: prefixes)
                streams[node] = Stream(next: first, followsGap: followsGap)
            }
            registerPartitions(of: table, with: node, context)
            guard var stream = streams.removeValue(forKey: node) else { continue }
            stream.unanswered =
                stream.unanswered.suffix(Self.maxHeartbeats - 1)
                + [Coverage(heartbeat: lastHeartbeat, partitions: stream.registered)]
            stream.next.heartbeat = lastHeartbeat
            streams[node] = stream
            send(to: node, context)
        }
    }

    /// Queues the registration of a new key for its owners.
    mutating func register(_ key: VersionedKey, _ context: NodeContext) {
        let partition = Partition(of: key.key)
        for node in context.topology?.owners(of: partition) ?? []
        where streams[node]?.registered.contains(partition) == true {
            if context.hasCapacity(toSendTo: node) {
                add(key, for: node, context)
            } else {
                streams[node]?.forget(PartitionSet([partition]))
            }
        }
    }

    /// Limits what the heartbeats so far can prove, because they do not cover a read that began at
    /// `time`.
    mutating func limitHeartbeats(to time: Instant) {
        for index in times.indices.reversed() {
            guard times[index] > time else { return }
            times[index] = time
        }
    }

    /// Registers the keys of partitions again, because their owners have changed (rule M1).
    mutating func forget(_ partitions: PartitionSet) {
        for node in streams.keys.sorted() { streams[node]?.forget(partitions) }
    }

    /// Asks all owners for the changes of the names with these prefixes.
    mutating func subscribe(to new: [[UInt8]], _ context: NodeContext) {
        guard new != prefixes else { return }
        prefixes = new
        for node in streams.keys.sorted() {
            streams[node]?.next.prefixes = new
            send(to: node, context)
        }
    }

    mutating func send(_ context: NodeContext) {
        for node in streams.keys.sorted() where streams[node]?.next.keys.isEmpty == false {
            send(to: node, context)
        }
    }

    /// Checks the number of a message and records its answer to a heartbeat. The caller must apply
    /// the items of an accepted message before it calls `confirmedAt`.
    mutating func receive(_ message: InvalidateMessage, from node: NodeID) -> Receipt {
        guard streams[node]?.next.stream == message.stream,
            var stream = streams.removeValue(forKey: node)
        else { return .ignored }
        guard message.sequence == stream.received + 1 else { return .broken }
        stream.received += 1
        if let partitions = message.confirmed,
            let index = stream.unanswered.firstIndex(where: { $0.heartbeat == message.heartbeat })
        {
            stream.confirmed = stream.unanswered[index]
            stream.confirmed?.partitions.formIntersection(partitions)
            stream.unanswered.removeFirst(index + 1)
        }
        streams[node] = stream
        return stream.received == 1 && stream.followsGap ? .acceptedAfterGap : .accepted
    }

    /// Returns a function that gives the latest time at which a quorum of a partition's owners had
    /// nothing newer than its registered keys, or nil if no quorum has confirmed them.
    func confirmedAt(in topology: Topology) -> (Partition) -> Instant? {
        let answers = topology.members.map { member -> (PartitionSet, Instant)? in
            guard let confirmed = streams[member.id]?.confirmed else { return nil }
            let index = times.count - 1 - Int(lastHeartbeat - confirmed.heartbeat)
            return index >= 0 ? (confirmed.partitions, times[index]) : nil
        }
        return { partition in
            let times = topology.ownerIndexes(of: partition).compactMap { owner in
                answers[Int(owner)].flatMap { $0.0.contains(partition) ? $0.1 : nil }
            }
            let needed = topology.repliesNeeded(at: .quorum, for: partition)
            guard times.count >= needed else { return nil }
            let time = times.sorted()[times.count - needed]
            costlyInvariant(
                times.count { $0 >= time } * 2 > topology.ownerIndexes(of: partition).count,
                rule: "I3", "no majority has confirmed the keys of \(partition)")
            return time
        }
    }

    private mutating func registerPartitions(
        of table: TrackedKeys<TrackedEntry>, with node: NodeID, _ context: NodeContext
    ) {
        guard let registered = streams[node]?.registered, registered.count < Partition.count,
            let topology = context.topology
        else { return }
        var budget = Self.keysPerHeartbeat
        for partition in Partition.all where !registered.contains(partition) {
            if !table.isEmpty(partition), topology.isOwner(node, of: partition) {
                guard budget > 0, context.hasCapacity(toSendTo: node) else { continue }
                for key in table.keys(in: partition) {
                    guard let registration = table[key]?.registration(of: key) else { continue }
                    add(registration, for: node, context)
                    budget -= 1
                }
            }
            streams[node]?.registered.insert(partition)
        }
    }

    private mutating func add(_ key: VersionedKey, for node: NodeID, _ context: NodeContext) {
        streams[node]?.next.keys.append(key)
        streams[node]?.nextSize += key.size
        if streams[node]?.nextSize ?? 0 > TrackMessage.maxSize { send(to: node, context) }
    }

    private mutating func send(to node: NodeID, _ context: NodeContext) {
        guard var message = streams[node]?.next else { return }
        message.sequence += 1
        streams[node]?.next = TrackMessage(stream: message.stream, sequence: message.sequence)
        streams[node]?.nextSize = 0
        guard !context.send(message, 0, to: node) else { return }
        streams[node] = nil
        context.metrics.tracking.brokenStreams += 1
    }
}
