import GrepvineDistCore

extension Membership {
    /// Encodes a datagram body with no piggybacked updates or broadcasts.
    func bare(_ message: GossipMessage) -> ByteWriter {
        var writer = ByteWriter(capacity: configuration.packetLimit)
        writeHead(message, &writer)
        writer.write(UInt8(0))
        writer.write(UInt8(0))
        return writer
    }

    func writeHead(_ message: GossipMessage, _ writer: inout ByteWriter) {
        writer.write(id)
        writer.write(own.standing.bootEpoch)
        message.encode(into: &writer)
    }

    /// Wraps a body in the envelope and sends it, unless the datagram would exceed `limit` bytes.
    mutating func post(
        _ body: ByteWriter, _ message: GossipMessage, to address: Address, limit: Int,
        into effects: inout [GossipEffect]
    ) {
        guard body.bytes.count + envelope.overhead <= limit else { return }
        dispatch(envelope.seal(body.bytes), message, to: address, limit: limit, into: &effects)
    }

    private mutating func dispatch(
        _ datagram: [UInt8], _ message: GossipMessage, to address: Address, limit: Int,
        into effects: inout [GossipEffect]
    ) {
        guard datagram.count <= limit else { return }
        statistics.sent.count(kind: message.kind, bytes: datagram.count)
        effects.append(.send(datagram, to: address))
    }

    /// Sends a message with as many piggybacked updates as fit into `limit` bytes. A suspect or
    /// dead state of the receiver goes first, so that the receiver can refute it.
    ///
    /// A quarter of the packet is reserved for user broadcasts if any are queued. Membership
    /// updates get the rest, and broadcasts may use any space that updates leave (S5).
    mutating func send(
        _ message: GossipMessage, to address: Address, about receiver: NodeID, limit: Int,
        atLeast minimum: Int = 0, into effects: inout [GossipEffect]
    ) {
        var head = ByteWriter(capacity: configuration.packetLimit)
        writeHead(message, &head)
        let room = limit - envelope.overhead - head.bytes.count - 2
        var claims = Parcel(room: room - (broadcasts.isEmpty ? 0 : limit / 4))
        addClaim(about: receiver, to: &claims)
        let transmissions = configuration.transmissions(members: table.liveCount)
        dissemination.send(limit: transmissions) { [table] topic in
            guard let index = table.index(of: topic.id) else { return .taken }
            guard !claims.isFull else { return .full }
            let claim = table.peers[index].claim(withProfile: topic.kind == .profile)
            return claims.add { claim.encode(into: &$0) } ? .taken : .skipped
        }
        var news = Parcel(room: room - claims.bytes.count)
        broadcasts.send(limit: transmissions) { broadcast in
            guard !news.isFull else { return .full }
            return news.add { broadcast.encode(into: &$0) } ? .taken : .skipped
        }
        if claims.isEmpty, news.isEmpty, minimum == 0,
            let heartbeat = heartbeat(message, to: receiver)
        {
            dispatch(envelope.seal(heartbeat), message, to: address, limit: limit, into: &effects)
            return
        }
        claims.close(into: &head)
        news.close(into: &head)
        head.write(zeroes: max(0, minimum - envelope.overhead - head.bytes.count))
        post(head, message, to: address, limit: limit, into: &effects)
    }

    /// Adds the receiver's own state if it is dead, left or, with the buddy system (Lifeguard
    /// §IV-C), suspect. A member with boot epoch 0 has never been seen and has nothing to refute.
    private func addClaim(about receiver: NodeID, to claims: inout Parcel) {
        guard let index = table.index(of: receiver) else { return }
        let peer = table.peers[index]
        guard peer.liveness != .alive, peer.standing.bootEpoch > 0,
            peer.liveness != .suspect || configuration.lifeguard.contains(.buddy)
        else { return }
        claims.add { peer.claim(withProfile: false).encode(into: &$0) }
    }

    /// Runs a gossip round if one is due, sending queued updates and broadcasts to a few random
    /// live members.
    mutating func gossip(now: Instant, into effects: inout [GossipEffect]) {
        guard nextGossip <= now, !isDrained else { return }
        nextGossip = now + configuration.gossipInterval
        for peer in randomPeers(configuration.gossipPeers, where: \.liveness.isLive) {
            guard !isDrained else { return }
            send(
                .gossip, to: peer.address, about: peer.id, limit: configuration.packetLimit,
                into: &effects)
        }
    }

    /// Returns up to `count` other members that satisfy `qualifies`, chosen uniformly at random.
    /// Uses rejection sampling, and falls back to a full scan after too many misses.
    mutating func randomPeers(_ count: Int, where qualifies: (Peer) -> Bool) -> [Peer] {
        var chosen: [Int] = []
        var misses = 0
        while chosen.count < count, misses < 16 + 4 * count {
            let pick = Int.random(in: 0..<table.peers.count, using: &dice)
            if !chosen.contains(pick), table.peers[pick].id != id, qualifies(table.peers[pick]) {
                chosen.append(pick)
            } else {
                misses += 1
            }
        }
        if chosen.count < count {
            var rest = table.peers.indices.filter {
                !chosen.contains($0) && table.peers[$0].id != id && qualifies(table.peers[$0])
            }
            rest.shuffle(using: &dice)
            chosen += rest.prefix(count - chosen.count)
        }
        return chosen.map { table.peers[$0] }
    }

    /// Returns whether the member's last direct ack came from this source address.
    func isVerified(_ origin: Origin) -> Bool { table[origin.id]?.path == origin.address }

    /// Returns the maximum reply size. To prevent amplification, an unverified source never
    /// receives more bytes than it sent (S6).
    func limit(for origin: Origin) -> Int {
        isVerified(origin) ? configuration.packetLimit : min(origin.size, configuration.packetLimit)
    }
}

/// A count-prefixed list of encoded items that must fit into the remaining space of a datagram.
struct Parcel {
    private(set) var bytes: [UInt8] = []
    private var count: UInt8 = 0
    let room: Int

    init(room: Int) { self.room = room }

    var isEmpty: Bool { count == 0 }

    /// Whether even the smallest possible item would no longer fit.
    var isFull: Bool { room - bytes.count < 36 || count == .max }

    /// Appends an item. Returns false, and appends nothing, if the item does not fit.
    @discardableResult
    mutating func add(_ encode: (inout ByteWriter) -> Void) -> Bool {
        guard count < .max, bytes.count < room else { return false }
        var item = ByteWriter(capacity: 128)
        encode(&item)
        guard bytes.count + item.bytes.count <= room else { return false }
        bytes.append(contentsOf: item.bytes)
        count += 1
        return true
    }

    func close(into writer: inout ByteWriter) {
        writer.write(count)
        writer.write(raw: bytes)
    }
}
