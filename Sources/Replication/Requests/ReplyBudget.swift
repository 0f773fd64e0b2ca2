package import GrepvineDataTypes
package import GrepvineDistCore

/// The memory of a node's large replies, from the start of a read until the client's socket has
/// taken the reply, and the reads that wait for a share of it (design decision 0065).
package struct ReplyBudget {
    /// Replies that are expected to be smaller than this never wait. The limits of each connection
    /// bound them.
    package static let minReplySize = 256 << 10

    /// A read that has not been started.
    package struct WaitingRead {
        package enum Work {
            case request(Request, after: Version, until: Instant)
            case transaction(Transaction)
        }

        package let work: Work
        package let id: RequestID
        package let since: Instant
    }

    /// A command on a key, for remembering the size of its reply.
    struct Read: Hashable {
        let key: Key
        let command: String
    }

    /// The expected size of a reply.
    package struct Estimate {
        package var bytes = 0
        /// The reads for which `bytes` holds only a guess.
        var guessed: [Read] = []

        package init() {}
    }

    /// The bytes in the output buffers of clients that have large replies left to read. The runtime
    /// maintains it.
    package var unsentBytes = 0
    /// The expected size of the large replies that are being computed.
    package private(set) var reservedBytes = 0
    private var reservations: [RequestID: Estimate] = [:]
    package private(set) var waiting: ArraySlice<WaitingRead> = []
    /// The number of reads that have had to wait.
    package private(set) var delayedReads: UInt64 = 0
    /// Recently measured chunked collections, because parsing a root is too slow for every read.
    var valueSizes: [Key: ValueSize] = [:]
    /// The recent reply sizes of reads whose size cannot be estimated.
    private(set) var replySizes: [Read: Int] = [:]

    package var hasWaitingReads: Bool { !waiting.isEmpty }

    package mutating func reserve(_ estimate: Estimate, for id: RequestID) {
        let previous = reservations.updateValue(estimate, forKey: id.withoutTicket)
        reservedBytes += estimate.bytes - (previous?.bytes ?? 0)
    }

    /// Ends the reservation of a request, if it has one.
    ///
    /// - Parameter replySize: The actual size of the reply; nil if the request failed.
    @inline(__always)
    package mutating func release(_ id: RequestID, replySize: Int?) {
        guard reservedBytes > 0, let estimate = reservations.removeValue(forKey: id.withoutTicket)
        else { return }
        reservedBytes -= estimate.bytes
        for read in estimate.guessed { replySizes[read] = replySize }
    }

    mutating func enqueue(_ read: WaitingRead) {
        waiting.append(read)
        delayedReads += 1
    }

    package mutating func dequeue() -> WaitingRead? {
        defer { if waiting.isEmpty { waiting = [] } }
        return waiting.popFirst()
    }

    /// Ends the reservations of a closed connection, and returns its waiting reads.
    mutating func removeAll(of session: UInt64) -> [WaitingRead] {
        for id in reservations.keys where id.session == session { release(id, replySize: nil) }
        let removed = Array(waiting.filter { $0.id.session == session })
        waiting.removeAll { $0.id.session == session }
        return removed
    }

    /// Forgets the measured sizes. Called every 100 ms, which bounds their number and their age.
    package mutating func forgetSizes() { (valueSizes, replySizes) = ([:], [:]) }
}

extension RequestID {
    fileprivate var withoutTicket: RequestID { RequestID(session: session, number: number) }
}

extension NodeLimits {
    /// The bytes of large replies at which further large reads wait: a quarter of the memory limit,
    /// but up to 64 MiB on a small node.
    package var maxReplyBytes: Int {
        let limit = maxMemory ?? 4 << 30
        return max(limit / 4, min(limit, 64 << 20))
    }

    /// The part of `maxReplyBytes` for replies that are not encoded yet.
    var maxUnencodedReplyBytes: Int { maxReplyBytes / 4 }
}

/// Admission of reads with large replies (design decision 0065). They start in the order of their
/// arrival while the `ReplyBudget` has room, and the time that they wait does not count towards
/// their timeout.
extension NodeContext {
    /// Whether a read with a large reply would start now.
    package var canStartLargeRead: Bool { !replies.budget.hasWaitingReads && hasReplyRoom }

    /// Whether a waiting read can start, in which case the runtime must call `endBatch`.
    package var canStartWaitingRead: Bool { replies.budget.hasWaitingReads && hasReplyRoom }

    private var hasReplyRoom: Bool {
        let unencoded =
            replies.budget.reservedBytes
            + replies.pendingBytes(hasEffects: !effects.isEmpty)
        return unencoded < limits.maxUnencodedReplyBytes
            && unencoded + replies.budget.unsentBytes < limits.maxReplyBytes
    }

    /// Reserves memory for the reply and returns true, or queues the work and returns false.
    package mutating func admit(
        _ work: ReplyBudget.WaitingRead.Work, _ estimate: ReplyBudget.Estimate, _ id: RequestID
    ) -> Bool {
        guard estimate.bytes >= ReplyBudget.minReplySize else { return true }
        guard canStartLargeRead || !work.mayWait else {
            replies.budget.enqueue(ReplyBudget.WaitingRead(work: work, id: id, since: now.instant))
            return false
        }
        replies.budget.reserve(estimate, for: id)
        return true
    }

    /// Fails the waiting reads of a closed connection, which releases the requests behind them.
    package mutating func cancelWaitingReads(of session: UInt64) {
        for read in replies.budget.removeAll(of: session) {
            let failure = Failure(.unavailable, "the connection was closed; nothing was executed")
            reply(.failure(failure), to: read.id)
        }
    }
}

extension ReplyBudget.WaitingRead.Work {
    /// Whether the work may start after its deadline. A request that writes must not, because its
    /// client may have given up and gone on.
    fileprivate var mayWait: Bool {
        guard case .request(.atomic(_, let command), _, _) = self else { return true }
        return !(command.batchedCommands ?? [command]).contains(where: \.mayWrite)
    }
}
