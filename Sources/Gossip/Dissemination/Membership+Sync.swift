package import GrepvineDistCore

/// Joining through seeds, and state sync for missed updates. Members with a TCP stream compare
/// their tables over it and exchange the differences (rule S5). Without a stream, a node pulls the
/// peer's table over UDP in ascending id order, one packet at a time.
extension Membership {
    /// The current upper limit of the retry delay for seeds.
    private var maxSeedDelay: Duration {
        isIsolated
            ? configuration.maxSeedRetryDelayIsolated : configuration.maxSeedRetryDelayConnected
    }

    /// Returns whether the member that replied from this seed is live, in which case the seed need
    /// not be contacted.
    private func hasLiveMember(_ seed: SeedList.Seed) -> Bool {
        seed.memberID.map { table[$0]?.liveness.isLive == true } ?? false
    }

    /// The configured seeds, as addresses or hostnames, that lead to no live node.
    package var unreachableSeeds: [Address] {
        let unreachable = seeds.seeds.filter { $0.name == nil && !hasLiveMember($0) }.map(\.address)
        let names = seeds.hostnames.filter { name in
            !name.resolvesToSelf
                && !seeds.seeds.contains { $0.name == name.address && hasLiveMember($0) }
        }
        return unreachable + names.map(\.address)
    }

    var nextSeedContact: Instant {
        let maxDelay = maxSeedDelay
        let interval = resolveInterval
        let first = seeds.hostnames.indices.reduce(Instant.distantFuture) {
            min($0, seeds.nextResolution($1, interval: interval))
        }
        return seeds.seeds.indices.reduce(first) { earliest, index in
            hasLiveMember(seeds.seeds[index])
                ? earliest : min(earliest, seeds.nextContact(index, maxDelay: maxDelay))
        }
    }

    mutating func contactSeeds(now: Instant, into effects: inout [GossipEffect]) {
        resolveNames(now: now, into: &effects)
        let maxDelay = maxSeedDelay
        for index in seeds.seeds.indices {
            guard !hasLiveMember(seeds.seeds[index]),
                seeds.nextContact(index, maxDelay: maxDelay) <= now
            else { continue }
            seeds.markContacted(index, now: now, maxDelay: maxDelay)
            let address = seeds.seeds[index].address
            pull(after: nil, seed: address, from: address, into: &effects)
        }
    }

    /// The interval between DNS lookups of seed hostnames, which is shorter while the node is
    /// isolated.
    private var resolveInterval: Duration {
        isIsolated ? configuration.resolveIntervalIsolated : configuration.resolveIntervalConnected
    }

    private mutating func resolveNames(now: Instant, into effects: inout [GossipEffect]) {
        for index in seeds.hostnames.indices
        where seeds.nextResolution(index, interval: resolveInterval) <= now {
            seeds.markResolving(index, now: now)
            effects.append(.resolve(seeds.hostnames[index].address))
        }
    }

    /// Delivers the result of `GossipEffect.resolve`. `addresses` is empty if the lookup failed.
    package mutating func resolved(
        _ name: Address, to addresses: [Address], now: Instant, into effects: inout [GossipEffect]
    ) {
        seeds.resolved(name, to: addresses, except: localMember.address)
        guard hasStarted, !hasLeft else { return }
        contactSeeds(now: now, into: &effects)
        schedule(now: now)
    }

    /// Requests a page of a peer's member table, and includes this node's own state and metadata.
    /// The request is padded because the reply may not be larger than the request (rule S6).
    mutating func pull(
        after cursor: NodeID?, seed: Address?, isIntroduction: Bool = false, from address: Address,
        into effects: inout [GossipEffect]
    ) {
        let pull = MemberTablePullTracker.Pull(
            nonce: random.next(), seed: seed, isIntroduction: isIntroduction)
        pulls.add(pull)
        statistics.pulls += 1
        var body = ByteWriter(capacity: configuration.maxPacketSize)
        writeHeader(.pull(nonce: pull.nonce, after: cursor), &body)
        body.write(UInt8(1))
        localMember.makeUpdate(withMetadata: true).encode(into: &body)
        body.write(UInt8(0))
        let padding = configuration.maxPacketSize - envelope.overhead - body.bytes.count
        body.write(zeroes: max(0, padding))
        sendBody(
            body, .pull(nonce: 0, after: nil), to: address, limit: configuration.maxPacketSize,
            into: &effects)
    }

    mutating func handlePull(
        _ nonce: UInt64, _ after: NodeID?, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        let limit = min(origin.size, configuration.maxPacketSize)
        let first = after.map(table.insertionIndex(of:)) ?? 0
        let headerSize = bareBody(.table(nonce: nonce, next: id)).bytes.count
        var updates = PacketSection(capacity: limit - envelope.overhead - headerSize)
        var last = after
        var next: NodeID?
        for peer in table.peers[first...] where peer.id != after && shouldSync(peer, now: now) {
            guard updates.add({ peer.makeUpdate(withMetadata: true).encode(into: &$0) }) else {
                next = last
                break
            }
            last = peer.id
        }
        var body = ByteWriter(capacity: configuration.maxPacketSize)
        writeHeader(.table(nonce: nonce, next: updates.isEmpty ? nil : next), &body)
        updates.write(into: &body)
        body.write(UInt8(0))
        sendBody(
            body, .table(nonce: 0, next: nil), to: origin.address, limit: limit, into: &effects)
    }

    /// Returns whether a member is included when member tables are synced. Dead and departed
    /// members outside the topology (not pinned) are included for only half of their retention
    /// time, so that nodes do not keep re-adding them to each other's tables.
    func shouldSync(_ peer: MemberRecord, now: Instant) -> Bool {
        guard peer.state.bootEpoch > 0 else { return false }
        return peer.liveness.isLive || peer.isPinned
            || now - peer.since < configuration.deadMemberRetention / 2
    }

    mutating func handleTable(
        _ nonce: UInt64, _ next: NodeID?, _ origin: PacketOrigin, into effects: inout [GossipEffect]
    ) {
        guard let request = pulls.take(nonce) else { return }
        if let seed = request.seed { seeds.markReplied(seed, by: origin.id) }
        // A reply with a `next` cursor contains at least one update, so paging always advances.
        guard let next, !request.isIntroduction else { return }
        if links.contains(origin.id) {
            startSync(with: origin.id, into: &effects)
        } else {
            pull(after: next, seed: nil, from: origin.address, into: &effects)
        }
    }

    /// Starts a state sync if a peer's table digest differs and queued gossip is unlikely to
    /// explain the difference. Syncs that change nothing back off exponentially.
    mutating func compare(
        _ digest: UInt64, with origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        pulls.nextSync = min(pulls.nextSync, now + pulls.syncDelay)
        guard digest != table.digest, pulls.nextSync <= now,
            dissemination.isEmpty || pulls.nextSync + configuration.probeInterval * 4 <= now
        else { return }
        pulls.nextSync = now + pulls.syncDelay
        let backoff = Backoff(from: pulls.syncDelay, to: configuration.maxDeadProbeDelay)
        pulls.syncDelay = backoff.delay(doublings: 1)
        if links.contains(origin.id) {
            startSync(with: origin.id, into: &effects)
        } else {
            pull(after: nil, seed: nil, from: origin.address, into: &effects)
        }
    }
}
