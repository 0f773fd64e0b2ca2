import GrepvineDistCore

/// An in-flight SWIM probe of one member, with its deadlines.
struct Probe: Sendable {
    let target: NodeID
    let nonce: UInt64
    let sent: Instant
    /// When to start indirect probes; nil once they have been sent.
    var indirectAt: Instant?
    var deadline: Instant
    /// The number of members that were sent a ping request.
    var intermediaries = 0
    var nacks = 0

    /// The amount by which a failure of this probe raises the local health score: the number of
    /// missing nacks, which suggest a local network problem, or 1 if there were no intermediaries.
    var healthPenalty: Int { intermediaries > 0 ? max(0, intermediaries - nacks) : 1 }
}

/// Failure detector state: the order of probe targets, the in-flight probes, and the pings relayed
/// for other members.
struct ProbeTracker: Sendable {
    /// A ping sent on behalf of `origin`, which expects a reply with `originNonce`.
    struct Relay: Sendable {
        let nonce: UInt64
        let origin: GrepvineAddress
        let originNonce: UInt64
        /// The maximum size in bytes of a reply to the member that requested this indirect probe.
        let limit: Int
        /// When to send a nack to the member that requested this indirect probe; nil if the nack
        /// has been sent or nacks are disabled.
        var nackAt: Instant?
    }

    static let maxInFlight = 16
    static let maxRelays = 64

    private(set) var inFlight: [Probe] = []
    private var relays: [Relay] = []
    /// The remaining targets of the current round, shuffled. Every member is probed once before any
    /// is probed again (SWIM §4.3).
    private var round: [NodeID] = []
    var next: Instant = .distantFuture

    /// The earliest deadline of any in-flight probe or relayed ping.
    func wake(grace: (NodeID) -> Duration) -> Instant {
        let first = inFlight.reduce(Instant.distantFuture) {
            min($0, $1.indirectAt ?? $0, $1.deadline + grace($1.target))
        }
        return relays.reduce(first) { min($0, $1.nackAt ?? $0) }
    }

    func isInFlight(for id: NodeID) -> Bool { inFlight.contains { $0.target == id } }

    /// Registers a probe. Returns false if too many are already in flight.
    mutating func begin(_ probe: Probe) -> Bool {
        guard inFlight.count < Self.maxInFlight else { return false }
        inFlight.append(probe)
        return true
    }

    func probe(_ nonce: UInt64) -> Probe? { inFlight.first { $0.nonce == nonce } }

    /// Removes the probe with this nonce and returns whether it was in flight.
    mutating func complete(_ nonce: UInt64) -> Bool {
        guard let index = inFlight.firstIndex(where: { $0.nonce == nonce }) else { return false }
        inFlight.remove(at: index)
        return true
    }

    /// Cancels the probes of a member that has restarted; a missing ack from its previous boot says
    /// nothing about the current one.
    mutating func cancel(_ target: NodeID) { inFlight.removeAll { $0.target == target } }

    mutating func recordIndirectProbes(_ nonce: UInt64, by intermediaries: Int) {
        guard let index = inFlight.firstIndex(where: { $0.nonce == nonce }) else { return }
        inFlight[index].intermediaries = intermediaries
    }

    mutating func recordNack(_ nonce: UInt64) {
        guard let index = inFlight.firstIndex(where: { $0.nonce == nonce }),
            inFlight[index].nacks < inFlight[index].intermediaries
        else { return }
        inFlight[index].nacks += 1
    }

    /// Returns the probes that are due for indirect probing. Each is returned only once.
    mutating func takeDueForIndirect(by now: Instant) -> [Probe] {
        var due: [Probe] = []
        for index in inFlight.indices {
            guard let at = inFlight[index].indirectAt, at <= now else { continue }
            due.append(inFlight[index])
            inFlight[index].indirectAt = nil
        }
        return due
    }

    /// Extends the deadlines of in-flight probes by the time that this node was paused.
    mutating func postpone(by pause: Duration) {
        for index in inFlight.indices {
            inFlight[index].deadline = inFlight[index].deadline + pause
            inFlight[index].indirectAt = inFlight[index].indirectAt.map { $0 + pause }
        }
    }

    mutating func relay(_ relay: Relay) {
        if relays.count == Self.maxRelays { relays.removeFirst() }
        relays.append(relay)
    }

    mutating func takeRelay(_ nonce: UInt64) -> Relay? {
        relays.firstIndex { $0.nonce == nonce }.map { relays.remove(at: $0) }
    }

    /// Returns the unacknowledged relayed pings that are due for a nack. Each is returned only
    /// once.
    mutating func takeDueForNack(by now: Instant) -> [Relay] {
        var due: [Relay] = []
        for index in relays.indices {
            guard let at = relays[index].nackAt, at <= now else { continue }
            due.append(relays[index])
            relays[index].nackAt = nil
        }
        return due
    }

    /// Returns the next live member to probe, and starts a new round when the current one is
    /// exhausted.
    mutating func takeNext(
        of table: MemberTable, except localID: NodeID, _ random: inout SeededGenerator
    ) -> NodeID? {
        while let id = round.popLast() {
            if table.liveness(of: id)?.isLive == true { return id }
        }
        round = table.peers.lazy.filter { $0.liveness.isLive && $0.id != localID }.map(\.id)
            .shuffled(using: &random)
        return round.popLast()
    }

    /// Inserts a new member at a random position in the current round, so that it is probed without
    /// waiting for the next round.
    mutating func add(_ id: NodeID, _ random: inout SeededGenerator) {
        guard !round.contains(id) else { return }
        round.insert(id, at: Int.random(in: 0...round.count, using: &random))
    }
}
