package import GrepvineDistCore

/// The only message that a node accepts from outside its cluster (rule P5). It describes the
/// sender's cluster, and how the sender's seeds and members relate to the receiver.
package struct ClusterSummary: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(
        Self.init, \.name, \.size, \.epoch, \.isDisposable, \.seedDigest, \.ownSeeds,
        \.seedsInReceiversCluster, \.formerMembers, \.isSelfSeeded, \.isReceiverFormerSeed,
        \.isReceiverMember, \.firstNodes, \.isReceiverInPlaceOfFirstNode, \.uptime)

    /// The name of the sender.
    package var name: String
    /// The number of live nodes that have the cluster's topology, and their highest epoch.
    package var size: UInt16 = 0
    package var epoch: UInt64 = 0
    /// Whether none of those nodes has a data directory, and all may evict any key.
    package var isDisposable = false
    /// The sender's `MemberMetadata.seedDigest` if it speaks for most members, and otherwise 0.
    package var seedDigest: UInt64 = 0
    /// The number of nodes to which the sender's seeds lead in its own cluster, including itself,
    /// and in the receiver's cluster.
    package var ownSeeds: UInt16 = 0
    package var seedsInReceiversCluster: UInt16 = 0
    /// The number of nodes in the receiver's cluster that have the name and the address of a
    /// present or former member of the sender's.
    var formerMembers: UInt16 = 0
    /// Whether all seeds of the sender lead to its own cluster, and it still has the address at
    /// which it joined.
    var isSelfSeeded = false
    /// Whether a seed of the sender leads to the receiver, which has the name of a present or
    /// former member.
    var isReceiverFormerSeed = false
    /// Whether the sender's topology has a member with the receiver's name.
    package var isReceiverMember = false
    /// If the sender is a first node (see `MemberRecord.isFirstNode`), the number of them in its
    /// cluster, which is one for each core of its process. Otherwise 0.
    var firstNodes: UInt16 = 0
    /// Whether a seed of the sender leads to the receiver instead of a first node that is lost.
    var isReceiverInPlaceOfFirstNode = false
    /// For how long the sender has been running; zero if the summary is not a reply.
    var uptime = Duration.zero

    package var isValid: Bool { name.utf8.count <= GossipLimit.maxMemberNameLength }
}
