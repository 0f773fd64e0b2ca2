package import GrepvineDistCore
import GrepvineTransport

/// State of a write on the general path. It remains after the client's reply, while
/// acknowledgements from the remaining replicas are expected.
package struct PendingWrite {
    /// The reason for a write, which determines how its outcome is handled.
    package enum Purpose {
        indirect case client(ClientWrite)
        case readRepair(ReadRepairID)
        /// The accept phase of the current Paxos round of this queue.
        case atomic(CommandQueue)
        /// A new chunk, which must be stored before its collection references it. Carries the
        /// chunk's key and the round's ballot.
        case chunk(GrepvineKey, GrepvineVersion)
        /// The write of one of a transaction's keys, or of its commit record.
        case transaction(TransactionID, isCommitted: Bool)
        /// A write that completes a committed transaction on behalf of its failed coordinator.
        case transactionRecovery(CommitRecord.ID)
        /// The deletion of an obsolete commit record or chunk. The outcome is ignored.
        case cleanup

        var kind: WriteCoordinator.Kind {
            switch self {
            case .client(let client): client.version == nil ? .new : .resent
            case .readRepair: .resent
            case .transaction(_, isCommitted: true), .transactionRecovery: .committed
            case .atomic, .chunk, .transaction, .cleanup: .new
            }
        }
    }

    var coordinator: WriteCoordinator
    /// The record in its storage encoding.
    let record: [UInt8]
    let partition: Partition
    /// The relative expiry, if one was requested. It counts from the version's timestamp.
    var ttl: Duration?
    let purpose: Purpose
    let deadline: Instant
    /// When the attempt was sent, for latency samples; nil after a retransmission.
    var startedAt: Instant?
    var hasReplied = false
    /// The Paxos ballot of the atomic command that issued the write. Promises made for this ballot
    /// do not block the write (rule C2).
    var ballot: GrepvineVersion?
    /// The base of a conditional accept, until an owner is known to have accepted it (rule C14).
    var base: GrepvineVersion?
    /// Whether a resend is scheduled, for example to replicas at which a promise blocks the write.
    var isResendScheduled = false
    /// Number of resends that have been scheduled.
    var resends = 0
    /// Whether a quorum read is in flight to determine the write's outcome.
    var isReadingOutcome = false
    /// The encoded replies to the forwarded commands that produced the record, for the replicas'
    /// `ReplyCache` (rule C6).
    var forwardedReplies: [UInt8] = []
    var admission = WriteAdmission.ordinary
    /// The nodes on which a transaction has reserved the memory for this write.
    var reservedOn: [NodeID] = []
    /// The span of a traced read repair, which ends with the outcome.
    var span: OpenSpan?
}

extension PendingWrite {
    func admission(on node: NodeID) -> WriteAdmission {
        reservedOn.contains(node) ? .reserved : admission
    }

    var messageKind: PeerMessageKind { base == nil ? .write : .acceptBatch }

    /// Encodes the message for a replica. Only the first transmission of a conditional accept has
    /// its base: a replica may have refused that one, and forgotten it in a restart.
    func messageBody(_ admission: WriteAdmission, id: UInt64, isFirst: Bool) -> [UInt8] {
        guard let base else {
            var message = WriteMessage(expected: expected, ballot: ballot)
            message.admission = admission
            message.isWeak = coordinator.isWeak
            return message.encoded(with: record, replies: forwardedReplies)
        }
        return forwardedReplies.withUnsafeBytes { replies in
            let suffix = AcceptBatchMessage.Suffix(
                admission, base: isFirst ? base : coordinator.version, replies: replies)
            var item = ByteWriter(capacity: 8 + record.count + suffix.size)
            item.write(id)
            item.write(raw: record)
            withUnsafeTemporaryAllocation(byteCount: suffix.size, alignment: 1) { bytes in
                suffix.write(at: bytes.baseAddress!)
                item.write(raw: UnsafeRawBufferPointer(bytes))
            }
            return item.bytes
        }
    }

    /// Whether the write is a read repair, which copies an existing record to a stale replica.
    var isRepair: Bool { if case .readRepair = purpose { true } else { false } }

    /// The highest stored version that the write may replace; nil for no condition.
    var expected: GrepvineVersion? { isRepair ? coordinator.version : nil }

    fileprivate var awaitedBytes: Int { hasReplied ? 0 : record.count }
}

extension Dictionary {
    /// Frees the storage left by a load spike, once the dictionary is empty.
    mutating func releaseSpareCapacity() {
        if isEmpty, capacity > 512 { self = [:] }
    }
}

/// The general-path writes in flight, by attempt ID. Their number and total size are bounded
/// (rule W6).
package struct PendingWrites {
    private var table: [UInt64: PendingWrite] = [:]
    package private(set) var bytes = 0
    /// Total size in bytes of the writes whose outcome has not been reported yet.
    package private(set) var awaitedBytes = 0

    package var count: Int { table.count }

    func hasCapacity(for record: Int, _ limits: NodeLimits) -> Bool {
        table.count < limits.maxPendingOperations && bytes + record <= limits.maxPendingBytes
    }

    mutating func releaseSpareCapacity() { table.releaseSpareCapacity() }

    /// Whether the pending writes exceed half of their maximum number or half of their maximum
    /// total size.
    func isHalfFull(_ limits: NodeLimits) -> Bool {
        table.count > limits.maxPendingOperations / 2 || bytes > limits.maxPendingBytes / 2
    }

    subscript(id: UInt64) -> PendingWrite? { table[id] }

    mutating func insert(_ write: PendingWrite, _ id: UInt64) {
        bytes += write.record.count
        awaitedBytes += write.awaitedBytes
        let replaced = table.updateValue(write, forKey: id) != nil
        invariant(!replaced, "two writes have the ID \(id)")
    }

    mutating func remove(_ id: UInt64) -> PendingWrite? {
        guard let write = table.removeValue(forKey: id) else { return nil }
        bytes -= write.record.count
        awaitedBytes -= write.awaitedBytes
        invariant(
            awaitedBytes >= 0 && awaitedBytes <= bytes && (bytes == 0 || !table.isEmpty),
            rule: "W6", "\(table.count) writes hold \(bytes) bytes, and await \(awaitedBytes)")
        return write
    }

    /// Mutates one write in place. Returns nil if the ID is unknown.
    mutating func update<Result>(
        _ id: UInt64, _ change: (inout PendingWrite) -> Result
    ) -> Result? {
        guard let index = table.index(forKey: id) else { return nil }
        awaitedBytes -= table.values[index].awaitedBytes
        defer { awaitedBytes += table.values[index].awaitedBytes }
        return change(&table.values[index])
    }

    /// The lowest timestamp of a new write that a replica may still lack; tombstone GC must stay
    /// below it. Read repairs are excluded: if GC has passed their timestamps, they are rejected.
    package var lowestTimestamp: HybridTimestamp? {
        var lowest: HybridTimestamp?
        for write in table.values where !write.isRepair {
            let timestamp = write.coordinator.version.clock
            lowest = min(lowest ?? timestamp, timestamp)
        }
        return lowest
    }

    /// Whether the outcome of any write has not been reported yet.
    var hasWaitingClients: Bool { table.values.contains { !$0.hasReplied } }

    /// The attempt IDs in ascending order, so that effects do not depend on hash order.
    var ids: [UInt64] { table.keys.sorted() }
}
