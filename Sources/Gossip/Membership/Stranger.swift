package import GrepvineDistCore

/// A node that has this node's cluster name, but another cluster ID or none. It is not in the
/// member table, and its node ID may equal that of a member.
package struct Stranger: Hashable, Sendable {
    package let id: NodeID
    package let clusterID: NodeID
    /// The source of its latest summary, and when that arrived.
    package let address: GrepvineAddress
    package let heardAt: Instant
    package let theirs: ClusterSummary
    /// The summary that this node would send to it now.
    package var ours: ClusterSummary
    /// The configured seed that leads to it, if there is one.
    package var seed: GrepvineAddress?
    /// Whether it has answered the probe of a dead member that had its name.
    var succeedsMember = false
    /// The earliest time at which it is known to have been running.
    var runningSince = Instant.distantFuture

    /// Whether both sides have one seed list. Equal text is not enough, because a host name can
    /// mean different machines, so the lists must also lead to as many nodes in each cluster.
    package var hasSameSeeds: Bool {
        hasEqualSeedDigest && ours.ownSeeds == theirs.seedsInReceiversCluster
            && ours.seedsInReceiversCluster == theirs.ownSeeds
            && (ours.ownSeeds > 0 || theirs.ownSeeds > 0)
    }

    package var hasEqualSeedDigest: Bool {
        ours.seedDigest != 0 && ours.seedDigest == theirs.seedDigest
    }

    /// Whether one side consists of seed nodes of the other, which have restarted without their
    /// state and so have formed a cluster of their own.
    package var isRestartedSeed: Bool {
        Self.isRestartedSeed(theirs, of: ours) || Self.isRestartedSeed(ours, of: theirs)
    }

    /// Whether this node is the first node that the stranger's cluster has lost, and no other
    /// process has joined it since.
    package var hasLostThisNode: Bool {
        theirs.isReceiverInPlaceOfFirstNode && ours.firstNodes == ours.size
    }

    /// A restarted node is known by its name. A first node need not have kept that, and is also
    /// known by the seed that leads to it.
    private static func isRestartedSeed(_ seed: ClusterSummary, of other: ClusterSummary) -> Bool {
        let isRenamed = other.isReceiverInPlaceOfFirstNode && !other.isReceiverFormerSeed
        let renamed = isRenamed ? Int(seed.firstNodes) : 0
        return seed.isSelfSeeded && (other.isReceiverFormerSeed || renamed > 0)
            && Int(other.formerMembers) + renamed > seed.size / 2
    }
}

/// The strangers that this node has heard from recently, oldest first.
struct StrangerTable: Sendable {
    private(set) var entries: [Stranger] = []

    /// Every address of a seed can lead to a stranger, and as many others can call.
    private static let capacity = 2 * GossipLimit.maxSeedAddresses

    func stranger(_ id: NodeID, in clusterID: NodeID) -> Stranger? {
        entries.first { $0.id == id && $0.clusterID == clusterID }
    }

    /// Adds a stranger in place of earlier entries of its own or at its address.
    mutating func record(_ stranger: Stranger) {
        func isEarlierEntry(_ entry: Stranger) -> Bool {
            entry.id == stranger.id
                && (entry.clusterID == stranger.clusterID || entry.address == stranger.address)
        }
        var latest = stranger
        if entries.contains(where: { isEarlierEntry($0) && $0.succeedsMember }) {
            latest.succeedsMember = true
        }
        // A hundredth of the uptime allows for the rates of the two clocks.
        latest.runningSince = min(
            stranger.heardAt - stranger.theirs.uptime / 100 * 99,
            self.stranger(stranger.id, in: stranger.clusterID)?.runningSince ?? .distantFuture)
        entries.removeAll(where: isEarlierEntry)
        if entries.count == Self.capacity { entries.removeFirst() }
        entries.append(latest)
    }

    mutating func remove(heardBefore time: Instant) {
        entries.removeAll { $0.heardAt <= time }
    }

    /// Forgets a node that has joined this node's cluster.
    mutating func remove(_ id: NodeID, at address: GrepvineAddress) {
        entries.removeAll { $0.id == id && $0.address == address }
    }
}
