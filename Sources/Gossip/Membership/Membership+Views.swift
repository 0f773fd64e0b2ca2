package import GrepvineDistCore

extension Membership {
    /// All known members in ascending id order, including this node and dead or departed members.
    package var members: [MemberSnapshot] { table.peers.map(view) }

    package func member(_ id: NodeID) -> MemberSnapshot? { table[id].map(view) }

    /// Whether the member reports partitions that it is still recovering.
    package func isRecovering(_ id: NodeID) -> Bool {
        guard let index = table.index(of: id) else { return false }
        return table.peers[index].versionedMetadata.metadata.recovering > 0
    }

    package var identity: MemberIdentity {
        MemberIdentity(id: id, bootEpoch: localMember.state.bootEpoch)
    }

    package var metadata: MemberMetadata { localMember.versionedMetadata.metadata }

    /// Whether this node has left the cluster permanently.
    package var hasLeft: Bool { localMember.liveness == .left }

    /// Whether no updates or broadcasts are queued. After `leave`, the process may exit once this
    /// is true.
    package var isDrained: Bool { dissemination.isEmpty && broadcasts.isEmpty }

    /// The highest protocol version that all live members support, including this node; nil if
    /// there is none. Members whose metadata has not arrived yet are ignored.
    package var commonProtocol: UInt16? {
        var range: ClosedRange<UInt16>? = nil
        for peer in table.peers where peer.liveness.isLive && peer.versionedMetadata.version > 0 {
            let theirs = peer.versionedMetadata.metadata.protocols
            let (low, high) =
                range.map {
                    (max($0.lowerBound, theirs.lowerBound), min($0.upperBound, theirs.upperBound))
                } ?? (theirs.lowerBound, theirs.upperBound)
            guard low <= high else { return nil }
            range = low...high
        }
        return range?.upperBound
    }

    /// The number of membership updates waiting to be sent.
    package var queuedUpdates: Int { dissemination.count }
    package var queuedBroadcasts: Int { broadcasts.count }
    package var droppedBroadcasts: Int { broadcasts.dropped }

    /// Whether no other member is live.
    package var isIsolated: Bool { table.liveCount == (localMember.liveness.isLive ? 1 : 0) }

    /// The number of alive or suspect members, including this node.
    package var liveCount: Int { table.liveCount }

    package var suspectCount: Int { table.liveCount - table.aliveCount }

    /// A hash of the ids of the live members, independent of their incarnations. Nodes compare it
    /// during cluster formation to check that they see the same members (rule P5).
    package var viewDigest: UInt64 {
        table.peers.reduce(0) { sum, peer in
            guard peer.liveness.isLive else { return sum }
            return sum
                &+ FastHash.fold(peer.id.high ^ 0x9e37_79b9_7f4a_7c15, peer.id.low ^ 0x2545_f491)
        }
    }

    func view(_ peer: MemberRecord) -> MemberSnapshot {
        MemberSnapshot(
            id: peer.id, name: peer.name, address: peer.address,
            bootEpoch: peer.state.bootEpoch, incarnation: peer.state.incarnation,
            liveness: peer.liveness, since: peer.since, metadata: peer.versionedMetadata.metadata,
            metadataVersion: peer.versionedMetadata.version, lastSeen: peer.lastSeen,
            accusers: peer.suspicion?.accusers.count ?? 0, roundTrip: peer.roundTrip,
            isSelf: peer.id == id)
    }

    var localMember: MemberRecord {
        guard let index = table.index(of: id) else {
            preconditionFailure("node \(id) is missing from its own member table")
        }
        return table.peers[index]
    }

    mutating func updateSelf(_ change: (inout MemberRecord) -> Void) {
        guard let index = table.index(of: id) else {
            preconditionFailure("node \(id) is missing from its own member table")
        }
        table.update(index, change)
    }
}
