package import GrepvineDistCore

/// Detection of two processes that use the same node id (rule S1).
///
/// A starting node pings the address at which peers list its id. A reply echoes the random nonce
/// and so proves that a duplicate is running, and the newcomer stops. Without a reply, the entry
/// belongs to a previous boot. Both processes log a conflict. The other members ignore the newcomer
/// while they are connected to the first process, which therefore continues undisturbed.
///
/// An established node may be replaced while it is unreachable or paused. When it returns, it pings
/// its replacement in the same way and stops if the replacement replies.
extension Membership {
    /// How long a node counts as a newcomer after its first contact with the cluster. A newcomer
    /// stops if it finds an established process with the same node id.
    static var probation: Duration { .seconds(10) }

    /// Returns whether this node joined so recently that it must yield to an established process
    /// with the same node id. A node that has seeds or other topology members but has reached none
    /// of them stays a newcomer, however long it runs.
    func isNewcomer(now: Instant) -> Bool {
        let isStandalone = seeds.isEmpty && pinned.allSatisfy { $0 == id }
        guard let probationStart = firstContact ?? (isStandalone ? startTime : nil) else {
            return true
        }
        return now < probationStart + Self.probation
    }

    private func duplicateNodeReply(_ nonce: UInt64, now: Instant) -> GossipMessage {
        .duplicateNode(
            nonce: nonce, established: !isNewcomer(now: now), firstBootEpoch: firstBootEpoch)
    }

    /// Pings an address at which another process may be using this node's id, at most once per
    /// second.
    mutating func challenge(
        _ address: Address, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard address != localMember.address, !hasLeft,
            lastChallenge.map({ $0.at + .seconds(1) <= now }) ?? true
        else { return }
        let nonce = random.next()
        lastChallenge = (nonce, now)
        let ping = pingMessage(nonce, id)
        sendBody(
            bareBody(ping), ping, to: address, limit: configuration.maxPacketSize, into: &effects)
    }

    /// Handles a datagram that carries this node's own id. It may be this node's own pull (a seed
    /// points at the node itself), a delayed datagram from a previous boot, or a datagram from a
    /// duplicate process.
    mutating func receiveFromSelf(
        _ datagram: GossipDatagram, _ origin: PacketOrigin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        if case .pull(let nonce, _) = datagram.message, let pull = pulls.take(nonce) {
            if let seed = pull.seed { seeds.markReplied(seed, by: id) }
            return
        }
        guard !hasLeft,
            datagram.sender.bootEpoch != localMember.state.bootEpoch
                || origin.address != localMember.address
        else { return }
        switch datagram.message {
        case .ping(let nonce, id, _)
        where nonce == lastChallenge?.nonce && datagram.sender == identity:
            // The node has challenged itself: it advertises a host name, and now has the IP address
            // to which another member's name still resolves.
            return
        case .ping(let nonce, id, _), .pull(let nonce, _):
            effects.append(.rejected(.duplicateID(id, address: origin.address)))
            let reply = duplicateNodeReply(nonce, now: now)
            sendBody(bareBody(reply), reply, to: origin.address, limit: origin.size, into: &effects)
            refuse(datagram.sender.bootEpoch, into: &effects)
        case .duplicateNode(let nonce, let isEstablished, let theirFirstBootEpoch):
            guard lastChallenge?.nonce == nonce || pulls.take(nonce) != nil else { return }
            (lastChallenge, replacement) = (nil, nil)
            effects.append(.rejected(.duplicateID(id, address: origin.address)))
            let theirs = datagram.sender.bootEpoch
            // Decide which of two processes with the same node id must stop. A newcomer (recently
            // joined) always yields to an established process. Between two newcomers the earlier
            // start wins; between two established processes the higher boot epoch wins.
            let mustYield =
                isNewcomer(now: now)
                ? isEstablished || theirFirstBootEpoch < firstBootEpoch
                : isEstablished && theirs > localMember.state.bootEpoch
            if mustYield {
                effects.append(.displaced(by: origin.address))
            } else if !isEstablished {
                refuse(theirs, into: &effects)
            }
            return
        default: break
        }
        if isNewcomer(now: now) { challenge(origin.address, now: now, into: &effects) }
    }

    /// Handles an update that lists this node under a higher boot epoch. If this node is no longer
    /// a newcomer and the update shows a live process at another address, that process gets time to
    /// reply to a ping and so prove that it has replaced this node. Otherwise this node requests a
    /// still higher boot epoch.
    mutating func handleHigherBootEpoch(
        _ update: MembershipUpdate, now: Instant, into effects: inout [GossipEffect]
    ) {
        let known = update.state.bootEpoch
        guard !isNewcomer(now: now), update.state.liveness.isLive,
            update.address != localMember.address
        else { return effects.append(.bootEpochBehind(known: known)) }
        guard let lastChallenge else { return }
        replacement = (
            max(known, replacement?.bootEpoch ?? 0),
            replacement?.due ?? lastChallenge.at + max(.seconds(1), configuration.probeTimeout)
        )
    }

    /// Requests a higher boot epoch if another process that peers list under this node's id did not
    /// reply to a ping in time.
    mutating func handleReplacementTimeout(now: Instant, into effects: inout [GossipEffect]) {
        guard let replacement, replacement.due <= now else { return }
        self.replacement = nil
        guard replacement.bootEpoch >= localMember.state.bootEpoch else { return }
        effects.append(.bootEpochBehind(known: replacement.bootEpoch))
    }

    private mutating func refuse(_ bootEpoch: UInt64, into effects: inout [GossipEffect]) {
        guard bootEpoch <= maxBootEpoch else { return }
        refusedBootEpoch = max(refusedBootEpoch, bootEpoch)
        supersedeDuplicate(into: &effects)
    }

    /// Requests a boot epoch above that of a refused duplicate, if a peer has taken the duplicate
    /// for a restart of this node. Only a higher boot epoch switches that peer back. The duplicate
    /// may have answered it in this node's name, so the caller recovers as after a loss of data.
    func supersedeDuplicate(into effects: inout [GossipEffect]) {
        guard listedBootEpoch > localMember.state.bootEpoch, listedBootEpoch <= refusedBootEpoch
        else { return }
        effects.append(.bootEpochBehind(known: refusedBootEpoch))
    }
}

/// The other members' side.
extension Membership {
    /// Returns the boot epoch of a member that is alive and has an open stream; otherwise nil.
    package func connectedBootEpoch(of id: NodeID) -> UInt64? {
        guard links.contains(id), let state = table[id]?.state, state.liveness == .alive,
            state.bootEpoch > 0
        else { return nil }
        return state.bootEpoch
    }

    /// Whether a process claims the id of a member that is still connected at another address. If
    /// that member has in fact stopped, the claim succeeds once it is disconnected or suspected.
    package func isDuplicate(_ process: MemberIdentity, at address: Address) -> Bool {
        guard let known = connectedBootEpoch(of: process.id) else { return false }
        return process.bootEpoch > known && table[process.id]?.address != address
    }

    /// Reports that the caller has accepted a connection from a member. If it is from a new boot at
    /// another address, this node follows that boot and tells the others.
    package mutating func connected(
        by process: MemberIdentity, at address: Address, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard hasStarted, let known = table[process.id], known.address != address,
            known.state.bootEpoch < process.bootEpoch,
            address.host.utf8.count <= GossipLimit.maxHostLength
        else { return }
        let update = MembershipUpdate(
            id: process.id, name: known.name, address: address,
            state: MemberState(bootEpoch: process.bootEpoch, incarnation: 0, liveness: .alive))
        let origin = PacketOrigin(id: process.id, address: address, size: 0)
        apply(update, from: origin, isFromSync: false, now: now, into: &effects)
        schedule(now: now)
    }
}
