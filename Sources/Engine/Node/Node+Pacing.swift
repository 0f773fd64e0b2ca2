package import GrepvineDistCore
package import GrepvineNodeCore

/// The time that front ends may spend before they yield (docs/design/node.md).
extension Node {
    /// Whether slow work must wait for the next `TimeSlice`.
    @inline(__always)
    package var isSliceOver: Bool { context.slice.isOver }

    /// Counts the evaluation of the key's value against the current `TimeSlice`.
    package func chargeSlice(forValueOf key: GrepvineKey) {
        context.slice.charge(bytes: valueLength(of: key))
    }

    /// Whether performing the pending effects takes a slice.
    @inline(__always)
    package var hasManyEffects: Bool { context.hasManyEffects }
}

/// The front ends' use of the `MemoryBudget`.
extension Node {
    package var clientMemoryBytes: Int { context.budget.bytes }

    @inline(__always)
    package var isShortOfClientMemory: Bool { context.budget.isShort }

    package var isClientMemoryNearlyFull: Bool { context.budget.isNearlyFull }

    /// The size in bytes from which a reply needs a reservation.
    @inline(__always)
    package var minReservedReplySize: Int { context.budget.minLargeSize }

    /// Returns whether a reply of this size may be written to a connection without a reservation.
    @inline(__always)
    package func mayReply(with bytes: Int, to session: UInt64) -> Bool {
        context.mayReply(with: bytes, to: session)
    }

    package func releaseMemory(of holder: MemoryHolder) { context.budget.release(holder) }

    /// Lets the writes of a connection wait for memory beyond the timeout.
    package func liftWriteDeadlines(of session: UInt64) {
        context.replies.sessionsWithoutDeadlines.insert(session)
    }

    /// Has a worker thread compute the response to `id` from a value of `bytes` bytes, once the
    /// memory for the decoded value is reserved.
    package func decode(
        _ bytes: Int, into maxBytes: Int, _ id: RequestID,
        _ work: @escaping @Sendable () -> Response
    ) {
        let holder = MemoryHolder(.decoding, session: id.session)
        let effect = NodeEffect.decode(work, id)
        context.budget.hold(bytes, for: holder)
        if context.reserve(bytes + maxBytes, for: holder, then: .effect(effect)) {
            context.perform(effect)
        }
    }

    /// Reserves memory for a decoded value. Returns false if the connection must wait; it then gets
    /// `response` again, as the reply to `id`.
    package func reserveDecoding(_ bytes: Int, orRepeat response: Response, _ id: RequestID) -> Bool
    {
        let holder = MemoryHolder(.decoding, session: id.session)
        return context.reserve(bytes, for: holder, then: .effect(.reply(response, id)))
    }
}
