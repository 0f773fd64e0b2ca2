import GrepvineDistCore

extension Membership {
    /// Starts the periodic probe if it is due: one member per probe interval, scaled by the local
    /// health multiplier.
    mutating func probeNext(now: Instant, into effects: inout [GossipEffect]) {
        guard probing.next <= now else { return }
        let interval = health.scaled(configuration.probeInterval)
        probing.next = now + interval
        guard let target = probing.takeNext(of: table, except: id, &random),
            !probing.isInFlight(for: target)
        else { return }
        startProbe(
            target, now: now, indirectAfter: health.scaled(configuration.probeTimeout),
            deadlineAfter: interval, into: &effects)
    }

    /// Probes a member directly and indirectly at the same time, because there is already evidence
    /// that it has failed.
    mutating func probeImmediately(
        _ target: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard target != id, let peer = table[target], peer.liveness.isLive,
            !probing.isInFlight(for: target)
        else { return }
        startProbe(
            target, now: now, indirectAfter: .zero,
            deadlineAfter: health.scaled(configuration.probeTimeout), into: &effects)
        sendIndirectProbes(now: now, into: &effects)
    }

    /// Probes a newly suspected member, with a probability chosen so that only a few nodes do so
    /// (all of them in a small cluster). A real crash is then confirmed quickly, while a false
    /// suspicion stays unconfirmed.
    mutating func probeToConfirm(
        _ suspect: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard configuration.lifeguard.contains(.suspicion), let peer = table[suspect],
            peer.suspicion?.accusers.contains(id) == false,
            Int.random(in: 0..<max(1, table.aliveCount), using: &random) < GossipLimit.maxAccusers
        else { return }
        probeImmediately(suspect, now: now, into: &effects)
    }

    private mutating func startProbe(
        _ target: NodeID, now: Instant, indirectAfter: Duration, deadlineAfter: Duration,
        into effects: inout [GossipEffect]
    ) {
        let probe = Probe(
            target: target, nonce: random.next(), sent: now, indirectAt: now + indirectAfter,
            deadline: now + deadlineAfter)
        guard let peer = table[target], probing.begin(probe) else { return }
        statistics.probes += 1
        ping(peer, nonce: probe.nonce, into: &effects)
    }

    func pingMessage(_ nonce: UInt64, _ target: NodeID) -> GossipMessage {
        .ping(nonce: nonce, target: target, digest: table.digest)
    }

    private mutating func ping(
        _ peer: MemberRecord, nonce: UInt64, into effects: inout [GossipEffect]
    ) {
        send(
            pingMessage(nonce, peer.id), to: peer.address, about: peer.id,
            limit: configuration.maxPacketSize, into: &effects)
    }

    /// For each probe whose direct ping has timed out, sends ping requests to a few members and a
    /// fallback probe over the target's TCP stream. A healthy ack on either path completes the
    /// probe.
    private mutating func sendIndirectProbes(now: Instant, into effects: inout [GossipEffect]) {
        for probe in probing.takeDueForIndirect(by: now) {
            let intermediaries = randomPeers(configuration.indirectProbes) {
                $0.liveness == .alive && $0.id != probe.target
            }
            for intermediary in intermediaries {
                send(
                    .pingRequest(nonce: probe.nonce, target: probe.target),
                    to: intermediary.address,
                    about: intermediary.id, limit: configuration.maxPacketSize,
                    atLeast: GossipLimit.minPingRequestSize, into: &effects)
            }
            probing.recordIndirectProbes(probe.nonce, by: intermediaries.count)
            if links.contains(probe.target) {
                statistics.streamProbes += 1
                stream(.probe(nonce: probe.nonce), to: probe.target, into: &effects)
            }
        }
    }

    /// Handles probe timeouts: starts indirect probes, sends nacks that are due, and suspects the
    /// targets of probes that reached their deadline.
    mutating func handleProbeTimeouts(now: Instant, into effects: inout [GossipEffect]) {
        sendIndirectProbes(now: now, into: &effects)
        for relay in probing.takeDueForNack(by: now) {
            sendBody(
                bareBody(.nack(nonce: relay.originNonce)), .nack(nonce: 0), to: relay.origin,
                limit: relay.limit, into: &effects)
        }
        let failed = probing.inFlight.filter { $0.deadline + grace(for: $0.target) <= now }
        for probe in failed { _ = probing.complete(probe.nonce) }
        for probe in failed {
            statistics.failedProbes += 1
            adjustLocalHealth(probe.healthPenalty)
            markSuspect(probe.target, now: now, into: &effects)
        }
    }

    mutating func adjustLocalHealth(_ change: Int) {
        if configuration.lifeguard.contains(.probe) { health.adjust(change) }
    }

    /// Completes a probe on an ack that arrived directly, through an intermediary or over TCP. An
    /// ack that says the member cannot serve connections is ignored, so the probe times out (rule
    /// S4).
    mutating func completeProbe(_ nonce: UInt64, isHealthy: Bool) {
        guard isHealthy, probing.complete(nonce) else { return }
        adjustLocalHealth(-1)
    }

    private mutating func markSuspect(
        _ target: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard let index = table.index(of: target), table.peers[index].liveness.isLive
        else { return }
        var update = table.peers[index].makeUpdate(withMetadata: false)
        update.state.liveness = .suspect
        update.accusers = [id]
        merge(update, at: index, now: now, into: &effects)
        repeatSuspicions(into: &effects)
    }

    /// Gossips all suspicions again if there are several, starting with an alive member. The failed
    /// members may have received every transmission, which would leave a suspicion unconfirmed
    /// until its maximum timeout.
    private mutating func repeatSuspicions(into effects: inout [GossipEffect]) {
        let suspects = table.nonAlive.filter { table.liveness(of: $0) == .suspect }
        guard suspects.count > 1, let peer = randomPeers(1, where: { $0.liveness == .alive }).first
        else { return }
        for suspect in suspects { dissemination.enqueue(suspect, .state) }
        send(
            .gossip, to: peer.address, about: peer.id, limit: configuration.maxPacketSize,
            into: &effects)
    }

    /// The number of alive members other than this node, each of which could still confirm a
    /// suspicion.
    var otherAliveCount: Int { table.aliveCount - (localMember.liveness == .alive ? 1 : 0) }

    mutating func declareDead(
        at index: Int, now: Instant, into effects: inout [GossipEffect]
    ) {
        var update = table.peers[index].makeUpdate(withMetadata: false)
        update.state.liveness = .dead
        statistics.deaths += 1
        merge(update, at: index, now: now, into: &effects)
    }

    /// Probes a dead member. The ping carries the dead state, so a member that is running can
    /// refute it (rule S3).
    mutating func probeDead(at index: Int, now: Instant, into effects: inout [GossipEffect]) {
        var retry = table.peers[index].retry
        // An open TCP connection shows that the dead member's host is up, so keep probing often:
        // the member may only be paused or unreachable from this node.
        let maxDelay =
            links.contains(table.peers[index].id)
            ? configuration.minDeadProbeDelay : configuration.maxDeadProbeDelay
        retry.advance(from: now, upTo: maxDelay, &random)
        table.update(index) { $0.retry = retry }
        contactDeadMember(table.peers[index], into: &effects)
    }

    /// Pings a dead member. A member known only from the stored topology (boot epoch 0) has nothing
    /// to refute. It is instead sent a request for its member table, starting at its own id, which
    /// introduces the two nodes to each other.
    private mutating func contactDeadMember(
        _ peer: MemberRecord, into effects: inout [GossipEffect]
    ) {
        guard peer.state.bootEpoch == 0 else {
            return ping(peer, nonce: random.next(), into: &effects)
        }
        pull(
            after: peer.id.predecessor, seed: nil, isIntroduction: true, from: peer.address,
            into: &effects)
    }

    mutating func handlePing(
        _ nonce: UInt64, _ target: NodeID, _ digest: UInt64, _ origin: PacketOrigin, now: Instant,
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
        let reply = GossipMessage.relayedAck(nonce: relay.originNonce, healthy: isHealthy)
        sendBody(bareBody(reply), reply, to: relay.origin, limit: relay.limit, into: &effects)
    }

    mutating func handleAck(
        _ nonce: UInt64, _ digest: UInt64, _ healthy: Bool, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        relayAck(nonce, isHealthy: healthy, into: &effects)
        guard let probe = probing.probe(nonce), probe.target == origin.id,
            let index = table.index(of: origin.id)
        else { return }
        table.update(index) {
            $0.lastSeen = now
            $0.verifiedAddress = origin.address
            $0.recordRoundTrip(now - probe.sent)
        }
        completeProbe(nonce, isHealthy: healthy)
        compare(digest, with: origin, now: now, into: &effects)
    }

    /// Pings `target` on behalf of a live member; unknown requesters and targets are ignored. To
    /// prevent amplification attacks, a request from an unverified address may cause at most its
    /// own size in traffic: half for the ping, and a quarter each for a nack and a late ack.
    mutating func handlePingRequest(
        _ nonce: UInt64, _ target: NodeID, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard table.liveness(of: origin.id)?.isLive == true, target != id,
            let peer = table[target]
        else { return }
        let nacks = configuration.lifeguard.contains(.probe)
        let relay = ProbeTracker.Relay(
            nonce: random.next(), origin: origin.address, originNonce: nonce,
            limit: isVerified(origin) ? configuration.maxPacketSize : origin.size / 4,
            nackAt: nacks ? now + configuration.probeTimeout * 4 / 5 : nil)
        probing.relay(relay)
        send(
            pingMessage(relay.nonce, target), to: peer.address, about: target,
            limit: isVerified(origin) ? configuration.maxPacketSize : origin.size / 2,
            into: &effects)
    }
}
