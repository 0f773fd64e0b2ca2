package import GrepvineDistCore
package import GrepvineGossip

/// Applies membership changes to the context.
extension NodeContext {
    /// Stops this node because an older process already uses its node ID (rule S1).
    package mutating func haltAsDuplicate(of address: Address) {
        let reason =
            "the name \(configuration.name) is taken: the member at \(address) has the"
            + " same id (\(id)) as this node at \(configuration.address); give each node"
            + " its own --name or --data directory"
        log(.error, "duplicate-id", ["reason": .text(reason)])
        effects.append(.halt(reason))
    }

    /// Raises the boot epoch above the one that peers remember from a previous boot of this node
    /// (rule S1).
    package mutating func raiseBootEpoch(above known: UInt64) {
        bootEpoch = known + 1
        clock.update(origin: NodeContext.origin(id, bootEpoch))
        persist()
        log(.warning, "boot-epoch-raised", ["boot_epoch": .count(Int(clamping: bootEpoch))])
        gossip.adopt(bootEpoch: bootEpoch, now: now.instant)
    }

    package mutating func handleMemberEvent(_ event: MemberEvent) {
        let fields: KeyValuePairs<String, LogValue> = [
            "member": .text(event.member.name), "id": .of(event.member.id),
            "address": .of(event.member.address),
        ]
        switch event.kind {
        case .joined: log(.info, "member-joined", fields)
        case .suspected: log(.warning, "member-suspected", fields)
        case .recovered: log(.info, "member-recovered", fields)
        case .died: log(.warning, "member-died", fields)
        case .left: log(.info, "member-left", fields)
        case .restarted: log(.info, "member-restarted", fields)
        case .metadataChanged: break
        }
        let hasReturned = [.joined, .recovered, .restarted].contains(event.kind)
        if hasReturned, peers[event.member.id]?.isConnected == false {
            effects.append(.dial(event.member.id))
        }
    }

    /// Rebuilds the peer table with addresses and liveness from gossip. The peers are all members
    /// of the topology and all other nodes that gossip does not consider dead or departed.
    package mutating func updatePeers() {
        var wanted: [NodeID: (name: String, address: Address)] = [:]
        for member in topology?.members ?? [] where member.id != id {
            wanted[member.id] = (member.name, member.address)
        }
        // A member at this node's own address can only be a previous boot under another ID.
        for member in gossip.members
        where member.id != id && member.bootEpoch > 0
            && member.address != configuration.address
        {
            let isKnown = wanted[member.id] != nil
            if isKnown || (member.liveness != .dead && member.liveness != .left) {
                wanted[member.id] = (member.name, member.address)
            }
        }
        for peer in peers.all where peer.isConnected && wanted[peer.id] == nil {
            events.append(.peerDeleted(peer.id))
        }
        let ids = wanted.keys.sorted()
        let before = peers.all.map { PeerEndpoint(id: $0.id, address: $0.address) }
        peers.all = ids.map { id in
            var peer =
                peers[id]
                ?? PeerState(
                    id: id, outbox: Outbox(limit: limits.maxPeerOutputBytes),
                    now: now.instant)
            peer.name = wanted[id]!.name
            peer.address = wanted[id]!.address
            // Until gossip has heard from a peer, only its connection determines whether it is
            // reachable.
            if let seen = gossip.member(id), seen.bootEpoch > 0 {
                peer.liveness = seen.liveness
            }
            peer.isInOtherZone = isInOtherZone(id)
            peer.outbox.compressor = compresses(to: id) ? peers.compressor : nil
            return peer
        }
        if before.map(\.id) != ids { rebuildRoutes() }
        for member in gossip.members { peers.recordBootEpoch(member.bootEpoch, of: member.id) }
        let after = peers.all.map { PeerEndpoint(id: $0.id, address: $0.address) }
        if before != after { effects.append(.peers(after)) }
    }

    private func compresses(to peer: NodeID) -> Bool {
        switch configuration.compression {
        case .none: return false
        case .all: return true
        case .zones:
            let zone =
                gossip.member(peer)?.metadata.zone ?? topology?.member(peer)?.zone
                ?? ""
            return !zone.isEmpty && !configuration.zone.isEmpty
                && zone != configuration.zone
        }
    }

    package mutating func sendTopology(to peer: NodeID) {
        guard let topology else { return }
        _ = send(TopologyMessage(topology), nextID(), to: peer)
    }

    /// Whether the cluster has shrunk to this node, and no other node holds a promise here, which a
    /// sole owner's writes would bypass.
    package func mayBecomeSoleOwner(_ replica: borrowing LocalReplica) -> Bool {
        guard !isSoleOwner, replica.promises.isEmpty else { return false }
        return topology?.members.map(\.id) == [id] && !peers.all.contains(where: \.isConnected)
    }

    /// Marks a peer as connected. Returns false if it is unknown or was connected already.
    package mutating func linkUp(_ peer: NodeID, protocolVersion version: UInt16) -> Bool {
        guard let index = peers.position(of: peer), !peers.all[index].isConnected
        else {
            return false
        }
        peers.all[index].isConnected = true
        peers.all[index].connectedAt = now.instant
        peers.all[index].protocolVersion = version
        peers.all[index].isDialingBack = false
        peers.all[index].health = PeerHealth()
        log(.debug, "link-up", ["peer": .text(peers.all[index].name)])
        return true
    }

    /// Marks a peer as disconnected and discards its output. Returns whether it was connected.
    package mutating func linkDown(_ peer: NodeID) -> Bool {
        guard let index = peers.position(of: peer) else { return false }
        peers.all[index].isDialingBack = false
        peers.all[index].outbox.removeAll()
        guard peers.all[index].isConnected else { return false }
        peers.all[index].isConnected = false
        peers.all[index].isReportCurrent = false
        peers.all[index].disconnectedAt = now.instant
        log(.debug, "link-down", ["peer": .text(peers.all[index].name)])
        gossip.linkChanged(to: peer, isUp: false, now: now.instant)
        return true
    }
}

/// Replica lag: the age of the oldest write that this node knows a peer to have missed
/// (docs/design/node.md).
extension NodeContext {
    /// Updates the time of a peer's oldest missed write. Hints carry their age. When they are
    /// dropped in favour of anti-entropy, the time of the previous call remains until the repair is
    /// done.
    package mutating func updateLag(ofPeer index: Int, oldestHint: Instant?, awaitsRepair: Bool) {
        let known = peers.all[index].behindSince ?? now.instant
        peers.all[index].behindSince = awaitsRepair ? min(known, oldestHint ?? known) : oldestHint
    }

    /// The lag of each peer by name. A member and its replacement can have the same name.
    package var replicaLag: [String: Duration] {
        let now = self.now.instant
        return Dictionary(
            peers.all.map { ($0.name, max(.zero, now - ($0.behindSince ?? now))) },
            uniquingKeysWith: max)
    }
}
