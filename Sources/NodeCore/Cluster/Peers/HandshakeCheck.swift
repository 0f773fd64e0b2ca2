import GrepvineDistCore
package import GrepvineGossip
package import GrepvineTransport

/// Admits only peers and clients of this node's cluster (rule P5), and only the current process of
/// each member (rule S1).
struct HandshakeCheck {
    let configuration: NodeConfiguration
    let node: MemberIdentity
    /// The cluster that this node is a member of or is joining.
    let clusterID: NodeID?
    let gossip: Membership
    let peers: PeerTable

    /// Returns why a connection is refused; nil if it is accepted.
    func rejection(of hello: HandshakeHello, now: Instant) -> GrepvineError? {
        let ours = hello.claimsMembership ? ProtocolVersion.betweenNodes : ProtocolVersion.supported
        guard ProtocolVersion.common(ours, hello.protocols) != nil else {
            let error = GrepvineError.unsupportedProtocol(ours: ours, theirs: hello.protocols)
            guard hello.claimsMembership else { return error }
            return .notApplied(error.code, "\(error.message); \(ProtocolVersion.upgradeAdvice)")
        }
        let acceptsAnyCluster = hello.cluster.isEmpty && hello.node == nil
        let isForeign = hello.cluster != configuration.cluster && !acceptsAnyCluster
        let hasOtherClusterID = hello.clusterID.map { $0 != clusterID ?? $0 } ?? false
        if isForeign || hasOtherClusterID {
            return .wrongCluster(
                ours: configuration.cluster, oursID: clusterID,
                theirs: hello.cluster,
                theirsID: hello.clusterID)
        }
        if hello.node != nil, hello.clusterID != clusterID {
            let name = hello.clusterID == nil ? hello.name : configuration.name
            return Self.lacksCluster(name)
        }
        if let peer = hello.node, !peers.isCurrentBoot(hello.bootEpoch, of: peer) {
            let known = peers[peer]?.address.description ?? "an unknown address"
            return hello.rejection("is known with a newer boot epoch, at \(known)")
        }
        if let peer = hello.sender, let address = hello.address,
            gossip.isDuplicate(peer, at: address, now: now)
        {
            let known = peers[peer.id]?.address.description ?? "another address"
            return hello.rejection(
                "has the same id as the member at \(known), which may be running")
        }
        guard hello.node == node.id else { return nil }
        let reason =
            hello.bootEpoch == node.bootEpoch
            ? "has connected to itself; a peer's address or DNS record leads to this node"
            : "has the same id as node \(configuration.name); give each node its own name or data"
                + " directory"
        return hello.rejection(reason)
    }

    /// The rejection of a handshake in which the node with this name has no cluster ID.
    static func lacksCluster(_ name: String) -> GrepvineError {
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
