import GrepvineDistCore

extension Membership {
    /// Applies a membership update from a peer, disseminates any change and reports it to the
    /// caller.
    ///
    /// `isFromSync` marks an update that came from a state sync rather than from gossip. A member
    /// listed as dead there is only suspected here. Otherwise, when a network partition heals, each
    /// side would declare the other side's live members dead.
    mutating func apply(
        _ update: MembershipUpdate, from origin: PacketOrigin, isFromSync: Bool, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard update.id != id else {
            applyUpdateAboutSelf(update, from: origin, now: now, into: &effects)
            return
        }
        guard update.state.bootEpoch <= maxBootEpoch else {
            rejectImplausible(update, from: origin, into: &effects)
            return
        }
        guard let index = table.index(of: update.id) else {
            addMember(update, from: origin, isFromSync: isFromSync, now: now, into: &effects)
            return
        }
        let known = table.peers[index].state
        let boot = MemberIdentity(id: update.id, bootEpoch: update.state.bootEpoch)
        // If another member follows the new process, all must, so that they agree.
        if origin.id == update.id, isDuplicate(boot, at: update.address) { return }
        guard !update.state.isImplausible(after: known) else {
            rejectImplausible(update, from: origin, into: &effects)
            return
        }
        var update = update
        if isFromSync, update.state.liveness == .dead, known.liveness.isLive,
            update.state.incarnation == known.incarnation,
            update.state.bootEpoch == known.bootEpoch
        {
            update.state.liveness = .suspect
            update.accusers = [origin.id]
        }
        merge(update, at: index, now: now, into: &effects)
    }

    /// Merges an update into a known member. The results of this node's own failure detector are
    /// also applied this way.
    mutating func merge(
        _ update: MembershipUpdate, at index: Int, now: Instant, into effects: inout [GossipEffect]
    ) {
        let old = table.peers[index].liveness
        var merge = MemberChange()
        table.update(index) { merge = $0.merge(update) }
        let isConfirmed = updateSuspicion(update, at: index, isNew: merge.stateChanged, now: now)
        guard !merge.isEmpty || isConfirmed else { return }
        if merge.isNewProcess { probing.cancel(update.id) }
        handleLivenessChange(index, changedFrom: old, now: now)
        if merge.metadataChanged { disseminate(update.id, .metadata) }
        if merge.stateChanged || isConfirmed { disseminate(update.id, .state) }
        emitEvents(merge, index, into: &effects)
        if merge.event == .suspected {
            statistics.suspicions += 1
            probeToConfirm(update.id, now: now, into: &effects)
        } else if merge.event == .recovered {
            statistics.recoveries += 1
        }
    }

    /// Adds an unknown member to the table, even if the update says that it is suspect or dead
    /// (rule S2).
    private mutating func addMember(
        _ update: MembershipUpdate, from origin: PacketOrigin, isFromSync: Bool, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard update.state.incarnation <= GossipLimit.maxIncarnationJump else {
            rejectImplausible(update, from: origin, into: &effects)
            return
        }
        guard table.peers.count < configuration.maxMembers || evictDeadMember() else {
            effects.append(.rejected(.tableFull(update.id, from: origin.address)))
            return
        }
        let retry = RetrySchedule(first: now, delay: configuration.minDeadProbeDelay)
        insert(MemberRecord(update, now: now, retry: retry))
        guard let index = table.index(of: update.id) else { return }
        _ = updateSuspicion(update, at: index, isNew: true, now: now)
        // Do not gossip a dead or departed member learned from a peer's member table: such a table
        // also lists members that died long ago, which the cluster already knows.
        guard update.state.liveness.isLive else {
            if !isFromSync { disseminate(update.id, .state) }
            return
        }
        disseminate(update.id, update.versionedMetadata == nil ? .state : .metadata)
        probing.add(update.id, &random)
        effects.append(.changed(MemberEvent(kind: .joined, member: view(table.peers[index]))))
    }

    /// Starts, confirms or clears the member's suspicion to match its state. Returns true if an
    /// existing suspicion gained an accuser.
    private mutating func updateSuspicion(
        _ update: MembershipUpdate, at index: Int, isNew: Bool, now: Instant
    ) -> Bool {
        let peer = table.peers[index]
        guard peer.liveness == .suspect else {
            table.update(index) { $0.suspicion = nil }
            return false
        }
        if isNew || peer.suspicion == nil {
            let suspicion = Suspicion(
                start: now, accusers: update.accusers, members: table.liveCount,
                configuration: configuration)
            table.update(index) { $0.suspicion = suspicion }
            return false
        }
        guard update.state == peer.state, var suspicion = peer.suspicion else { return false }
        var isConfirmed = false
        for accuser in update.accusers where suspicion.confirm(by: accuser) { isConfirmed = true }
        table.update(index) { $0.suspicion = suspicion }
        return isConfirmed
    }

    private mutating func handleLivenessChange(
        _ index: Int, changedFrom old: MemberStatus.Liveness, now: Instant
    ) {
        let peer = table.peers[index]
        guard peer.liveness != old else { return }
        let retry = RetrySchedule(
            first: now + configuration.minDeadProbeDelay, delay: configuration.minDeadProbeDelay)
        table.update(index) {
            $0.since = now
            $0.retry = retry
        }
        if peer.liveness.isLive && !old.isLive { probing.add(peer.id, &random) }
    }

    private func emitEvents(_ merge: MemberChange, _ index: Int, into effects: inout [GossipEffect])
    {
        let member = view(table.peers[index])
        if let kind = merge.event {
            effects.append(.changed(MemberEvent(kind: kind, member: member)))
        }
        if merge.metadataChanged && !merge.isNewProcess {
            effects.append(.changed(MemberEvent(kind: .metadataChanged, member: member)))
        }
    }

    /// Queues an update for gossip and resets the state sync backoff, because other members' tables
    /// may now differ from this one.
    mutating func disseminate(_ id: NodeID, _ kind: DisseminationQueue.Kind) {
        dissemination.enqueue(id, kind)
        pulls.syncDelay = configuration.probeInterval
    }

    private mutating func rejectImplausible(
        _ update: MembershipUpdate, from origin: PacketOrigin, into effects: inout [GossipEffect]
    ) {
        statistics.implausible += 1
        effects.append(
            .rejected(
                .implausible(
                    update.id, incarnation: update.state.incarnation, from: origin.address)))
    }

    /// Handles an update about this node. A suspect, dead or left state at or above the node's
    /// current incarnation is refuted with a higher incarnation.
    private mutating func applyUpdateAboutSelf(
        _ update: MembershipUpdate, from origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard !hasLeft else { return }
        let mine = localMember.state
        if update.address != localMember.address, update.state.liveness.isLive,
            update.state.bootEpoch > mine.bootEpoch || isNewcomer(now: now)
        {
            challenge(update.address, now: now, into: &effects)
        }
        guard update.state.bootEpoch >= mine.bootEpoch else {
            // The update describes an earlier boot of this node, so gossip the current state and
            // metadata.
            disseminate(id, .state)
            disseminate(id, .metadata)
            return
        }
        guard update.address == localMember.address || !update.state.liveness.isLive else {
            if update.state.bootEpoch <= maxBootEpoch {
                listedBootEpoch = max(listedBootEpoch, update.state.bootEpoch)
            }
            return supersedeDuplicate(into: &effects)
        }
        guard update.state.bootEpoch <= maxBootEpoch,
            !update.state.isImplausible(after: mine)
        else {
            rejectImplausible(update, from: origin, into: &effects)
            return
        }
        guard update.state.bootEpoch == mine.bootEpoch else {
            return handleHigherBootEpoch(update, now: now, into: &effects)
        }
        if update.state > mine {
            if update.state.liveness != .alive { adjustLocalHealth(1) }
            refute(update.state.incarnation)
        } else if update.state.liveness != .alive {
            disseminate(id, .state)
        }
        if let received = update.versionedMetadata,
            received.version > localMember.versionedMetadata.version
        {
            updateSelf { $0.versionedMetadata.version = received.version + 1 }
            disseminate(id, .metadata)
        }
        requestNewBootEpochIfNeeded(into: &effects)
    }

    /// Requests a new boot epoch, which restarts this node's incarnation and metadata version, if
    /// peers have pushed either counter close to the limit at which other nodes reject it.
    private func requestNewBootEpochIfNeeded(into effects: inout [GossipEffect]) {
        guard
            localMember.state.incarnation > GossipLimit.maxIncarnationJump / 2
                || localMember.versionedMetadata.version > GossipLimit.maxCounter / 2
        else { return }
        effects.append(.bootEpochBehind(known: localMember.state.bootEpoch))
    }

    /// Refutes a suspicion by raising this node's incarnation above the given one. Does nothing
    /// while this node cannot serve connections (rule S4).
    mutating func refute(_ incarnation: UInt64) {
        guard isHealthy else { return }
        statistics.refutations += 1
        updateSelf { $0.state.incarnation = max($0.state.incarnation, incarnation) + 1 }
        disseminate(id, .state)
    }
}
