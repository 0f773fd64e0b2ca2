import GrepvineDistCore

extension Membership {
    /// Starts the periodic probe if it is due: one member per probe interval, scaled by the local
    /// health multiplier.
    mutating func probeNext(now: Instant, into effects: inout [GossipEffect]) {
        guard probing.next <= now else { return }
        let interval = health.stretched(configuration.probeInterval)
        probing.next = now + interval
        guard let target = probing.takeNext(of: table, except: id, &dice),
            !probing.isOpen(for: target)
        else { return }
        begin(
            target, now: now, indirectAfter: health.stretched(configuration.probeTimeout),
            deadlineAfter: interval, into: &effects)
    }

    /// Probes a member directly and indirectly at the same time, because there is already evidence
    /// that it has failed.
    mutating func probeUrgently(
        _ target: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard target != id, let peer = table[target], peer.liveness.isLive,
            !probing.isOpen(for: target)
        else { return }
        begin(
            target, now: now, indirectAfter: .zero,
            deadlineAfter: health.stretched(configuration.probeTimeout), into: &effects)
        askOthers(now: now, into: &effects)
    }

    /// Probes a newly suspected member, with a probability chosen so that only a few nodes do so
    /// (all of them in a small cluster). A real crash is then confirmed quickly, while a false
    /// suspicion stays unconfirmed.
    mutating func corroborate(
        _ suspect: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard configuration.lifeguard.contains(.suspicion), let peer = table[suspect],
            peer.suspicion?.accusers.contains(id) == false,
            Int.random(in: 0..<max(1, table.aliveCount), using: &dice) < GossipLimit.accusers
        else { return }
        probeUrgently(suspect, now: now, into: &effects)
    }

    private mutating func begin(
        _ target: NodeID, now: Instant, indirectAfter: Duration, deadlineAfter: Duration,
        into effects: inout [GossipEffect]
    ) {
        let probe = Probe(
            target: target, nonce: dice.next(), sent: now, indirectAt: now + indirectAfter,
            deadline: now + deadlineAfter)
        guard let peer = table[target], probing.begin(probe) else { return }
        statistics.probes += 1
        ping(peer, nonce: probe.nonce, into: &effects)
    }

    func pingMessage(_ nonce: UInt64, _ target: NodeID) -> GossipMessage {
        .ping(nonce: nonce, target: target, digest: table.digest)
    }

    private mutating func ping(
        _ peer: Peer, nonce: UInt64, into effects: inout [GossipEffect]
    ) {
        send(
            pingMessage(nonce, peer.id), to: peer.address, about: peer.id,
            limit: configuration.packetLimit, into: &effects)
    }

    /// For each probe whose direct ping has timed out, sends ping requests to a few members and a
    /// fallback probe over the target's TCP stream. A healthy ack on either path completes the
    /// probe.
    private mutating func askOthers(now: Instant, into effects: inout [GossipEffect]) {
        for probe in probing.takeSilent(by: now) {
            let helpers = randomPeers(configuration.indirectProbes) {
                $0.liveness == .alive && $0.id != probe.target
            }
            for helper in helpers {
                send(
                    .pingRequest(nonce: probe.nonce, target: probe.target), to: helper.address,
                    about: helper.id, limit: configuration.packetLimit,
                    atLeast: GossipLimit.pingRequest, into: &effects)
            }
            probing.helped(probe.nonce, by: helpers.count)
            if links.contains(probe.target) {
                statistics.streamProbes += 1
                stream(.probe(nonce: probe.nonce), to: probe.target, into: &effects)
            }
        }
    }

    /// Handles probe timeouts: starts indirect probes, sends nacks that are due, and suspects the
    /// targets of probes that reached their deadline.
    mutating func concludeProbes(now: Instant, into effects: inout [GossipEffect]) {
        askOthers(now: now, into: &effects)
        for relay in probing.takeUnanswered(by: now) {
            post(
                bare(.nack(nonce: relay.originNonce)), .nack(nonce: 0), to: relay.origin,
                limit: relay.limit, into: &effects)
        }
        for probe in probing.takeFailed(by: now) {
            statistics.failedProbes += 1
            noteHealth(probe.blame)
            accuse(probe.target, now: now, into: &effects)
        }
    }

    mutating func noteHealth(_ change: Int) {
        if configuration.lifeguard.contains(.probe) { health.note(change) }
    }

    /// Completes a probe on a direct, relayed or stream ack. An ack that reports an unhealthy data
    /// plane is ignored, so the probe times out (S4).
    mutating func answered(_ nonce: UInt64, isHealthy: Bool) {
        guard isHealthy, probing.close(nonce) else { return }
        noteHealth(-1)
    }

    private mutating func accuse(
        _ target: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard let index = table.index(of: target), table.peers[index].liveness.isLive
        else { return }
        var claim = table.peers[index].claim(withProfile: false)
        claim.standing.liveness = .suspect
        claim.accusers = [id]
        merge(claim, at: index, now: now, into: &effects)
    }

    /// The number of alive members other than this node, each of which could still confirm a
    /// suspicion.
    var witnesses: Int { table.aliveCount - (own.liveness == .alive ? 1 : 0) }

    mutating func concludeSuspicion(
        at index: Int, now: Instant, into effects: inout [GossipEffect]
    ) {
        var claim = table.peers[index].claim(withProfile: false)
        claim.standing.liveness = .dead
        statistics.deaths += 1
        merge(claim, at: index, now: now, into: &effects)
    }

    /// Probes a dead member. The ping carries the dead state, so a member that is running can
    /// refute it (S3).
    mutating func probeDead(at index: Int, now: Instant, into effects: inout [GossipEffect]) {
        var retry = table.peers[index].retry
        // An open stream shows that the host is up, so keep probing often: the member may only be
        // paused or unreachable from this node.
        let longest =
            links.contains(table.peers[index].id)
            ? configuration.deadProbeMinimum : configuration.deadProbeMaximum
        retry.advance(from: now, upTo: longest, &dice)
        table.update(index) { $0.retry = retry }
        seek(table.peers[index], into: &effects)
    }
}

extension Membership {
    /// Pings a dead member. A member known only from the stored topology (boot epoch 0) has nothing
    /// to refute, so it is sent a pull that starts at its own id, which introduces both nodes to
    /// each other.
    private mutating func seek(_ peer: Peer, into effects: inout [GossipEffect]) {
        guard peer.standing.bootEpoch == 0 else {
            return ping(peer, nonce: dice.next(), into: &effects)
        }
        pull(
            after: peer.id.predecessor, seed: nil, isIntroduction: true, from: peer.address,
            into: &effects)
    }

    mutating func answerPing(
        _ nonce: UInt64, _ target: NodeID, _ digest: UInt64, _ origin: Origin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard target == id else { return }
        send(
            .ack(nonce: nonce, digest: table.digest, healthy: isHealthy), to: origin.address,
            about: origin.id, limit: limit(for: origin), into: &effects)
        if isVerified(origin) { compare(digest, with: origin, now: now, into: &effects) }
    }

    /// Forwards an ack to the member that requested the indirect probe, if there is one.
    mutating func relayAck(
        _ nonce: UInt64, isHealthy: Bool, into effects: inout [GossipEffect]
    ) {
        guard let relay = probing.takeRelay(nonce) else { return }
        let answer = GossipMessage.relayedAck(nonce: relay.originNonce, healthy: isHealthy)
        post(bare(answer), answer, to: relay.origin, limit: relay.limit, into: &effects)
    }

    mutating func takeAck(
        _ nonce: UInt64, _ digest: UInt64, _ healthy: Bool, _ origin: Origin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        relayAck(nonce, isHealthy: healthy, into: &effects)
        guard let probe = probing.probe(nonce), probe.target == origin.id,
            let index = table.index(of: origin.id)
        else { return }
        table.update(index) {
            $0.lastSeen = now
            $0.path = origin.address
            $0.took(now - probe.sent)
        }
        answered(nonce, isHealthy: healthy)
        compare(digest, with: origin, now: now, into: &effects)
    }

    /// Pings `target` on behalf of a live member; unknown requesters and targets are ignored. To
    /// prevent amplification, an unverified source gets a byte budget of its request's size: half
    /// for the ping, and a quarter each for a nack and a late ack.
    mutating func relayPing(
        _ nonce: UInt64, _ target: NodeID, _ origin: Origin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard table.liveness(of: origin.id)?.isLive == true, target != id,
            let peer = table[target]
        else { return }
        let nacks = configuration.lifeguard.contains(.probe)
        let relay = Probing.Relay(
            nonce: dice.next(), origin: origin.address, originNonce: nonce,
            limit: isVerified(origin) ? configuration.packetLimit : origin.size / 4,
            nackAt: nacks ? now + configuration.probeTimeout * 4 / 5 : nil)
        probing.relay(relay)
        send(
            pingMessage(relay.nonce, target), to: peer.address, about: target,
            limit: isVerified(origin) ? configuration.packetLimit : origin.size / 2, into: &effects)
    }
}
