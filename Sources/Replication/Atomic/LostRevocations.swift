package import GrepvineDistCore

/// The forwarded commands that a previous boot of this node may have revoked (rule C6, design
/// decision 0143). Revocations are kept only in memory, so after a restart every command counts as
/// revoked unless its request ID shows that it was forwarded later.
package struct LostRevocations {
    /// Each boot of a node counts its request IDs up from a random 56-bit number. An ID that is
    /// further than this from a known one belongs to another boot.
    private static let maxDistance: UInt64 = 1 << 32

    /// When this boot began.
    let start: Instant
    /// For each node, the first request ID that it is known to have assigned after `start`.
    private var firstIDs: [NodeID: UInt64] = [:]

    package init(start: Instant) { self.start = start }

    /// Records a request ID that a node has assigned since this boot began.
    package mutating func observe(_ requestID: UInt64, of node: NodeID) {
        guard mayContain(ForwardedCommandID(node: node, requestID: requestID)) else { return }
        firstIDs[node] = requestID
    }

    func mayContain(_ id: ForwardedCommandID) -> Bool {
        firstIDs[id.node].map { id.requestID &- $0 > Self.maxDistance } ?? true
    }
}
