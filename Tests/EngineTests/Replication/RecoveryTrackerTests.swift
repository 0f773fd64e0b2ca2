import GrepvineDistCore
import GrepvineNodeCore
import Testing

@Suite("Recovery tracking after data loss")
struct RecoveryTrackerTests {
    private static func tracker(
        members: Int, replicas: Int, isRecovering: Bool = true
    ) -> (RecoveryTracker, Topology) {
        let topology = formed((0..<members).map { member($0) }, replicas: replicas)
        let tracker = RecoveryTracker(
            node: node(0), topology: topology, isRecovering: isRecovering)
        return (tracker, topology)
    }

    @Test(
        "a partition recovers after reconciling with RF − W + 1 other owners (R5)",
        arguments: [(1, 0), (2, 1), (3, 2), (4, 2), (5, 3)])
    func count(replicas: Int, needed: Int) throws {
        var (tracker, topology) = Self.tracker(members: 6, replicas: replicas)
        let partition = try #require(topology.partitions(ownedBy: node(0)).first)
        var others = topology.owners(of: partition).filter { $0 != node(0) }
        tracker.recordReconciled(partition, with: node(0), isPeerInSync: true)
        for peer in (0..<6).map(node) where !topology.isOwner(peer, of: partition) {
            tracker.recordReconciled(partition, with: peer, isPeerInSync: true)
        }
        var steps = 0
        while !tracker.isInSync(partition) {
            let peer = try #require(others.last)
            others.removeLast()
            tracker.recordReconciled(partition, with: peer, isPeerInSync: true)
            tracker.recordReconciled(partition, with: peer, isPeerInSync: true)
            steps += 1
        }
        #expect(steps == needed)
    }

    @Test("recovery completes when the pending exchanges are done in small batches")
    func plan() {
        var (tracker, topology) = Self.tracker(members: 5, replicas: 3)
        let owned = topology.partitions(ownedBy: node(0)).count
        #expect(tracker.remaining == owned)
        var exchanges = 0
        while true {
            let next = tracker.pending(limit: 7) { _ in true }
            guard !next.isEmpty else { break }
            #expect(next.count <= 7)
            for exchange in next {
                tracker.recordReconciled(
                    exchange.partition, with: exchange.peer, isPeerInSync: true)
            }
            exchanges += next.count
        }
        #expect(tracker.remaining == 0)
        #expect(exchanges == owned * 2)
    }

    @Test("recovery skips unreachable peers and waits if none is reachable")
    func unreachable() {
        let (tracker, topology) = Self.tracker(members: 3, replicas: 3)
        let next = tracker.pending(limit: 5000) { $0 != node(1) }
        #expect(next.count == 1024)
        #expect(next.allSatisfy { $0.peer == node(2) })
        #expect(tracker.pending(limit: 5) { _ in false }.isEmpty)
        #expect(topology.members.count == 3)
    }

    @Test("a recovering peer counts only when no other owner is left (R5)")
    func recoveringPeers() throws {
        var (tracker, topology) = Self.tracker(members: 5, replicas: 5)
        let partition = Partition(number: 0)
        let others = topology.owners(of: partition).filter { $0 != node(0) }
        tracker.recordReconciled(partition, with: others[0], isPeerInSync: false)
        tracker.recordReconciled(partition, with: others[1], isPeerInSync: true)
        tracker.recordReconciled(partition, with: others[2], isPeerInSync: true)
        #expect(!tracker.isInSync(partition), "one of the three peers may lack the lost writes")
        let next = tracker.pending(limit: 1) { _ in true }
        #expect(next.map(\.partition) == [partition] && next.map(\.peer) == [others[3]])
        var peerRecovered = tracker
        peerRecovered.recordReconciled(partition, with: others[0], isPeerInSync: true)
        #expect(peerRecovered.isInSync(partition), "the peer has since recovered")
        tracker.recordReconciled(partition, with: others[3], isPeerInSync: false)
        #expect(tracker.isInSync(partition), "all other owners have been reconciled")
    }

    @Test("a node with intact data or without co-owners is in sync immediately")
    func nothingToDo() {
        #expect(Self.tracker(members: 3, replicas: 3, isRecovering: false).0.remaining == 0)
        #expect(Self.tracker(members: 4, replicas: 1).0.remaining == 0)
    }

    @Test("a topology change restarts recovery only where the owners have changed (M4)")
    func adoption() {
        var (tracker, old) = Self.tracker(members: 3, replicas: 3)
        for partition in Partition.all {
            tracker.recordReconciled(partition, with: node(2), isPeerInSync: true)
        }
        let new = adding(member(3), to: old)
        tracker.adopt(new)
        #expect(tracker.remaining == new.partitions(ownedBy: node(0)).count)
        for partition in new.partitions(ownedBy: node(0)) {
            let peers = new.owners(of: partition).filter { $0 != node(0) }
            let needed = peers.contains(node(3)) ? peers : [node(1)]
            for peer in needed.sorted(by: >) {
                #expect(!tracker.isInSync(partition))
                tracker.recordReconciled(partition, with: peer, isPeerInSync: true)
            }
        }
        #expect(tracker.remaining == 0)
    }

    @Test("a newly owned partition recovers unless it was copied for a move")
    func gainedPartitions() {
        let old = formed([member(0), member(1)])
        let new = adding(member(7), to: old)
        let copied = Partition(number: 5)
        var tracker = RecoveryTracker(node: node(7), topology: old, isRecovering: false)
        tracker.adopt(new, copied: PartitionSet([copied]))
        #expect(tracker.remaining == 1023)
        #expect(tracker.isInSync(copied))
    }
}

/// The topology after a completed plan that admits `member`.
private func adding(_ member: Member, to topology: Topology) -> Topology {
    var draft = TopologyDraft(topology)
    draft.members.append(member)
    draft.replan()
    var planned = TopologyDraft(draft.build())
    planned.finishPlan()
    return planned.build()
}

private func node(_ number: Int) -> NodeID { NodeID(high: 7, low: UInt64(number)) }

private func member(_ number: Int) -> Member {
    Member(
        id: node(number), name: "n\(number)",
        address: GrepvineAddress(host: "127.0.0.1", port: 7000),
        zone: "", host: "", weight: 100, state: .active)
}

private func formed(_ members: [Member], replicas: Int = 3) -> Topology {
    Topology.initial(
        cluster: "test", clusterID: NodeID(high: 1, low: 1), members: members, replicas: replicas)
}
