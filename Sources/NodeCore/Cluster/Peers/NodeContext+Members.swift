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

    /// Rebuilds the peer table, and tells the components and the runtime what has changed.
    package func updatePeers() {
        let change = peers.rebuild(
            topology, gossip, configuration, now: now.instant, isInOtherZone: isInOtherZone)
        for peer in change.disconnected { emit(.peerDeleted(peer)) }
        if change.hasNewPositions { rebuildRoutes() }
        if let endpoints = change.endpoints { perform(.peers(endpoints)) }
    }

    package func sendTopology(to peer: NodeID) {
        guard let topology else { return }
        _ = send(TopologyMessage(topology), nextID(), to: peer)
    }

    /// Marks a peer as connected. Returns false if it is unknown or was connected already.
    package func linkUp(_ peer: NodeID) -> Bool {
        guard let index = peers.linkUp(peer, now: now.instant) else { return false }
        log(.debug, "link-up", ["peer": .text(peers.all[index].name)])
        updateGossip { $0.linkChanged(to: peer, isUp: true, now: $1) }
        return true
    }

    /// Since when a peer has answered gossip although no connection to it succeeds; nil unless that
    /// has lasted for five seconds and the grace period (rule S4).
    package func unconnectableSince(_ peer: NodeID) -> Instant? {
        guard let since = peers.disconnectedSince(livePeer: peer),
            gossip.member(peer)?.liveness.isLive == true
        else { return nil }
        return now.instant - since > .seconds(5) + gossip.gracePeriod ? since : nil
    }

    /// Marks a peer as disconnected and discards its output. Returns whether it was connected.
    package func linkDown(_ peer: NodeID) -> Bool {
        guard let index = peers.linkDown(peer, now: now.instant) else { return false }
        log(.debug, "link-down", ["peer": .text(peers.all[index].name)])
        updateGossip { $0.linkChanged(to: peer, isUp: false, now: $1) }
        return true
    }

    package var replicaLag: [String: Duration] { peers.lag(at: now.instant) }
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
        let check = HandshakeCheck(
            configuration: configuration, node: MemberIdentity(id: id, bootEpoch: bootEpoch),
            clusterID: gossipClusterID, gossip: gossip, peers: peers)
        if let rejection = check.rejection(of: hello, now: now.instant) {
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
        if peers.bufferReplies(to: peer) { perform(.dial(peer)) }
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

    package func handshakeRejected(by peer: NodeID, _ failure: GrepvineError) {
        guard failure.code == .notReady else {
            return warn(of: PeerWarningKey(peer: peer, name: "rejected-by-peer"), failure.message)
        }
        // A member that has started without its state has yet to find its cluster. A node with
        // another name has only taken its address, and must not hear that it is a member (rule P5).
        guard let name = gossip.member(peer)?.name,
            failure.message == HandshakeCheck.lacksCluster(name).message
        else { return }
        updateGossip { gossip, _ in gossip.introduceCluster(to: peer) }
    }
}
