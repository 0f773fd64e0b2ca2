package import GrepvineDistCore

/// Fallback probes and state sync over the TCP streams that the caller maintains. Delivery is
/// reliable and ordered while a stream lasts; messages lost when it breaks are made up for by the
/// next sync.
extension Membership {
    /// Reports that the TCP stream to a member opened or closed. A new stream shows that the member
    /// is reachable, so a member marked dead is probed immediately.
    package mutating func linkChanged(to peer: NodeID, isUp: Bool, now: Instant) {
        defer { reschedule(now: now) }
        guard isUp else {
            links.remove(peer)
            return
        }
        links.insert(peer)
        guard let index = table.index(of: peer), table.peers[index].liveness == .dead else {
            return
        }
        table.update(index) { $0.retry.expedite(to: now) }
    }

    /// Handles one message from a member's stream, which the caller has already accepted. Safe for
    /// arbitrary input; returns false if the bytes cannot be decoded.
    package mutating func receive(
        stream bytes: ArraySlice<UInt8>, from peer: NodeID, now: Instant,
        into effects: inout [GossipEffect]
    ) -> Bool {
        guard hasStarted, peer != id else { return true }
        guard let message = GossipStreamMessage(bytes) else {
            statistics.undecodable += 1
            return false
        }
        compensateForPause(now: now)
        statistics.received.count(kind: 0, bytes: bytes.count)
        switch message {
        case .probe(let nonce):
            stream(
                .probeAck(nonce: nonce, healthy: isHealthy && !hasLeft), to: peer, into: &effects)
        case .probeAck(let nonce, let healthy):
            handleStreamAck(nonce, healthy, from: peer, now: now)
        case .compare(let digests): compare(digests, with: peer, into: &effects)
        case .differ(let buckets, let entries):
            handleDiffer(buckets, entries, of: peer, now: now, into: &effects)
        case .updates(let updates, let wanted):
            handleUpdates(updates, wanted, from: peer, now: now, into: &effects)
        }
        schedule(now: now)
        return true
    }

    mutating func stream(
        _ message: GossipStreamMessage, to peer: NodeID, into effects: inout [GossipEffect]
    ) {
        let bytes = message.encoded()
        statistics.sent.count(kind: 0, bytes: bytes.count)
        effects.append(.stream(bytes, to: peer))
    }

    private mutating func handleStreamAck(
        _ nonce: UInt64, _ healthy: Bool, from peer: NodeID, now: Instant
    ) {
        guard probing.probe(nonce)?.target == peer, let index = table.index(of: peer)
        else { return }
        statistics.streamAcks += 1
        table.update(index) { $0.lastSeen = now }
        completeProbe(nonce, isHealthy: healthy)
    }

    // State sync reconciles two nodes' member tables in three steps: send a digest of each hash
    // bucket of the table, list the members of the buckets that differ, then exchange updates for
    // the members that differ. Equal tables never start a sync, because every ping carries a digest
    // of the entire table.

    mutating func startSync(with peer: NodeID, into effects: inout [GossipEffect]) {
        statistics.syncs += 1
        stream(.compare(digests: bucketDigests), to: peer, into: &effects)
    }

    private var bucketDigests: [UInt64] {
        var digests = [UInt64](repeating: 0, count: GossipStreamMessage.buckets)
        for peer in table.peers { digests[Self.bucket(of: peer.id)] &+= peer.digest }
        return digests
    }

    private static func bucket(of id: NodeID) -> Int { Int((id.high ^ id.low) & 63) }

    private mutating func compare(
        _ digests: [UInt64], with peer: NodeID, into effects: inout [GossipEffect]
    ) {
        var buckets: UInt64 = 0
        for (bucket, digest) in bucketDigests.enumerated() where digest != digests[bucket] {
            buckets |= 1 << UInt64(bucket)
        }
        guard buckets != 0 else { return }
        let entries = table.peers.filter { buckets >> UInt64(Self.bucket(of: $0.id)) & 1 == 1 }
            .map { GossipStreamMessage.Entry(id: $0.id, fingerprint: $0.fingerprint) }
        stream(.differ(buckets: buckets, entries: entries), to: peer, into: &effects)
    }

    /// Compares the peer's entries with the local table, sends updates for members that differ, and
    /// requests the peer's. Both lists are sorted by id; an unsorted list from the peer is
    /// tolerated.
    private mutating func handleDiffer(
        _ buckets: UInt64, _ entries: [GossipStreamMessage.Entry], of peer: NodeID, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        var toSend: [NodeID] = []
        var wanted: [NodeID] = []
        var rest = entries[...]
        for mine in table.peers where buckets >> UInt64(Self.bucket(of: mine.id)) & 1 == 1 {
            while let theirs = rest.first, theirs.id < mine.id {
                wanted.append(theirs.id)
                rest.removeFirst()
            }
            let isShared = rest.first?.id == mine.id
            if isShared, rest.removeFirst().fingerprint == mine.fingerprint { continue }
            if isShared { wanted.append(mine.id) }
            if shouldSync(mine, now: now) { toSend.append(mine.id) }
        }
        wanted += rest.map(\.id)
        guard !toSend.isEmpty || !wanted.isEmpty else { return }
        send(updatesFor: toSend, wanted: wanted, to: peer, into: &effects)
    }

    private mutating func handleUpdates(
        _ updates: [MembershipUpdate], _ wanted: [NodeID], from peer: NodeID, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        let origin = PacketOrigin(
            id: peer, address: table[peer]?.address ?? localMember.address, size: 0)
        for update in updates {
            apply(update, from: origin, isFromSync: true, now: now, into: &effects)
        }
        guard !wanted.isEmpty else { return }
        send(updatesFor: wanted, wanted: [], to: peer, into: &effects)
    }

    /// Sends as many updates as fit into one message. The next sync picks up the rest.
    private mutating func send(
        updatesFor ids: [NodeID], wanted: [NodeID], to peer: NodeID,
        into effects: inout [GossipEffect]
    ) {
        var updates: [MembershipUpdate] = []
        var bytes = 16 * wanted.count
        for id in ids where bytes < GossipStreamMessage.maxSize {
            guard let update = table[id]?.makeUpdate(withMetadata: true), update.state.bootEpoch > 0
            else { continue }
            updates.append(update)
            bytes += update.maxEncodedSize
        }
        statistics.syncedUpdates += updates.count
        stream(.updates(updates, wanted: wanted), to: peer, into: &effects)
    }
}

extension MembershipUpdate {
    /// An upper bound on the encoded size, in bytes.
    fileprivate var maxEncodedSize: Int {
        64 + name.utf8.count + address.host.utf8.count + 16 * accusers.count
            + (versionedMetadata == nil ? 0 : GossipLimit.maxMetadataSize)
    }
}
