package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
package import GrepvineTransport

/// The connection handshake, which admits only peers and clients of this node's cluster (P5).
extension NodeContext {
    /// The first message that this node sends on a connection to a peer.
    package func hello() -> Hello {
        Hello(
            role: .node, cluster: configuration.cluster,
            clusterID: topology?.clusterID, node: id,
            bootEpoch: bootEpoch, name: configuration.name)
    }

    /// Validates the hello of an incoming connection and returns the welcome or the rejection.
    mutating func greet(
        _ hello: Hello, from address: String, isPersistent: Bool
    ) -> Result<Welcome, RefusedError> {
        if let refusal = refusal(of: hello) {
            metrics.handshakesRefused += 1
            log(
                .warning, "handshake-rejected",
                [
                    "caller": .text(hello.name), "address": .text(address),
                    "reason": .text(refusal.failure.message),
                ])
            return .failure(RefusedError(refused: refusal))
        }
        if let peer = hello.node { called(by: peer, hello.bootEpoch) }
        let version =
            ProtocolVersion.common(spoken(to: hello), hello.protocols)
            ?? ProtocolVersion.supported.upperBound
        var welcome = Welcome(
            protocolVersion: version, cluster: configuration.cluster,
            clusterID: topology?.clusterID, node: id, name: configuration.name,
            epoch: topology?.epoch ?? 0)
        welcome.keepsAllInMemory =
            limits.memory == nil || limits.eviction == .noeviction && !isPersistent
        return .success(welcome)
    }

    /// Dials back a peer that has connected, because replies travel over this node's outgoing
    /// connection.
    private mutating func called(by peer: NodeID, _ bootEpoch: UInt64) {
        if bootEpoch <= gossip.latestBootEpoch { peers.heard(bootEpoch, of: peer) }
        guard let index = peers.position(of: peer), !peers.all[index].isLinked else {
            return
        }
        peers.all[index].isAwaited = true
        effects.append(.dial(peer))
    }

    /// The protocol versions to offer. Peers are offered no version above the highest that all live
    /// members support, so a rolling upgrade keeps the old version until the last node is upgraded.
    private func spoken(to hello: Hello) -> ClosedRange<UInt16> {
        hello.role == .node
            ? ProtocolVersion.spoken(among: gossip.commonProtocol)
            : ProtocolVersion.supported
    }

    private func refusal(of hello: Hello) -> Refused? {
        let ours = ProtocolVersion.supported
        guard ProtocolVersion.common(ours, hello.protocols) != nil else {
            return .unsupportedProtocol(ours: ours, theirs: hello.protocols)
        }
        let takesAny = hello.cluster.isEmpty && hello.node == nil
        let isForeign = hello.cluster != configuration.cluster && !takesAny
        let otherID = hello.clusterID.map { $0 != topology?.clusterID ?? $0 } ?? false
        if isForeign || otherID {
            return .wrongCluster(
                ours: configuration.cluster, oursID: topology?.clusterID,
                theirs: hello.cluster,
                theirsID: hello.clusterID)
        }
        if let peer = hello.node, !peers.isPresent(hello.bootEpoch, of: peer) {
            return Refused(
                Failure(
                    .badRequest,
                    "handshake rejected: node \(hello.name) is known with a newer boot"
                        + " epoch, at"
                        + " \(peers[peer]?.address.description ?? "an unknown address")"))
        }
        guard hello.node == id else { return nil }
        return Refused(
            Failure(
                .badRequest,
                "handshake rejected: node \(hello.name) has the same id as node"
                    + " \(configuration.name); give each node its own name or data directory"))
    }

    /// Logs that a peer rejected this node's handshake, with the peer's reason.
    package mutating func refused(by peer: NodeID, _ failure: Failure) {
        warn(of: Trouble(peer: peer, name: "rejected-by-peer"), failure.message)
    }
}

/// Wraps a handshake rejection as an `Error`, for use in a `Result`.
package struct RefusedError: Error {
    package let refused: Refused
}
