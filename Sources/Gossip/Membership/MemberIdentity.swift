package import GrepvineDistCore

/// A node's id and boot epoch, which together identify one run of the node (rule S1). Both are
/// persisted before the node sends anything; the boot epoch increases with every start.
package struct MemberIdentity: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(Self.init(id:bootEpoch:), \.id, \.bootEpoch)

    package var id: NodeID
    package var bootEpoch: UInt64

    package init(id: NodeID, bootEpoch: UInt64) {
        self.id = id
        self.bootEpoch = bootEpoch
    }

    package var isValid: Bool { bootEpoch <= GossipLimit.maxCounter }
}

/// A member's boot epoch, incarnation and liveness. Of two conflicting states the greater wins
/// (rule S1), compared by boot epoch, then incarnation, then alive < suspect < dead < left.
package struct MemberState: Hashable, Comparable, Sendable {
    package var bootEpoch: UInt64
    /// The SWIM incarnation number. Only the member itself increments it.
    package var incarnation: UInt64
    package var liveness: MemberStatus.Liveness

    package init(bootEpoch: UInt64, incarnation: UInt64, liveness: MemberStatus.Liveness) {
        self.bootEpoch = bootEpoch
        self.incarnation = incarnation
        self.liveness = liveness
    }

    package static func < (left: MemberState, right: MemberState) -> Bool {
        (left.bootEpoch, left.incarnation, left.liveness.rank)
            < (right.bootEpoch, right.incarnation, right.liveness.rank)
    }

    /// Returns whether the incarnation is further ahead of `known` than refutations could explain.
    package func isImplausible(after known: MemberState) -> Bool {
        // The incarnation restarts at 0 with each boot epoch.
        let baseline = bootEpoch == known.bootEpoch ? known.incarnation : 0
        return incarnation > baseline && incarnation - baseline > GossipLimit.maxIncarnationJump
    }
}

extension NodeID {
    /// The id immediately below this one; nil for the lowest id.
    var predecessor: NodeID? {
        if low > 0 { return NodeID(high: high, low: low - 1) }
        return high > 0 ? NodeID(high: high - 1, low: .max) : nil
    }
}

extension MemberStatus.Liveness {
    /// The precedence of this liveness at equal incarnations, which is also its wire encoding.
    package var rank: UInt8 {
        switch self {
        case .alive: 0
        case .suspect: 1
        case .dead: 2
        case .left: 3
        }
    }

    /// Whether the member still counts as a participant: it is alive or suspect.
    package var isLive: Bool { rank < 2 }
}

/// Hard limits on gossip field sizes and counters, enforced on the wire and in memory regardless of
/// what peers send (rule S6).
package enum GossipLimit {
    /// The maximum length of a cluster name. This and the next three limits are in UTF-8 bytes.
    package static let maxClusterNameLength = 64
    package static let maxMemberNameLength = 64
    package static let maxHostLength = 253
    package static let maxLabelLength = 64
    /// The maximum size of one member's encoded metadata, in bytes.
    package static let maxMetadataSize = 512
    /// The maximum number of accusers (nodes that failed to reach a suspect) listed in one update:
    /// enough for all other members of a five-node group to agree.
    package static let maxAccusers = 4
    /// The largest incarnation increase that a single update may make.
    package static let maxIncarnationJump: UInt64 = 1 << 20
    /// The largest accepted boot epoch, incarnation or version, so that incrementing one cannot
    /// overflow.
    package static let maxCounter: UInt64 = 1 << 62
    /// The size in bytes to which a ping request is padded: enough to cover the ping and two short
    /// replies that it causes.
    package static let minPingRequestSize = 512
    /// The size in bytes of the body of every summary. A ping to a member that does not answer is
    /// padded to it, so that a stranger at that address can reply.
    package static let summaryBodySize = 160
    /// The maximum number of addresses used per seed hostname; further ones are ignored.
    package static let maxSeedAddresses = 256
    /// The maximum payload of a user broadcast, in bytes.
    package static let maxBroadcastSize = 256
    /// The number of user broadcast kinds; raw values must be below it.
    package static let broadcastKinds: UInt8 = 16
}
