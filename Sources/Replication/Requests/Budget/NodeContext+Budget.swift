import GrepvineDistCore

extension NodeLimits {
    /// The limit of the `MemoryBudget` in bytes.
    package var clientMemory: Int { maxClientMemory ?? max((maxMemory ?? 4 << 30) / 4, 64 << 20) }

    /// The maximum size of a Redis command or a MULTI block in bytes.
    package var maxCommandSize: Int { min(128 << 20, max(clientMemory / 2, 2 * maxValueSize)) }

    /// The part of `clientMemory` for replies that are not encoded yet.
    var maxUnencodedReplyBytes: Int { clientMemory / 4 }
}

/// Reservations from the `MemoryBudget`.
extension NodeContext {
    package var budget: MemoryBudget {
        get { replies.budget }
        _modify { yield &replies.budget }
    }

    /// Raises the size of a holder to `bytes` and returns true, or makes the holder wait and
    /// returns false. When a waiting holder has got its memory, the node runs `continuation`.
    package mutating func reserve(
        _ bytes: Int, for holder: MemoryHolder,
        then continuation: @autoclosure () -> MemoryBudget.Continuation
    ) -> Bool {
        if budget.reserveIfPossible(bytes, for: holder) { return true }
        wait(for: bytes, holder, then: continuation())
        return false
    }

    /// Reserves memory for a reply and returns true, or queues the request and returns false.
    package mutating func admit(
        _ work: MemoryBudget.Continuation, _ estimate: ReplyEstimate, _ id: RequestID
    ) -> Bool {
        guard estimate.bytes >= budget.minLargeSize else { return true }
        // A decoded read has reserved its pages, and could deadlock if it waited again.
        if budget.bytes(of: MemoryHolder(.decoding, session: id.session)) > 0 { return true }
        let holder = MemoryHolder(.reads, id)
        replies.sizes.expect(estimate, for: holder)
        if hasFewPendingReplies { return reserve(estimate.bytes, for: holder, then: work) }
        wait(for: estimate.bytes, holder, then: work)
        return false
    }

    /// Returns whether a reply of this size may be written to a connection without a reservation.
    @inline(__always)
    package func mayReply(with bytes: Int, to session: UInt64) -> Bool {
        bytes < budget.minLargeSize || budget.hasRoom(for: MemoryHolder(.replies, session: session))
    }

    /// Releases the memory of a closed connection. Its waiting requests fail, which releases the
    /// requests behind them.
    package mutating func releaseMemory(of session: UInt64) {
        guard !configuration.plantedBugs.contains(.unreleasedClientMemory) else { return }
        let failure = Failure(.unavailable, "the connection was closed; nothing was executed")
        for waiter in budget.releaseAll(of: session) {
            switch waiter.continuation {
            case .request(_, let id, _, _), .transaction(_, let id):
                reply(.failure(failure), to: id)
            case .effect, .event: break
            }
        }
        replies.sizes.sessionClosed(session)
        replies.sessionsWithoutDeadlines.remove(session)
    }

    /// Whether the replies that the runtime has not yet taken, and therefore not counted, are few.
    var hasFewPendingReplies: Bool {
        replies.pendingBytes(hasEffects: !effects.isEmpty) < budget.limit / 8
    }

    mutating func wait(
        for bytes: Int, _ holder: MemoryHolder, then continuation: MemoryBudget.Continuation
    ) {
        budget.enqueue(
            MemoryBudget.Waiter(
                holder: holder, bytes: bytes, continuation: continuation, since: now.instant))
    }
}
