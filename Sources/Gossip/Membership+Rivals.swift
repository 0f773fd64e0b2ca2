import GrepvineDistCore

/// Detection of two processes that use the same node id (S1).
///
/// A starting node pings the address at which peers list its id. A reply echoes the random nonce
/// and so proves that a duplicate is running, and the newcomer stops. Without a reply, the entry
/// belongs to a previous boot. Both processes log a conflict.
///
/// An established node may be replaced while it is unreachable or paused. When it returns, it pings
/// its replacement in the same way and stops if the replacement replies.
extension Membership {
    /// How long a node counts as a newcomer after its first contact with the cluster.
    static var probation: Duration { .seconds(10) }

    /// Returns whether this node is still on probation. A node that has seeds or other topology
    /// members but has reached none of them stays a newcomer, however long it runs.
    func isNewcomer(now: Instant) -> Bool {
        let isAlone = seeds.isEmpty && kept.allSatisfy { $0 == id }
        guard let settling = met ?? (isAlone ? started : nil) else { return true }
        return now < settling + Self.probation
    }

    private func rival(_ nonce: UInt64, now: Instant) -> GossipMessage {
        .rival(nonce: nonce, settled: !isNewcomer(now: now), began: firstBootEpoch)
    }

    /// Pings an address at which another process may be using this node's id, at most once per
    /// second.
    mutating func challenge(
        _ address: Address, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard address != own.address, !hasLeft,
            challenged.map({ $0.at + .seconds(1) <= now }) ?? true
        else { return }
        let nonce = dice.next()
        challenged = (nonce, now)
        let question = pingMessage(nonce, id)
        post(
            bare(question), question, to: address, limit: configuration.packetLimit, into: &effects)
    }

    /// Handles a datagram that carries this node's own id. It may be this node's own pull (a seed
    /// points at the node itself), a delayed datagram from a previous boot, or a datagram from a
    /// duplicate process.
    mutating func receiveFromSelf(
        _ datagram: GossipDatagram, _ origin: Origin, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        if case .pull(let nonce, _) = datagram.message, let pull = pulls.take(nonce) {
            if let seed = pull.seed { seeds.answered(seed, by: id) }
            return
        }
        guard !hasLeft,
            datagram.sender.bootEpoch != own.standing.bootEpoch || origin.address != own.address
        else { return }
        switch datagram.message {
        case .ping(let nonce, id, _), .pull(let nonce, _):
            effects.append(.refused(.duplicateID(id, address: origin.address)))
            let answer = rival(nonce, now: now)
            post(bare(answer), answer, to: origin.address, limit: origin.size, into: &effects)
            outliveRival(of: datagram.sender.bootEpoch, into: &effects)
        case .rival(let nonce, let isSettled, let began):
            guard challenged?.nonce == nonce || pulls.take(nonce) != nil else { return }
            (challenged, successor) = (nil, nil)
            effects.append(.refused(.duplicateID(id, address: origin.address)))
            let theirs = datagram.sender.bootEpoch
            // Between two newcomers the earlier start wins; between two established nodes the
            // higher boot epoch wins. A newcomer always yields to an established node.
            let givesWay =
                isNewcomer(now: now)
                ? isSettled || began < firstBootEpoch : isSettled && theirs > own.standing.bootEpoch
            if givesWay {
                effects.append(.displaced(by: origin.address))
            } else if !isSettled {
                outliveRival(of: theirs, into: &effects)
            }
            return
        default: break
        }
        if isNewcomer(now: now) { challenge(origin.address, now: now, into: &effects) }
    }

    /// Handles an update that lists this node under a higher boot epoch. If this node is
    /// established and the update shows a live process at another address, that process gets time
    /// to reply to the challenge. Otherwise this node requests a still higher boot epoch.
    mutating func hearOfSuccessor(
        _ claim: Claim, now: Instant, into effects: inout [GossipEffect]
    ) {
        let known = claim.standing.bootEpoch
        guard !isNewcomer(now: now), claim.standing.liveness.isLive, claim.address != own.address
        else { return effects.append(.bootEpochBehind(known: known)) }
        guard let challenged else { return }
        successor = (
            max(known, successor?.bootEpoch ?? 0),
            successor?.due ?? challenged.at + max(.seconds(1), configuration.probeTimeout)
        )
    }

    /// Requests a higher boot epoch if the supposed replacement of this node did not reply in time.
    mutating func outliveSuccessor(now: Instant, into effects: inout [GossipEffect]) {
        guard let successor, successor.due <= now else { return }
        self.successor = nil
        guard successor.bootEpoch >= own.standing.bootEpoch else { return }
        effects.append(.bootEpochBehind(known: successor.bootEpoch))
    }

    /// Requests a boot epoch above that of a duplicate process. Peers may have taken the duplicate
    /// for a restart of this node and switched to its address; only a higher boot epoch switches
    /// them back.
    private func outliveRival(of bootEpoch: UInt64, into effects: inout [GossipEffect]) {
        guard bootEpoch > own.standing.bootEpoch, bootEpoch <= latestBootEpoch else { return }
        effects.append(.bootEpochBehind(known: bootEpoch))
    }
}
