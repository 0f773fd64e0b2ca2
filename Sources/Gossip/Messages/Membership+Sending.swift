import GrepvineDistCore

extension Membership {
    /// Encodes a datagram body with no piggybacked updates or broadcasts.
    func bareBody(_ message: GossipMessage) -> ByteWriter {
        var writer = ByteWriter(capacity: configuration.maxPacketSize)
        writeHeader(message, &writer)
        writer.write(UInt8(0))
        writer.write(UInt8(0))
        return writer
    }

    func writeHeader(_ message: GossipMessage, _ writer: inout ByteWriter) {
        writer.write(id)
        writer.write(localMember.state.bootEpoch)
        message.encode(into: &writer)
    }

    /// Wraps a body in the envelope and sends it, unless the datagram would exceed `limit` bytes.
    mutating func sendBody(
        _ body: ByteWriter, _ message: GossipMessage, to address: Address, limit: Int,
        into effects: inout [GossipEffect]
    ) {
        guard body.bytes.count + envelope.overhead <= limit else { return }
        emit(envelope.wrap(body.bytes), message, to: address, limit: limit, into: &effects)
    }

    private mutating func emit(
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
    /// updates get the rest, and broadcasts may use any space that updates leave (rule S5).
    mutating func send(
        _ message: GossipMessage, to address: Address, about receiver: NodeID, limit: Int,
        atLeast minimum: Int = 0, into effects: inout [GossipEffect]
    ) {
        var body = ByteWriter(capacity: configuration.maxPacketSize)
        writeHeader(message, &body)
        let capacity = limit - envelope.overhead - body.bytes.count - 2
        var updates = PacketSection(capacity: capacity - (broadcasts.isEmpty ? 0 : limit / 4))
        addUpdate(about: receiver, to: &updates)
        let transmissions = configuration.retransmitLimit(members: table.liveCount)
        dissemination.send(limit: transmissions) { [table] topic in
            guard let index = table.index(of: topic.id) else { return .taken }
            guard !updates.isFull else { return .full }
            let update = table.peers[index].makeUpdate(withMetadata: topic.kind == .metadata)
            return updates.add { update.encode(into: &$0) } ? .taken : .skipped
        }
        var userBroadcasts = PacketSection(capacity: capacity - updates.bytes.count)
        broadcasts.send(limit: transmissions) { broadcast in
            guard !userBroadcasts.isFull else { return .full }
            return userBroadcasts.add { broadcast.encode(into: &$0) } ? .taken : .skipped
        }
        if updates.isEmpty, userBroadcasts.isEmpty, minimum == 0,
            let heartbeat = heartbeat(message, to: receiver)
        {
            emit(envelope.wrap(heartbeat), message, to: address, limit: limit, into: &effects)
            return
        }
        updates.write(into: &body)
        userBroadcasts.write(into: &body)
        body.write(zeroes: max(0, minimum - envelope.overhead - body.bytes.count))
        sendBody(body, message, to: address, limit: limit, into: &effects)
    }

    /// Piggybacks this node's view of the receiver, so that the receiver can refute it: if that
    /// view is dead, left or, with the buddy system (Lifeguard §IV-C), suspect. A member with boot
    /// epoch 0 has never been seen and has nothing to refute.
    private func addUpdate(about receiver: NodeID, to updates: inout PacketSection) {
        guard let index = table.index(of: receiver) else { return }
        let peer = table.peers[index]
        guard peer.liveness != .alive, peer.state.bootEpoch > 0,
            peer.liveness != .suspect || configuration.lifeguard.contains(.buddy)
        else { return }
        updates.add { peer.makeUpdate(withMetadata: false).encode(into: &$0) }
    }

    /// Runs a gossip round if one is due, sending queued updates and broadcasts to a few random
    /// live members.
    mutating func gossip(now: Instant, into effects: inout [GossipEffect]) {
        guard nextGossip <= now, !isDrained else { return }
        nextGossip = now + configuration.gossipInterval
        for peer in randomPeers(configuration.gossipFanout, where: \.liveness.isLive) {
            guard !isDrained else { return }
            send(
                .gossip, to: peer.address, about: peer.id, limit: configuration.maxPacketSize,
                into: &effects)
        }
    }

    /// Returns up to `count` other members that satisfy `qualifies`, chosen uniformly at random.
    /// Uses rejection sampling, and falls back to a full scan after too many misses.
    mutating func randomPeers(_ count: Int, where qualifies: (MemberRecord) -> Bool)
        -> [MemberRecord]
    {
        var chosen: [Int] = []
        var misses = 0
        while chosen.count < count, misses < 16 + 4 * count {
            let pick = Int.random(in: 0..<table.peers.count, using: &random)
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
            rest.shuffle(using: &random)
            chosen += rest.prefix(count - chosen.count)
        }
        return chosen.map { table.peers[$0] }
    }

    /// Returns whether the member's last direct ack came from this source address.
    func isVerified(_ origin: PacketOrigin) -> Bool {
        table[origin.id]?.verifiedAddress == origin.address
    }

    /// Returns the maximum reply size. To prevent amplification, an unverified source never
    /// receives more bytes than it sent (rule S6).
    func limit(for origin: PacketOrigin) -> Int {
        isVerified(origin)
            ? configuration.maxPacketSize : min(origin.size, configuration.maxPacketSize)
    }
}

/// A count-prefixed list of encoded items that must fit into the remaining space of a datagram.
struct PacketSection {
    private(set) var bytes: [UInt8] = []
    private var count: UInt8 = 0
    let capacity: Int

    init(capacity: Int) { self.capacity = capacity }

    var isEmpty: Bool { count == 0 }

    /// Whether even the smallest possible item would no longer fit.
    var isFull: Bool { capacity - bytes.count < 36 || count == .max }

    /// Appends an item. Returns false, and appends nothing, if the item does not fit.
    @discardableResult
    mutating func add(_ encode: (inout ByteWriter) -> Void) -> Bool {
        guard count < .max, bytes.count < capacity else { return false }
        var item = ByteWriter(capacity: 128)
        encode(&item)
        guard bytes.count + item.bytes.count <= capacity else { return false }
        bytes.append(contentsOf: item.bytes)
        count += 1
        return true
    }

    func write(into writer: inout ByteWriter) {
        writer.write(count)
        writer.write(raw: bytes)
    }
}
