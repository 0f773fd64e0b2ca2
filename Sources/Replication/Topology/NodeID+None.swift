package import GrepvineDistCore

extension NodeID {
    /// The all-zero ID. A node that has not joined a cluster gossips it as its cluster ID.
    package static let none = NodeID(high: 0, low: 0)
}
