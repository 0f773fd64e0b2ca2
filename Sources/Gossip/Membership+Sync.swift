package import GrepvineDistCore

/// Joining through seeds, and state sync for missed updates. Members with a TCP stream compare
/// their tables over it and exchange the differences (S5). Without a stream, a node pulls the
/// peer's table over UDP in ascending id order, one packet at a time.
extension Membership {
    /// The current upper limit of the retry delay for seeds.
    private var seedBound: Duration {
        isIsolated ? configuration.seedRetryMaximum : configuration.seedRetryConnected
    }

    /// Returns whether the member that replied from this seed is live, in which case the seed need
    /// not be contacted.
    private func isContent(_ seed: SeedContacts.Seed) -> Bool {
        seed.answeredBy.map { table[$0]?.liveness.isLive == true } ?? false
    }

    /// The configured seeds, as addresses or hostnames, that lead to no live node.
    package var silentSeeds: [Address] {
        let silent = seeds.seeds.filter { $0.name == nil && !isContent($0) }.map(\.address)
        let names = seeds.names.filter { name in
            !name.leadsHome && !seeds.seeds.contains { $0.name == name.address && isContent($0) }
        }
        return silent + names.map(\.address)
    }

    var nextSeedContact: Instant {
        let bound = seedBound
        let pause = namePause
        let first = seeds.names.indices.reduce(Instant.distantFuture) {
            min($0, seeds.nameDue($1, pause: pause))
        }
        return seeds.seeds.indices.reduce(first) { earliest, index in
            isContent(seeds.seeds[index]) ? earliest : min(earliest, seeds.due(index, bound: bound))
        }
    }

    mutating func contactSeeds(now: Instant, into effects: inout [GossipEffect]) {
        resolveNames(now: now, into: &effects)
        let bound = seedBound
        for index in seeds.seeds.indices {
            guard !isContent(seeds.seeds[index]), seeds.due(index, bound: bound) <= now
            else { continue }
            seeds.contacted(index, now: now, bound: bound)
            let address = seeds.seeds[index].address
            pull(after: nil, seed: address, from: address, into: &effects)
        }
    }

    /// The interval between DNS lookups of seed hostnames, which is shorter while the node is
    /// isolated.
    private var namePause: Duration {
        isIsolated ? configuration.resolveIsolated : configuration.resolveConnected
    }

    private mutating func resolveNames(now: Instant, into effects: inout [GossipEffect]) {
        for index in seeds.names.indices where seeds.nameDue(index, pause: namePause) <= now {
            seeds.asked(index, now: now)
            effects.append(.resolve(seeds.names[index].address))
        }
    }

    /// Delivers the result of `GossipEffect.resolve`. `addresses` is empty if the lookup failed.
    package mutating func resolved(
        _ name: Address, to addresses: [Address], now: Instant, into effects: inout [GossipEffect]
    ) {
        seeds.resolved(name, to: addresses, except: own.address)
        guard hasStarted, !hasLeft else { return }
        contactSeeds(now: now, into: &effects)
        schedule(now: now)
    }

    /// Requests a page of a peer's member table, and includes this node's own state and metadata.
    /// The request is padded because the reply may not be larger than the request (S6).
    mutating func pull(
        after cursor: NodeID?, seed: Address?, isIntroduction: Bool = false, from address: Address,
        into effects: inout [GossipEffect]
    ) {
        let pull = Pulls.Pull(nonce: dice.next(), seed: seed, isIntroduction: isIntroduction)
        pulls.began(pull)
        statistics.pulls += 1
        var body = ByteWriter(capacity: configuration.packetLimit)
        writeHead(.pull(nonce: pull.nonce, after: cursor), &body)
        body.write(UInt8(1))
        own.claim(withProfile: true).encode(into: &body)
        body.write(UInt8(0))
        let padding = configuration.packetLimit - envelope.overhead - body.bytes.count
        body.write(zeroes: max(0, padding))
        post(
            body, .pull(nonce: 0, after: nil), to: address, limit: configuration.packetLimit,
            into: &effects)
    }

    mutating func answerPull(
        _ nonce: UInt64, _ after: NodeID?, _ origin: Origin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        let limit = min(origin.size, configuration.packetLimit)
        let first = after.map(table.insertionIndex(of:)) ?? 0
        let longest = bare(.table(nonce: nonce, next: id)).bytes.count
        var claims = Parcel(room: limit - envelope.overhead - longest)
        var last = after
        var next: NodeID?
        for peer in table.peers[first...] where peer.id != after && isTold(peer, now: now) {
            guard claims.add({ peer.claim(withProfile: true).encode(into: &$0) }) else {
                next = last
                break
            }
            last = peer.id
        }
        var body = ByteWriter(capacity: configuration.packetLimit)
        writeHead(.table(nonce: nonce, next: claims.isEmpty ? nil : next), &body)
        claims.close(into: &body)
        body.write(UInt8(0))
        post(
            body, .table(nonce: 0, next: nil), to: origin.address, limit: limit, into: &effects)
    }

    /// Returns whether a member is included in state syncs. Unpinned dead and departed members are
    /// included for only half of their retention time, so that nodes do not keep re-adding them to
    /// each other's tables.
    func isTold(_ peer: Peer, now: Instant) -> Bool {
        guard peer.standing.bootEpoch > 0 else { return false }
        return peer.liveness.isLive || peer.isKept
            || now - peer.since < configuration.forgetAfter / 2
    }

    mutating func takeTable(
        _ nonce: UInt64, _ next: NodeID?, _ origin: Origin, into effects: inout [GossipEffect]
    ) {
        guard let answered = pulls.take(nonce) else { return }
        if let seed = answered.seed { seeds.answered(seed, by: origin.id) }
        // A reply with a `next` cursor contains at least one update, so paging always advances.
        guard let next, !answered.isIntroduction else { return }
        if links.contains(origin.id) {
            openComparison(with: origin.id, into: &effects)
        } else {
            pull(after: next, seed: nil, from: origin.address, into: &effects)
        }
    }

    /// Starts a state sync if a peer's table digest differs and queued gossip is unlikely to
    /// explain the difference. Syncs that change nothing back off exponentially.
    mutating func compare(
        _ digest: UInt64, with origin: Origin, now: Instant, into effects: inout [GossipEffect]
    ) {
        pulls.nextSync = min(pulls.nextSync, now + pulls.syncDelay)
        guard digest != table.digest, pulls.nextSync <= now,
            dissemination.isEmpty || pulls.nextSync + configuration.probeInterval * 4 <= now
        else { return }
        pulls.nextSync = now + pulls.syncDelay
        pulls.syncDelay = min(pulls.syncDelay * 2, configuration.deadProbeMaximum)
        if links.contains(origin.id) {
            openComparison(with: origin.id, into: &effects)
        } else {
            pull(after: nil, seed: nil, from: origin.address, into: &effects)
        }
    }
}
