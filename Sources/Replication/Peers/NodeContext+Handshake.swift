package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineTransport

/// The connection handshake, which admits only peers and clients of this node's cluster (rule P5).
extension NodeContext {
    /// The first message that this node sends on a connection to a peer.
    package func hello() -> HandshakeHello {
        var hello = HandshakeHello(
            role: .node, cluster: configuration.cluster, clusterID: topology?.clusterID, node: id,
            bootEpoch: bootEpoch, name: configuration.name)
        hello.address = configuration.address
        return hello
    }

    /// Validates the hello of an incoming connection and returns the welcome or the rejection.
    package mutating func handleHello(
        _ hello: HandshakeHello, from address: String, isPersistent: Bool
    ) -> Result<HandshakeWelcome, HandshakeError> {
        if let rejection = rejection(of: hello) {
            metrics.handshakesRejected += 1
            if hello.role == .node, hello.cluster == configuration.cluster,
                rejection.failure.code == .wrongCluster
            {
                lastForeignHello = (hello.name, now.instant)
            }
            log(
                .warning, "handshake-rejected",
                [
                    "caller": .text(hello.name), "address": .text(address),
                    "reason": .text(rejection.failure.message),
                ])
            return .failure(HandshakeError(rejection: rejection))
        }
        if let peer = hello.node { peerConnected(by: peer, hello.bootEpoch) }
        let version =
            ProtocolVersion.common(protocolVersions(to: hello), hello.protocols)
            ?? ProtocolVersion.supported.upperBound
        var welcome = HandshakeWelcome(
            protocolVersion: version, cluster: configuration.cluster,
            clusterID: topology?.clusterID, node: id, name: configuration.name,
            epoch: topology?.epoch ?? 0)
        welcome.keepsAllInMemory =
            limits.maxMemory == nil || limits.eviction == .noeviction && !isPersistent
        return .success(welcome)
    }

    /// Dials back a peer that has connected, because replies travel over this node's outgoing
    /// connection.
    private mutating func peerConnected(by peer: NodeID, _ bootEpoch: UInt64) {
        if bootEpoch <= gossip.maxBootEpoch { peers.recordBootEpoch(bootEpoch, of: peer) }
        if bufferReplies(to: peer) { effects.append(.dial(peer)) }
    }

    /// Keeps the frames for a peer in its outbox until the next connection attempt has ended.
    /// Returns false if the peer is unknown or already connected.
    @discardableResult
    package mutating func bufferReplies(to peer: NodeID) -> Bool {
        guard let index = peers.position(of: peer), !peers.all[index].isConnected else {
            return false
        }
        peers.all[index].isDialingBack = true
        return true
    }

    /// The protocol versions to offer. Peers are offered no version above the highest that all live
    /// members support, so a rolling upgrade keeps the old version until the last node is upgraded.
    private func protocolVersions(to hello: HandshakeHello) -> ClosedRange<UInt16> {
        hello.role == .node
            ? ProtocolVersion.usable(among: gossip.commonProtocol)
            : ProtocolVersion.supported
    }

    private func rejection(of hello: HandshakeHello) -> HandshakeRejection? {
        let ours = ProtocolVersion.supported
        guard ProtocolVersion.common(ours, hello.protocols) != nil else {
            return .unsupportedProtocol(ours: ours, theirs: hello.protocols)
        }
        let acceptsAnyCluster = hello.cluster.isEmpty && hello.node == nil
        let isForeign = hello.cluster != configuration.cluster && !acceptsAnyCluster
        let hasOtherClusterID = hello.clusterID.map { $0 != topology?.clusterID ?? $0 } ?? false
        if isForeign || hasOtherClusterID {
            return .wrongCluster(
                ours: configuration.cluster, oursID: topology?.clusterID,
                theirs: hello.cluster,
                theirsID: hello.clusterID)
        }
        if let peer = hello.node, !peers.isCurrentBoot(hello.bootEpoch, of: peer) {
            return HandshakeRejection(
                Failure(
                    .badRequest,
                    "handshake rejected: node \(hello.name) is known with a newer boot"
                        + " epoch, at"
                        + " \(peers[peer]?.address.description ?? "an unknown address")"))
        }
        if let peer = hello.sender, let address = hello.address,
            gossip.isDuplicate(peer, at: address)
        {
            return HandshakeRejection(
                Failure(
                    .badRequest,
                    "handshake rejected: node \(hello.name) has the same id as the connected member"
                        + " at \(peers[peer.id]?.address.description ?? "another address")"))
        }
        guard hello.node == id else { return nil }
        let reason =
            hello.bootEpoch == bootEpoch
            ? "has connected to itself; a peer's address or DNS record leads to this node"
            : "has the same id as node \(configuration.name); give each node its own name or data"
                + " directory"
        return HandshakeRejection(
            Failure(.badRequest, "handshake rejected: node \(hello.name) \(reason)"))
    }

    /// Logs that a peer rejected this node's handshake, with the peer's reason.
    package mutating func handshakeRejected(by peer: NodeID, _ failure: Failure) {
        warn(of: PeerWarningKey(peer: peer, name: "rejected-by-peer"), failure.message)
    }
}

extension HandshakeHello {
    /// The node that sent the hello; nil for a client.
    package var sender: MemberIdentity? {
        node.map { MemberIdentity(id: $0, bootEpoch: bootEpoch) }
    }
}

/// Wraps a handshake rejection as an `Error`, for use in a `Result`.
package struct HandshakeError: Error {
    package let rejection: HandshakeRejection
}
