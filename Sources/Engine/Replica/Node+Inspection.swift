package import GrepvineDistCore
import GrepvineStorage

/// The state of a node that the simulator checks.
extension Node {
    /// The ballot that this replica has promised for the key, if any.
    package func promisedBallot(for key: Key) -> Version? {
        let hash = key.bytes.withUnsafeBytes { store.hash(of: $0, partition: Partition(of: key)) }
        return replica.promises.ballot(of: hash)
    }

    /// The members whose journals a stream of changes has read without a hole since its reader's
    /// start.
    package func unbrokenSources(ofStream id: UInt64) -> [NodeID] {
        let sources = feeds.stream(id)?.sources ?? []
        return sources.filter { $0.progress?.isFromStart == true }.map(\.node)
    }

    /// Whether this replica would tell a coordinator that it never held this version of the key.
    package func deniesHaving(_ version: Version, of key: Key) -> Bool {
        replica.hasAccepted(version, on: key, Partition(of: key), context) == false
    }
}
