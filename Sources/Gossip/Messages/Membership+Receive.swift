package import GrepvineDistCore

extension Membership {
    /// Handles one raw datagram from the socket. Safe for arbitrary input: malformed bytes are
    /// counted and rejected.
    package mutating func receive(
        _ bytes: ArraySlice<UInt8>, from source: Address, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard hasStarted else { return }
        compensateForPause(now: now)
        switch envelope.unwrap(bytes) {
        case .heartbeat(let heartbeat):
            receive(heartbeat, size: bytes.count, from: source, now: now, into: &effects)
        case .body(let body):
            guard let datagram = GossipDatagram(body) else { fallthrough }
            let origin = PacketOrigin(id: datagram.sender.id, address: source, size: bytes.count)
            statistics.received.count(kind: datagram.message.kind, bytes: bytes.count)
            receive(datagram, origin, now: now, into: &effects)
        case .corrupt:
            statistics.undecodable += 1
            effects.append(.rejected(.undecodable(from: source)))
        case .unsupportedFormat(let format):
            statistics.undecodable += 1
            effects.append(.rejected(.unsupportedFormat(format, from: source)))
        case .otherCluster(let name, let body):
            rejectOtherCluster(name, body, size: bytes.count, from: source, into: &effects)
        }
        schedule(now: now)
    }

    package mutating func receive(
        _ bytes: [UInt8], from source: Address, now: Instant, into effects: inout [GossipEffect]
    ) {
        receive(bytes[...], from: source, now: now, into: &effects)
    }

    /// Reports a datagram from another cluster and sends a rejection so that the sender can log it
    /// too. A rejection is never replied to, and is never larger than the datagram that caused it.
    private mutating func rejectOtherCluster(
        _ theirs: String, _ body: ArraySlice<UInt8>, size: Int, from source: Address,
        into effects: inout [GossipEffect]
    ) {
        statistics.wrongCluster += 1
        let mine = envelope.cluster
        effects.append(.rejected(.wrongCluster(mine: mine, theirs: theirs, from: source)))
        guard let datagram = GossipDatagram(body), datagram.message != .reject else { return }
        sendBody(bareBody(.reject), .reject, to: source, limit: size, into: &effects)
    }

    mutating func receive(
        _ datagram: GossipDatagram, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard datagram.sender.id != id else {
            receiveFromSelf(datagram, origin, now: now, into: &effects)
            return
        }
        // Reply to a request for the member table (a pull) before applying its updates, so that a
        // node that returns at a new address still finds its old address in the reply. Another
        // process with the same id may still be running there.
        let isPull = if case .pull = datagram.message { true } else { false }
        if isPull, !hasLeft { dispatch(datagram.message, origin, now: now, into: &effects) }
        let isTable = if case .table = datagram.message { true } else { false }
        for update in datagram.updates {
            apply(update, from: origin, isFromSync: isTable, now: now, into: &effects)
        }
        for broadcast in datagram.broadcasts { apply(broadcast, into: &effects) }
        guard !hasLeft, !isPull else { return }
        dispatch(datagram.message, origin, now: now, into: &effects)
    }

    private mutating func dispatch(
        _ message: GossipMessage, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        switch message {
        case .ping(let nonce, let target, let digest):
            handlePing(nonce, target, digest, origin, now: now, into: &effects)
        case .ack(let nonce, let digest, let healthy):
            handleAck(nonce, digest, healthy, origin, now: now, into: &effects)
        case .pingRequest(let nonce, let target):
            handlePingRequest(nonce, target, origin, now: now, into: &effects)
        case .relayedAck(let nonce, let healthy): completeProbe(nonce, isHealthy: healthy)
        case .nack(let nonce): probing.recordNack(nonce)
        case .pull(let nonce, let after):
            handlePull(nonce, after, origin, now: now, into: &effects)
        case .table(let nonce, let next):
            handleTable(nonce, next, origin, into: &effects)
        case .gossip, .reject, .duplicateNode: break
        }
    }

    private mutating func apply(
        _ broadcast: GossipBroadcast, into effects: inout [GossipEffect]
    ) {
        // Accept broadcasts only from known members, so that unknown senders cannot make this node
        // allocate state.
        guard broadcast.origin.id != id, table.index(of: broadcast.origin.id) != nil,
            deduplicators[broadcast.origin.id, default: BroadcastDeduplicator()].admit(broadcast)
        else { return }
        broadcasts.enqueue(broadcast)
        effects.append(.broadcast(broadcast))
    }
}

/// The sender, source address and size of a received datagram. The size limits any reply to an
/// unverified source.
struct PacketOrigin {
    let id: NodeID
    let address: Address
    let size: Int
}
