package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineStorage
package import GrepvineTransport

/// Which nodes serve a key, and how clients reach them.
extension Node {
    /// The topology's epoch; 0 without a topology.
    @inline(__always)
    package var epoch: UInt64 { context.epoch }

    /// Whether this node is the only member, and serves every request locally.
    @inline(__always)
    package var isSoleOwner: Bool { context.isSoleOwner }

    @inline(__always)
    package func isOwner(of partition: Partition) -> Bool { context.isOwner(of: partition) }

    package func isReachable(_ member: NodeID) -> Bool { context.isReachable(member) }

    /// Returns true if enough replicas of `partition` are reachable for the default read and write
    /// consistency levels.
    package func isServed(_ partition: Partition) -> Bool {
        context.canServe(partition, at: configuration.readConsistency)
            && context.canServe(partition, at: configuration.writeConsistency)
    }

    /// Returns true if requests for `partition` get a MOVED redirection.
    @inline(__always)
    package func redirects(_ partition: Partition) -> Bool {
        guard context.configuration.respMode == .cluster else { return false }
        return context.redirectionTarget(for: partition, replica) != nil
    }

    /// The error that redirects a Redis Cluster client; nil if this node serves the slot.
    package func redirection(for slot: Slot) -> String? { context.redirection(for: slot, replica) }

    package func availability(of member: NodeID) -> MemberAvailability {
        context.availability(of: member, replica)
    }

    package func endpoint(of member: Member) -> (address: GrepvineAddress, respPort: UInt16) {
        context.endpoint(of: member)
    }

    package var ownEndpoint: (address: GrepvineAddress, respPort: UInt16) { context.ownEndpoint }

    /// Replaces the members' addresses in a response with those that are meant for clients.
    package func useClientAddresses(in response: inout Response) {
        context.useClientAddresses(in: &response)
    }
}

/// What INFO, CLUSTER and CONFIG report about this node's data.
extension Node {
    package var recoveringPartitionCount: Int { replica.recoveringCount }

    /// Whether any member has values that are spilled to disk.
    package var hasSpilledValuesInCluster: Bool {
        hasColdValues || SettingsComparison(context)?.othersHaveSpilledValues == true
    }

    /// The sizes of the databases in the partitions that this node reports.
    package var reportedDatabaseSizes: [Int: DatabaseSize] {
        replica.store.databaseSizes(in: Partition.all.filter(reportsKeys))
    }

    /// Visits the records of a partition, if this node reports it, until `visit` returns false.
    package func scanReportedRecords(in partition: Partition, _ visit: (RecordView) -> Bool) {
        if reportsKeys(in: partition) { _ = replica.store.scan(in: partition, visit) }
    }

    /// Whether a partition's keys count as this node's. In cluster mode only the master reports
    /// them, because clients add up the replies of all nodes.
    private func reportsKeys(in partition: Partition) -> Bool {
        guard replica.partitions.lease.isHeld else { return false }
        guard configuration.respMode == .cluster else {
            return context.isEstablishedOwner(of: partition)
        }
        return context.master(of: partition, replica) == id
    }
}

/// The state of connections between members.
extension Node {
    package func hello() -> HandshakeHello { context.hello() }

    package func handshakeRejected(by peer: NodeID, _ failure: GrepvineError) {
        context.handshakeRejected(by: peer, failure)
    }

    /// Notes that a peer's link makes progress, although its frame is incomplete.
    package func recordPartialFrame(from peer: NodeID) { context.recordPartialFrame(from: peer) }

    /// A number that rises whenever a peer restarts or this node turns to another cluster.
    @inline(__always)
    package var bootsSeen: UInt64 { context.peers.bootsSeen }

    /// Whether a connection still belongs to the peer's current boot and to this node's cluster.
    ///
    /// - Parameter seen: `bootsSeen` when that was last known. It is advanced.
    @inline(__always)
    package func isCurrentBoot(_ bootEpoch: UInt64, of peer: NodeID, seen: inout UInt64) -> Bool {
        guard seen != bootsSeen else { return true }
        guard context.peers.isCurrentCluster(handshake: seen) else { return false }
        seen = bootsSeen
        return context.peers.isCurrentBoot(bootEpoch, of: peer)
    }
}

/// The clock that Swift clients share with the node (rule V3).
extension Node {
    /// How far a restricted client may move this node's clock ahead of its time. It leaves half of
    /// the peers' tolerance for the differences between the nodes.
    package static let clientClockTolerance = VersionClock.tolerance / 2

    @inline(__always)
    package var clockForClients: HybridTimestamp { context.clockForClients }

    /// Returns whether a restricted client's timestamp may advance the clock. The bound does not
    /// move with the clock, so repeated steps cannot add up and disturb the writes of others.
    package func trusts(_ timestamp: HybridTimestamp) -> Bool {
        timestamp <= clockForClients || timestamp.wall - now.wall <= Self.clientClockTolerance
    }

    /// Advances the clock past a client's. Returns false if that is too far ahead.
    @inline(__always)
    package func observe(_ timestamp: UInt64) -> Bool { context.observe(timestamp) }

    package func appendPong(to output: inout IOBuffer) { context.appendPong(to: &output) }
}
