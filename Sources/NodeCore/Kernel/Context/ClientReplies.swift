import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Replies to clients that the runtime has not yet taken, and the state that keeps each
/// connection's requests on the same key in order.
package final class ClientReplies {
    package var connections = ConnectionReplies()
    /// Serialises a connection's requests on the same key; each reply releases the next request.
    package var order = PerKeySequencer()
    /// The connections whose writes may wait for memory beyond the timeout, because a client can
    /// give up only by closing its connection.
    package var sessionsWithoutDeadlines: Set<UInt64> = []
    /// The writes at LOCAL_QUORUM that run as Paxos rounds, and their keys (rule R4).
    var unconfirmed: [RequestID: GrepvineKey] = [:]
    /// The blocking commands that are being run. Their results go to `BlockedClients`.
    package var attempts: Set<RequestID> = []
    /// The requests that a component carries out in steps, and whose responses it gets.
    private var stepped: Set<RequestID> = []
    /// The requests of which a replica may have stored an attempt that has lost. A read at ONE or a
    /// change feed can have seen it, so their failures are indefinite (rule W4).
    private var lostAttempts: Set<RequestID> = []
    var budget: MemoryBudget
    package var sizes = ReplySizes()
    package var components = ComponentReplies()
    /// Total bytes of the values in pending reply effects. Out of date, and ignored, once the
    /// runtime has taken the effects.
    private var valueBytes = 0

    init(budget: MemoryBudget) { self.budget = budget }

    /// Bytes of replies that the runtime has not yet taken. Front ends stop starting reads when
    /// this exceeds a limit (rule W6).
    package func pendingBytes(hasEffects: Bool) -> Int {
        (hasEffects ? valueBytes : 0) + connections.bytes
    }

    /// Turns the responses to a request into `ComponentEvent.keyspaceStepFinished`, until `endSteps`.
    package func beginSteps(of id: RequestID) { stepped.insert(id) }

    package func endSteps(of id: RequestID) { stepped.remove(id) }

    func recordLostAttempt(of id: RequestID) { lostAttempts.insert(id.withoutTicket) }

    func hasLostAttempt(_ id: RequestID) -> Bool { lostAttempts.contains(id.withoutTicket) }

    /// Ends a request that has got its result without a reply of its own, as part of a pipeline.
    package func forgetLostAttempt(of id: RequestID) {
        if !lostAttempts.isEmpty { lostAttempts.remove(id.withoutTicket) }
    }

    /// Forgets the lost attempts of a closed connection, whose requests may end without a reply.
    package func forgetLostAttempts(of session: UInt64) {
        lostAttempts = lostAttempts.filter { $0.session != session }
    }

    func add(_ response: Response, to id: RequestID, _ context: NodeContext) {
        // A request that was declined runs again under the same ID.
        if !lostAttempts.isEmpty, !response.isDeclined,
            lostAttempts.remove(id.withoutTicket) != nil, case .failure(let failure) = response
        {
            return add(.failure(failure.indefinite), to: id, context)
        }
        if id.keyOrderTicket != 0 { order.complete(id.keyOrderTicket, after: response) }
        var id = id
        id.keyOrderTicket = 0
        if context.effects.isEmpty { valueBytes = 0 }
        let size = response.footprint
        endReservation(of: id, replySize: size)
        if !stepped.isEmpty, stepped.contains(id) {
            return context.emit(.keyspaceStepFinished(.response(response), id))
        }
        guard id.origin == .client else { return components.add(response, to: id) }
        valueBytes += size ?? 0
        context.perform(.reply(response, id))
    }

    /// Adds a connection's reply without a value: a successful SET, or a read of a missing key.
    func add(
        _ kind: ConnectionReplies.Kind, to id: RequestID, wrote: GrepvineVersion = .zero
    ) {
        if id.keyOrderTicket != 0 { order.complete(id.keyOrderTicket, wrote: wrote) }
        if id.origin == .ingest { return components.add(nil, to: id) }
        endReservation(of: id, replySize: 0)
        connections.append(kind, to: id)
    }

    /// Adds a connection's reply to a read that found a value.
    func add(_ record: RecordView, of store: borrowing RecordStore, to id: RequestID) {
        if id.keyOrderTicket != 0 { order.complete(id.keyOrderTicket, wrote: .zero) }
        endReservation(of: id, replySize: record.valueLength)
        connections.append(record, of: store, to: id)
    }

    /// Releases the memory that is reserved for the reply to a request, if any.
    @inline(__always)
    package func endReservation(of id: RequestID, replySize: Int?) {
        guard sizes.expectsReplies else { return }
        sizes.record(replySize, for: MemoryHolder(.reads, id))
        budget.release(MemoryHolder(.reads, id))
    }
}

extension NodeContext {
    package func reply(_ response: Response, to id: RequestID) {
        if !replies.unconfirmed.isEmpty,
            let key = replies.unconfirmed.removeValue(forKey: id.withoutTicket),
            response.version != .zero
        {
            return confirmInZone(key, response.version, for: .reply(response, id))
        }
        if !replies.attempts.isEmpty, replies.attempts.remove(id) != nil {
            return emit(.attemptFinished(id, response))
        }
        replies.add(response, to: id, self)
    }

    /// Holds back the reply to a write until the key's local quorum has its version, because a
    /// Paxos round waits for any majority and a read at LOCAL_QUORUM asks only the zone.
    package func waitForZone(of key: GrepvineKey, beforeReplyingTo id: RequestID) {
        guard localQuorum(of: Partition(of: key), at: .localQuorum) != nil else { return }
        replies.unconfirmed[id.withoutTicket] = key
    }

    /// Reads a version at LOCAL_QUORUM, which repairs the owners of the zone that lack it.
    func confirmInZone(
        _ key: GrepvineKey, _ version: GrepvineVersion, for waiter: PendingRead.ZoneWaiter
    ) {
        guard localQuorum(of: Partition(of: key), at: .localQuorum) != nil else {
            return emit(.readFinished(key, .zone(waiter), .absent))
        }
        // The write has succeeded, so a zone that does not answer only delays its reply.
        let deadline = now.instant + timeouts.retry * 2
        read(key, under: nil, for: .zone(waiter), atLeast: version, until: deadline)
    }
}

extension RequestID {
    package var withoutTicket: RequestID { RequestID(session: session, number: number) }
}

extension Response {
    /// Whether a proposer has left a command unexecuted, so that it runs again in another way.
    var isDeclined: Bool {
        if case .atomic(.error(_, .needsTransaction), _) = self { true } else { false }
    }

    /// The approximate memory that the response takes, in bytes; nil for a failure.
    fileprivate var footprint: Int? {
        switch self {
        case .atomic(let reply, _): reply.footprint
        case .failure: nil
        default: valueBytes
        }
    }
}
