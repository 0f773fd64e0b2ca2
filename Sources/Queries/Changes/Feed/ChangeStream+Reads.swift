import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage

/// The reads of values that a stream has in flight.
struct FeedReads {
    /// The number of reads in flight, which bounds the changes per round trip to other owners.
    static let maxConcurrent = 64
    /// The number of reads that one step begins. Local reads block the node until they are done.
    static let maxPerStep = 16
    /// The number of failures after which the read of a candidate is given up.
    static let maxAttempts = 3
    static let retryDelay = Duration.milliseconds(100)

    var pending: [UInt64: FeedCandidate] = [:]
    /// The size of the values that have been read and are not in the output yet.
    var heldBytes = 0
    /// The memory for the reads in flight, and for the results that are not counted as shared.
    private(set) var reservedBytes = 0
    /// The expected size of a value in bytes: a recent maximum, which each smaller value can halve.
    var sizeEstimate = 256 << 10
    /// The size of the last value, which is reserved for one that this node does not store.
    var lastSize = 0
    var retryAt = Instant.start
    /// Whether the current step has requested a read.
    var hasNewRequests = false

    mutating func setReservation(_ bytes: Int, of candidate: FeedCandidate) {
        reservedBytes += bytes - candidate.reservedBytes
        candidate.reservedBytes = bytes
    }

    mutating func discardValue(of candidate: FeedCandidate) {
        heldBytes -= candidate.value?.count ?? 0
        (candidate.value, candidate.payload) = (nil, nil)
        setReservation(0, of: candidate)
    }
}

/// The values of changes, which are read at ONE with the change's version as the minimum.
extension ChangeStream {
    /// Requests the reads for which the next batch has room.
    func requestReads(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        guard query.grep == nil, !isOutputFull, reads.retryAt <= context.now.instant else { return }
        let bytes = query.maxBatchBytes - outputBytes - reads.heldBytes
        let limit = min(
            bytes / reads.sizeEstimate, FeedReads.maxConcurrent,
            reads.pending.count + FeedReads.maxPerStep)
        var room = query.maxBatchEvents - output.count
        for candidate in window where candidate.stage != .dropped {
            // The first candidate is always read, because all others wait for it.
            let isFirst = candidate === window.first
            guard room > 0, isFirst || reads.pending.count < limit else { return }
            room -= 1
            guard candidate.stage == .needsRead else { continue }
            let size = bytesToRead(candidate, context, replica)
            guard isFirst || outputBytes + reads.reservedBytes + size <= query.maxBatchBytes else {
                return
            }
            guard reserve(size, mayWait: isFirst, &context) else {
                if isFirst { discardSharedValues() }
                return
            }
            reads.setReservation(size, of: candidate)
            let id = slot.nextID(&context)
            (candidate.stage, reads.pending[id], reads.hasNewRequests) = (.reading, candidate, true)
            actions.append(.read(candidate.key, atLeast: candidate.state.version, id: id))
        }
    }

    /// Returns the memory that the read of a candidate is expected to add.
    private func bytesToRead(
        _ candidate: FeedCandidate, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Int {
        let (key, version) = (candidate.key, candidate.state.version)
        if let record = context.budget.shared.record(key, version, at: context.now.wall) {
            return isStreamed ? 0 : record.value.count
        }
        guard let stored = replica.store.find(key)?.valueLength else {
            return candidate.discardedBytes ?? reads.lastSize
        }
        return max(stored, candidate.discardedBytes ?? 0)
    }

    /// Gives up the shared values behind a candidate that waits, which could otherwise deadlock.
    private func discardSharedValues() {
        for candidate in window where candidate.payload != nil {
            reads.discardValue(of: candidate)
            candidate.stage = .needsRead
        }
    }

    /// Keeps a value that has been read. It can be far larger than the reservation, and is then
    /// read again later unless there is room.
    private func keep(
        _ record: Record, for candidate: FeedCandidate, reserved: Int, _ context: inout NodeContext
    ) {
        let (size, shared, now) = (record.value.count, context.budget.shared, context.now.wall)
        let isFree = isStreamed && shared.record(record.key, record.version, at: now) != nil
        guard reads.heldBytes < query.maxBatchBytes || candidate === window.first,
            isFree || size <= reserved + reserved / 8 || reserve(size, mayWait: false, &context)
        else {
            (candidate.stage, candidate.discardedBytes) = (.needsRead, size)
            return
        }
        if size >= MemoryBudget.smallSize { candidate.payload = shared.share(valueOf: record) }
        candidate.value = candidate.payload?.bytes ?? record.value
        reads.heldBytes += size
        if !isStreamed || candidate.payload == nil { reads.setReservation(size, of: candidate) }
    }

    func finishRead(
        _ id: UInt64, _ outcome: ReadCoordinator.Outcome, _ context: inout NodeContext
    ) {
        guard let candidate = reads.pending.removeValue(forKey: id) else { return }
        let reserved = candidate.reservedBytes
        reads.setReservation(0, of: candidate)
        candidate.stage = .ready
        switch outcome {
        case .value(let record):
            candidate.state = ChangedState(
                version: record.version, kind: .set, contentType: record.contentType.unchunked,
                expiry: record.expiry)
            reads.sizeEstimate = max(record.value.count, reads.sizeEstimate / 2, 1)
            reads.lastSize = record.value.count
            guard query.includesValues, !record.contentType.isCollection else { return }
            return keep(record, for: candidate, reserved: reserved, &context)
        case .tombstone(let version):
            candidate.state = ChangedState(version: version, kind: .delete)
        case .expired(let version): candidate.state = ChangedState(version: version, kind: .expire)
        // An eviction is reported as absence once the stable point has passed it. If a flush or a
        // purged delete has removed the value instead, that follows in the source's journal.
        case .evicted, .absent: break
        case .failed(let failure): return handle(failure, of: candidate, &context)
        }
        // The key no longer belongs among the existing ones.
        if candidate.source == nil { candidate.stage = .dropped }
    }

    private func handle(
        _ failure: QuorumFailure, of candidate: FeedCandidate, _ context: inout NodeContext
    ) {
        // Only the reported version must be delivered. A later one may have been lost.
        if candidate.state.version == candidate.reported.version {
            candidate.failedReads += 1
        } else if candidate.source != nil, let topology = context.topology {
            // The inspection's replies justified the later version, and not this one (rule F3).
            noteSilentOwners(of: candidate, [], topology)
        }
        candidate.state = candidate.reported
        guard candidate.failedReads >= FeedReads.maxAttempts else {
            candidate.stage = .needsRead
            reads.retryAt = context.now.instant + FeedReads.retryDelay
            return
        }
        guard let source = candidate.source else {
            candidate.stage = .dropped
            return reportUnsearched(1, &context)
        }
        let owners = context.topology?.owners(of: Partition(of: candidate.key)) ?? []
        if failure.code == .stale, owners.allSatisfy({ context.isReachable($0) }) {
            // No owner has the version any more, so no inspection will drop it if it reappears.
            (candidate.stage, candidate.isLost) = (.dropped, true)
            reopenWindow()
        } else {
            // The cursor must not pass the entry, and the other sources must not wait for it.
            rewind(source, &context)
        }
    }
}
