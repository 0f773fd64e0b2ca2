import GrepvineDistCore

extension Membership {
    /// Applies a membership update from a peer, disseminates any change and reports it to the
    /// caller.
    ///
    /// `isFromSync` marks an update that came from a state sync rather than from gossip. A member
    /// listed as dead there is only suspected here. Otherwise, when a network partition heals, each
    /// side would declare the other side's live members dead.
    mutating func absorb(
        _ claim: Claim, from origin: Origin, isHearsay: Bool, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard claim.id != id else {
            absorbAboutSelf(claim, from: origin, now: now, into: &effects)
            return
        }
        guard claim.standing.bootEpoch <= latestBootEpoch else {
            dropImplausible(claim, from: origin, into: &effects)
            return
        }
        guard let index = table.index(of: claim.id) else {
            admit(claim, from: origin, isHearsay: isHearsay, now: now, into: &effects)
            return
        }
        let known = table.peers[index].standing
        guard !claim.standing.isImplausible(after: known) else {
            dropImplausible(claim, from: origin, into: &effects)
            return
        }
        var claim = claim
        if isHearsay, claim.standing.liveness == .dead, known.liveness.isLive,
            claim.standing.incarnation == known.incarnation,
            claim.standing.bootEpoch == known.bootEpoch
        {
            claim.standing.liveness = .suspect
            claim.accusers = [origin.id]
        }
        merge(claim, at: index, now: now, into: &effects)
    }

    /// Merges an update into a known member. The results of this node's own failure detector are
    /// also applied this way.
    mutating func merge(
        _ claim: Claim, at index: Int, now: Instant, into effects: inout [GossipEffect]
    ) {
        let old = table.peers[index].liveness
        var merge = Merge()
        table.update(index) { merge = $0.merge(claim) }
        let isConfirmed = updateSuspicion(claim, at: index, isNew: merge.standing, now: now)
        guard !merge.isNothing || isConfirmed else { return }
        if merge.event == .restarted { probing.abandon(claim.id) }
        settle(index, changedFrom: old, now: now)
        if merge.profile { spread(claim.id, .profile) }
        if merge.standing || isConfirmed { spread(claim.id, .standing) }
        announce(merge, index, into: &effects)
        if merge.event == .suspected {
            statistics.suspicions += 1
            corroborate(claim.id, now: now, into: &effects)
        } else if merge.event == .recovered {
            statistics.recoveries += 1
        }
    }

    /// Adds an unknown member to the table, even if the update says that it is suspect or dead
    /// (S2).
    private mutating func admit(
        _ claim: Claim, from origin: Origin, isHearsay: Bool, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard claim.standing.incarnation <= GossipLimit.incarnationLeap else {
            dropImplausible(claim, from: origin, into: &effects)
            return
        }
        guard table.peers.count < configuration.maximumMembers || evict() else {
            effects.append(.refused(.tableFull(claim.id, from: origin.address)))
            return
        }
        let retry = Backoff(first: now, delay: configuration.deadProbeMinimum)
        insert(Peer(claim, now: now, retry: retry))
        guard let index = table.index(of: claim.id) else { return }
        _ = updateSuspicion(claim, at: index, isNew: true, now: now)
        // A synced table also lists members that died long ago; the cluster already knows of those.
        guard claim.standing.liveness.isLive else {
            if !isHearsay { spread(claim.id, .standing) }
            return
        }
        spread(claim.id, claim.profile == nil ? .standing : .profile)
        probing.add(claim.id, &dice)
        effects.append(.changed(MemberEvent(kind: .joined, member: view(table.peers[index]))))
    }

    /// Starts, confirms or clears the member's suspicion to match its state. Returns true if an
    /// existing suspicion gained an accuser.
    private mutating func updateSuspicion(
        _ claim: Claim, at index: Int, isNew: Bool, now: Instant
    ) -> Bool {
        let peer = table.peers[index]
        guard peer.liveness == .suspect else {
            table.update(index) { $0.suspicion = nil }
            return false
        }
        if isNew || peer.suspicion == nil {
            let suspicion = Suspicion(
                start: now, accusers: claim.accusers, members: table.liveCount,
                configuration: configuration)
            table.update(index) { $0.suspicion = suspicion }
            return false
        }
        guard claim.standing == peer.standing, var suspicion = peer.suspicion else { return false }
        var isConfirmed = false
        for accuser in claim.accusers where suspicion.confirm(by: accuser) { isConfirmed = true }
        table.update(index) { $0.suspicion = suspicion }
        return isConfirmed
    }

    private mutating func settle(
        _ index: Int, changedFrom old: MemberStatus.Liveness, now: Instant
    ) {
        let peer = table.peers[index]
        guard peer.liveness != old else { return }
        let retry = Backoff(
            first: now + configuration.deadProbeMinimum, delay: configuration.deadProbeMinimum)
        table.update(index) {
            $0.since = now
            $0.retry = retry
        }
        if peer.liveness.isLive && !old.isLive { probing.add(peer.id, &dice) }
    }

    private func announce(_ merge: Merge, _ index: Int, into effects: inout [GossipEffect]) {
        let member = view(table.peers[index])
        if let kind = merge.event {
            effects.append(.changed(MemberEvent(kind: kind, member: member)))
        }
        if merge.profile && merge.event != .restarted {
            effects.append(.changed(MemberEvent(kind: .metadataChanged, member: member)))
        }
    }

    /// Queues an update for gossip and resets the state sync backoff, because other members' tables
    /// may now differ from this one.
    mutating func spread(_ id: NodeID, _ kind: Dissemination.Kind) {
        dissemination.enqueue(id, kind)
        pulls.syncDelay = configuration.probeInterval
    }

    private mutating func dropImplausible(
        _ claim: Claim, from origin: Origin, into effects: inout [GossipEffect]
    ) {
        statistics.implausible += 1
        effects.append(
            .refused(
                .implausible(
                    claim.id, incarnation: claim.standing.incarnation, from: origin.address)))
    }
}

extension Membership {
    /// Handles an update about this node. A suspect, dead or left state at or above the node's
    /// current incarnation is refuted with a higher incarnation.
    private mutating func absorbAboutSelf(
        _ claim: Claim, from origin: Origin, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard !hasLeft else { return }
        let mine = own.standing
        if claim.address != own.address, claim.standing.liveness.isLive,
            claim.standing.bootEpoch > mine.bootEpoch || isNewcomer(now: now)
        {
            challenge(claim.address, now: now, into: &effects)
        }
        guard claim.standing.bootEpoch >= mine.bootEpoch else {
            // The sender does not know the current boot epoch yet.
            spread(id, .standing)
            spread(id, .profile)
            return
        }
        guard claim.address == own.address || !claim.standing.liveness.isLive else { return }
        guard claim.standing.bootEpoch <= latestBootEpoch,
            !claim.standing.isImplausible(after: mine)
        else {
            dropImplausible(claim, from: origin, into: &effects)
            return
        }
        guard claim.standing.bootEpoch == mine.bootEpoch else {
            return hearOfSuccessor(claim, now: now, into: &effects)
        }
        if claim.standing > mine {
            if claim.standing.liveness != .alive { noteHealth(1) }
            refute(claim.standing.incarnation)
        } else if claim.standing.liveness != .alive {
            spread(id, .standing)
        }
        if let heard = claim.profile, heard.version > own.profile.version {
            updateSelf { $0.profile.version = heard.version + 1 }
            spread(id, .profile)
        }
        startAnewIfNeeded(into: &effects)
    }

    /// Requests a new boot epoch if peers have pushed this node's incarnation or metadata version
    /// close to the limits at which other nodes reject them.
    private func startAnewIfNeeded(into effects: inout [GossipEffect]) {
        guard
            own.standing.incarnation > GossipLimit.incarnationLeap / 2
                || own.profile.version > GossipLimit.counter / 2
        else { return }
        effects.append(.bootEpochBehind(known: own.standing.bootEpoch))
    }

    /// Refutes a suspicion by raising this node's incarnation above the given one. Does nothing
    /// while the data plane is down (S4).
    mutating func refute(_ claimed: UInt64) {
        guard isHealthy else { return }
        statistics.refutations += 1
        updateSelf { $0.standing.incarnation = max($0.standing.incarnation, claimed) + 1 }
        spread(id, .standing)
    }
}
