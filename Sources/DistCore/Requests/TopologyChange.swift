/// A change of the cluster's members or settings that an operator can request. A member is named
/// by its node name, or by the name of its process if that runs several nodes.
package enum TopologyChange: Hashable, Sendable, Codable {
    /// Admits the nodes that are waiting to join.
    case join
    /// Moves all partitions away from live members, and then stops them.
    case leave([String])
    /// Deletes dead members and restores their replicas. With `force`, partitions that have no
    /// other owner are given up, and a council that has lost its majority is bypassed.
    case remove([String], force: Bool)
    /// Returns to the members and owners before the current plan.
    case abort
    case set(name: String, value: String)
    /// Replaces the rule for a key prefix, or deletes it.
    case rule(prefix: [UInt8], PrefixRule?)
}
