package import GrepvineDistCore

/// Which partitions a node may answer for after it came back with less than it acknowledged (R5).
///
/// A quorum of W owners acknowledged each write, this node perhaps among them. Having reconciled
/// with RF − W + 1 other owners it has met one of the rest, so it knows all that was acknowledged.
/// Owners that are recovering themselves may lack it too: they count only when there are no others.
package struct RecoveryTracker: Sendable {
    package struct Exchange: Hashable, Sendable {
        package let partition: Partition
        package let peer: NodeID
    }

    package let node: NodeID
    private var topology: Topology
    /// Per partition who it was reconciled with; nil when in sync or not owned.
    private var done: [Peers?]
    /// Partitions still recovering.
    package private(set) var remaining = 0

    /// Other owners of one partition, a bit for each place in its owner list.
    private struct Peers {
        var reconciled: UInt64 = 0
        /// The reconciled owners that were in sync themselves.
        var whole: UInt64 = 0
    }

    /// A node whose memory is whole starts with `isRecovering` false and is in sync at once.
    package init(node: NodeID, topology: Topology, isRecovering: Bool) {
        self.node = node
        self.topology = topology
        done = Array(repeating: nil, count: Partition.count)
        guard isRecovering, needed > 0 else { return }
        for partition in topology.partitions(ownedBy: node) { set(partition, Peers()) }
    }

    /// Answers from this partition count towards quorums.
    package func isInSync(_ partition: Partition) -> Bool {
        remaining == 0 || done[Int(partition.number)] == nil
    }

    /// Everything that the peer holds of the partition is merged here. `isWhole`: the peer is in
    /// sync.
    package mutating func reconciled(
        _ partition: Partition, with peer: NodeID, isWhole: Bool
    ) {
        guard peer != node, var peers = done[Int(partition.number)],
            let place = place(of: peer, in: partition)
        else { return }
        peers.reconciled |= 1 << UInt64(place)
        if isWhole { peers.whole |= 1 << UInt64(place) }
        mark(partition, peers)
    }

    /// The partition lost something, so all of it is to be learned again.
    package mutating func forget(_ partition: Partition) {
        guard topology.isOwner(node, of: partition), needed > 0 else { return }
        set(partition, Peers())
    }

    /// What to do next, by partition and then by preference, at most `limit`. Peers that cannot be
    /// reached are passed over: any RF − W + 1 others will do.
    package func pending(limit: Int, isReachable: (NodeID) -> Bool) -> [Exchange] {
        var exchanges: [Exchange] = []
        for partition in Partition.all {
            guard exchanges.count < limit else { break }
            guard let known = done[Int(partition.number)] else { continue }
            let peers = topology.owners(of: partition).enumerated().filter { place, peer in
                peer != node && known.whole & 1 << UInt64(place) == 0 && isReachable(peer)
            }
            // Who was recovering may have recovered since.
            let again = peers.filter { known.reconciled & 1 << UInt64($0.offset) != 0 }
            let first = peers.filter { known.reconciled & 1 << UInt64($0.offset) == 0 }
            let missing = min(needed - known.whole.nonzeroBitCount, limit - exchanges.count)
            exchanges += (first + again).prefix(missing).map {
                Exchange(partition: partition, peer: $0.element)
            }
        }
        return exchanges
    }

    /// Partitions that are new here have everything to learn; those that went are forgotten; the
    /// rest keep what they reconciled with owners that stayed.
    package mutating func adopt(_ next: Topology) {
        let old = (topology: topology, done: done)
        topology = next
        for partition in Partition.all {
            set(partition, nil)
            guard next.isOwner(node, of: partition), needed > 0 else { continue }
            guard old.topology.isOwner(node, of: partition) else {
                set(partition, Peers())
                continue
            }
            guard let peers = old.done[Int(partition.number)] else { continue }
            var kept = Peers()
            for (place, peer) in old.topology.owners(of: partition).enumerated() {
                guard let now = self.place(of: peer, in: partition) else { continue }
                kept.reconciled |= (peers.reconciled >> UInt64(place) & 1) << UInt64(now)
                kept.whole |= (peers.whole >> UInt64(place) & 1) << UInt64(now)
            }
            mark(partition, kept)
        }
    }

    /// Other owners to reconcile with: RF − W + 1, as far as there are others.
    private var needed: Int {
        let owners = topology.ownersPerPartition
        return min(owners - Consistency.quorum.needed(of: owners) + 1, owners - 1)
    }

    /// In sync with enough others, or with all that there are: nobody knows more.
    private mutating func mark(_ partition: Partition, _ peers: Peers) {
        let isDone =
            peers.whole.nonzeroBitCount >= needed
            || peers.reconciled.nonzeroBitCount == topology.ownersPerPartition - 1
        set(partition, isDone ? nil : peers)
    }

    private mutating func set(_ partition: Partition, _ peers: Peers?) {
        let index = Int(partition.number)
        remaining += (peers == nil ? 0 : 1) - (done[index] == nil ? 0 : 1)
        done[index] = peers
    }

    private func place(of peer: NodeID, in partition: Partition) -> Int? {
        topology.owners(of: partition).firstIndex(of: peer)
    }
}
