package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineTransport

/// Applies membership changes to the context.
extension NodeContext {
    /// Stops this node because an older process already uses its node ID (rule S1).
    package func haltAsDuplicate(of address: GrepvineAddress) {
        let reason =
            "the name \(configuration.name) is taken: the member at \(address) has the"
            + " same id (\(id)) as this node at \(configuration.address); give each node"
            + " its own --name or --data directory"
        log(.error, "duplicate-id", ["reason": .text(reason)])
        perform(.halt(reason))
    }

    /// Makes this node, which has no topology, gossip with a cluster or with none. It forgets its
    /// peers, whose IDs can mean other nodes there (rule P5).
    package func follow(cluster: NodeID) {
        updateGossip { $0.follow(cluster, now: $1) }
        peers.invalidateHandshakes()
        updatePeers()
    }

    package func handleMemberEvent(_ event: MemberEvent) {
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
            perform(.dial(event.member.id))
        }
    }

    /// Rebuilds the peer table with addresses and liveness from gossip. The peers are all members
    /// of the topology and all other nodes that gossip does not consider dead or departed.
    package func updatePeers() {
        var wanted: [NodeID: (name: String, address: GrepvineAddress)] = [:]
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
            emit(.peerDeleted(peer.id))
        }
        let ids = wanted.keys.sorted()
        let before = peers.all.map { PeerEndpoint(id: $0.id, address: $0.address) }
        peers.all = ids.map { id in
            var peer =
                peers[id]
                ?? PeerState(
                    id: id, outbox: Outbox(limit: limits.maxPeerOutputBytes), now: now.instant)
            peer.name = wanted[id]!.name
            peer.address = wanted[id]!.address
            // Until gossip has heard from a peer, only its connection determines whether it is
            // reachable.
            if let seen = gossip.member(id), seen.bootEpoch > 0 {
                let wasAbsent = !peer.liveness.isLive || peer.bootEpoch < seen.bootEpoch
                if wasAbsent { peer.disconnectedAt = now.instant }
                peer.liveness = seen.liveness
            }
            peer.isInOtherZone = isInOtherZone(id)
            peer.outbox.compressor = compresses(to: id) ? peers.compressor : nil
            return peer
        }
        if before.map(\.id) != ids { rebuildRoutes() }
        for member in gossip.members { peers.recordBootEpoch(member.bootEpoch, of: member.id) }
        let after = peers.all.map { PeerEndpoint(id: $0.id, address: $0.address) }
        if before != after { perform(.peers(after)) }
    }

    private func compresses(to peer: NodeID) -> Bool {
        switch configuration.compression {
        case .none: return false
        case .all: return true
        case .zones:
            let zone = gossip.member(peer)?.metadata.zone ?? topology?.member(peer)?.zone ?? ""
            return !zone.isEmpty && !configuration.zone.isEmpty
                && zone != configuration.zone
        }
    }

    package func sendTopology(to peer: NodeID) {
        guard let topology else { return }
        _ = send(TopologyMessage(topology), nextID(), to: peer)
    }

    /// Marks a peer as connected. Returns false if it is unknown or was connected already.
    package func linkUp(_ peer: NodeID) -> Bool {
        guard let index = peers.position(of: peer), !peers.all[index].isConnected else {
            return false
        }
        peers.all[index].isConnected = true
        peers.all[index].connectedAt = now.instant
        peers.all[index].isDialingBack = false
        peers.all[index].health = PeerHealth()
        log(.debug, "link-up", ["peer": .text(peers.all[index].name)])
        updateGossip { $0.linkChanged(to: peer, isUp: true, now: $1) }
        return true
    }

    /// Since when a peer has answered gossip although no connection to it succeeds; nil unless that
    /// has lasted for five seconds and the grace period (rule S4).
    package func unconnectableSince(_ peer: NodeID) -> Instant? {
        guard let index = peers.position(of: peer), !peers.all[index].isConnected,
            peers.all[index].liveness.isLive, gossip.member(peer)?.liveness.isLive == true
        else { return nil }
        let since = peers.all[index].disconnectedAt
        return now.instant - since > .seconds(5) + gossip.gracePeriod ? since : nil
    }

    /// Marks a peer as disconnected and discards its output. Returns whether it was connected.
    package func linkDown(_ peer: NodeID) -> Bool {
        guard let index = peers.position(of: peer) else { return false }
        peers.all[index].isDialingBack = false
        peers.all[index].outbox.removeAll()
        guard peers.all[index].isConnected else { return false }
        peers.all[index].isConnected = false
        peers.all[index].isReportCurrent = false
        peers.all[index].disconnectedAt = now.instant
        log(.debug, "link-down", ["peer": .text(peers.all[index].name)])
        updateGossip { $0.linkChanged(to: peer, isUp: false, now: $1) }
        return true
    }
}

/// Replica lag: the age of the oldest write that this node knows a peer to have missed
/// (docs/design/node.md).
extension NodeContext {
    /// Updates the time of a peer's oldest missed write. Hints carry their age. When they are
    /// dropped in favour of anti-entropy, the time of the previous call remains until the repair is
    /// done.
    package func updateLag(ofPeer index: Int, oldestHint: Instant?, awaitsRepair: Bool) {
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

/// The connection handshake, which admits only peers and clients of this node's cluster (rule P5).
extension NodeContext {
    /// The cluster that this node is a member of or is joining.
    private var gossipClusterID: NodeID? {
        gossip.clusterID == NodeID.none ? nil : gossip.clusterID
    }

    /// The first message that this node sends on a connection to a peer.
    package func hello() -> HandshakeHello {
        var hello = HandshakeHello(
            role: .node, cluster: configuration.cluster, clusterID: gossipClusterID, node: id,
            bootEpoch: bootEpoch, name: configuration.name)
        hello.address = configuration.address
        return hello
    }

    /// Validates the hello of an incoming connection and returns the welcome or the rejection.
    package func handleHello(
        _ hello: HandshakeHello, from address: String, isPersistent: Bool
    ) -> Result<HandshakeWelcome, GrepvineError> {
        if let rejection = rejection(of: hello) {
            logRejection(rejection, of: hello, from: address)
            return .failure(rejection)
        }
        if let peer = hello.node { peerConnected(by: peer, hello.bootEpoch) }
        let version =
            ProtocolVersion.common(ProtocolVersion.supported, hello.protocols)
            ?? ProtocolVersion.supported.upperBound
        var welcome = HandshakeWelcome(
            protocolVersion: version, cluster: configuration.cluster,
            clusterID: topology?.clusterID, node: id, name: configuration.name,
            epoch: topology?.epoch ?? 0)
        welcome.keepsAllInMemory = limits.maxMemory == nil || evicts || !isPersistent
        return .success(welcome)
    }

    /// Dials back a peer that has connected, because replies travel over this node's outgoing
    /// connection.
    private func peerConnected(by peer: NodeID, _ bootEpoch: UInt64) {
        if bootEpoch <= gossip.maxBootEpoch { peers.recordBootEpoch(bootEpoch, of: peer) }
        if bufferReplies(to: peer) { perform(.dial(peer)) }
    }

    /// Keeps the frames for a peer in its outbox until the next connection attempt has ended.
    /// Returns false if the peer is unknown or already connected.
    @discardableResult
    package func bufferReplies(to peer: NodeID) -> Bool {
        guard let index = peers.position(of: peer), !peers.all[index].isConnected else {
            return false
        }
        peers.all[index].isDialingBack = true
        return true
    }

    private func logRejection(
        _ rejection: GrepvineError, of hello: HandshakeHello, from address: String
    ) {
        let event = "handshake-rejected"
        let isExpected = rejection.code == .notReady
        // A node of another cluster calls a reused address again every second.
        if !isExpected, let peer = hello.node,
            peerWarnings.admit(PeerWarningKey(peer: peer, name: event), now: now.instant) == nil
        {
            return
        }
        log(
            isExpected ? .debug : .warning, event,
            [
                "caller": .text(hello.name), "address": .text(address),
                "reason": .text(rejection.message),
            ])
    }

    private func rejection(of hello: HandshakeHello) -> GrepvineError? {
        let ours = hello.claimsMembership ? ProtocolVersion.betweenNodes : ProtocolVersion.supported
        guard ProtocolVersion.common(ours, hello.protocols) != nil else {
            let error = GrepvineError.unsupportedProtocol(ours: ours, theirs: hello.protocols)
            guard hello.claimsMembership else { return error }
            return .notApplied(error.code, "\(error.message); \(ProtocolVersion.upgradeAdvice)")
        }
        let acceptsAnyCluster = hello.cluster.isEmpty && hello.node == nil
        let isForeign = hello.cluster != configuration.cluster && !acceptsAnyCluster
        let hasOtherClusterID = hello.clusterID.map { $0 != gossipClusterID ?? $0 } ?? false
        if isForeign || hasOtherClusterID {
            return .wrongCluster(
                ours: configuration.cluster, oursID: gossipClusterID,
                theirs: hello.cluster,
                theirsID: hello.clusterID)
        }
        if hello.node != nil, hello.clusterID != gossipClusterID {
            let name = hello.clusterID == nil ? hello.name : configuration.name
            return Self.lacksCluster(name)
        }
        if let peer = hello.node, !peers.isCurrentBoot(hello.bootEpoch, of: peer) {
            let known = peers[peer]?.address.description ?? "an unknown address"
            return hello.rejection("is known with a newer boot epoch, at \(known)")
        }
        if let peer = hello.sender, let address = hello.address,
            gossip.isDuplicate(peer, at: address, now: now.instant)
        {
            let known = peers[peer.id]?.address.description ?? "another address"
            return hello.rejection(
                "has the same id as the member at \(known), which may be running")
        }
        guard hello.node == id else { return nil }
        let reason =
            hello.bootEpoch == bootEpoch
            ? "has connected to itself; a peer's address or DNS record leads to this node"
            : "has the same id as node \(configuration.name); give each node its own name or data"
                + " directory"
        return hello.rejection(reason)
    }

    package func handshakeRejected(by peer: NodeID, _ failure: GrepvineError) {
        guard failure.code == .notReady else {
            return warn(of: PeerWarningKey(peer: peer, name: "rejected-by-peer"), failure.message)
        }
        // A member that has started without its state has yet to find its cluster. A node with
        // another name has only taken its address, and must not hear that it is a member (rule P5).
        guard let name = gossip.member(peer)?.name,
            failure.message == Self.lacksCluster(name).message
        else { return }
        updateGossip { gossip, _ in gossip.introduceCluster(to: peer) }
    }

    /// The rejection of a handshake in which the node with this name has no cluster ID.
    private static func lacksCluster(_ name: String) -> GrepvineError {
        .notApplied(.notReady, "node \(name) has not found its cluster yet")
    }
}

extension HandshakeHello {
    /// The node that sent the hello; nil for a client.
    package var sender: MemberIdentity? {
        node.map { MemberIdentity(id: $0, bootEpoch: bootEpoch) }
    }

    fileprivate func rejection(_ reason: String) -> GrepvineError {
        .notApplied(.badRequest, "handshake rejected: node \(name) \(reason)")
    }
}
