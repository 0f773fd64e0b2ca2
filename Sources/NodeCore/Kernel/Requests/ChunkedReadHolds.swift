import GrepvineDistCore

/// The reads that have found a chunked collection and that their connection may repeat as atomic
/// commands. Each keeps its turn in the `PerKeySequencer` until the connection has decided, so that
/// a repeated read does not see the writes that were pipelined after it.
package struct ChunkedReadHolds {
    /// The open connections that call `Node.continueChunkedRead`.
    fileprivate var sessions: Set<UInt64> = []
    /// The queue ID of each held read. A queue has at most one.
    fileprivate var tickets: [RequestID: UInt64] = [:]

    /// Holds the read if its connection may repeat it after this response. Returns whether it did.
    mutating func hold(_ id: RequestID, after response: Response) -> Bool {
        guard case .entry(let entry?) = response, entry.contentType.isChunked,
            sessions.contains(id.session)
        else { return false }
        tickets[id.withoutTicket] = id.keyOrderTicket
        return true
    }

    /// Ends the hold of a read, and returns its queue ID; nil if it is not held.
    package mutating func takeTicket(of id: RequestID) -> UInt64? {
        tickets.removeValue(forKey: id)
    }
}

extension ClientReplies {
    /// Makes later requests on a key wait after each of the connection's reads that returns a
    /// chunked collection, until `continueChunkedRead` is called or the session is closed.
    package func holdChunkedReads(of session: UInt64) {
        holds.sessions.insert(session)
    }

    /// Releases the requests that wait behind the held reads of a closed connection.
    package func releaseChunkedReads(of session: UInt64) {
        guard holds.sessions.remove(session) != nil else { return }
        let held = holds.tickets.filter { $0.key.session == session }
        for (id, ticket) in held.sorted(by: { $0.key.number < $1.key.number }) {
            holds.tickets[id] = nil
            order.complete(ticket, wrote: .zero)
        }
    }
}
