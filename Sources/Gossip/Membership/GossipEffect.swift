package import GrepvineDistCore

/// An action that `Membership` asks its caller to perform. Effects must be performed in order.
package enum GossipEffect: Hashable, Sendable {
    case send([UInt8], to: GrepvineAddress)
    /// Send the bytes over the TCP stream to a member, if one is open. The receiver passes them to
    /// `Membership.receive(stream:)`.
    case stream([UInt8], to: NodeID)
    /// Resolve a seed hostname and pass all its addresses to `Membership.resolved`.
    case resolve(GrepvineAddress)
    case changed(MemberEvent)
    /// A node outside this cluster has sent its summary; see `Membership.strangers`.
    case strangerSeen
    /// The datagrams of the member that advertises a host name come from a new source.
    case sourceChanged(of: GrepvineAddress, to: GrepvineAddress)
    /// A datagram or update was rejected. The caller logs this with rate limiting.
    case rejected(GossipRejection)
    /// Peers know this node under a higher boot epoch. The caller must persist a boot epoch above
    /// `known` and pass it to `Membership.adopt(bootEpoch:)` (rule S1).
    case bootEpochBehind(known: UInt64)
    case broadcast(GossipBroadcast)
    /// Another process at this address has the same node id and takes precedence. This process must
    /// stop.
    case displaced(by: GrepvineAddress)
}

/// A change in this node's view of another member, with the member's new state.
package struct MemberEvent: Hashable, Sendable {
    /// The type of a membership change.
    package enum Kind: String, Sendable {
        /// The member was seen for the first time, as alive or suspect.
        case joined
        case suspected
        /// The member is alive again after being suspect, dead or departed.
        case recovered
        case died
        case left
        /// The member came back with a higher boot epoch and has lost its in-memory state.
        case restarted
        case metadataChanged
    }

    package var kind: Kind
    package var member: MemberSnapshot
}

/// The reason why a gossip datagram or membership update was rejected.
package enum GossipRejection: Hashable, Sendable {
    case wrongCluster(mine: String, theirs: String, from: GrepvineAddress)
    /// Another process at `address` is using this node's id.
    case duplicateID(NodeID, address: GrepvineAddress)
    case unsupportedFormat(UInt8, from: GrepvineAddress)
    case undecodable(from: GrepvineAddress)
    /// The update's incarnation is higher than refutations could have raised it, or its boot epoch
    /// is implausibly far in the future.
    case implausible(NodeID, incarnation: UInt64, from: GrepvineAddress)
    case tableFull(NodeID, from: GrepvineAddress)
}

/// A read-only snapshot of one member as this node sees it.
package struct MemberSnapshot: Hashable, Sendable {
    package var id: NodeID
    package var name: String
    /// The member's advertised address, for RPC over TCP and gossip over UDP.
    package var address: GrepvineAddress
    package var bootEpoch: UInt64
    package var incarnation: UInt64
    package var liveness: MemberStatus.Liveness
    /// When this node last saw the member's liveness change.
    package var since: Instant
    package var metadata: MemberMetadata
    /// The version of `metadata`; 0 until the member's metadata has been received.
    package var metadataVersion: UInt64
    /// The number of nodes that failed to reach the member; 0 unless it is suspect.
    package var accusers: Int
    /// The smoothed round-trip time from ping to ack; nil before the first ack.
    package var roundTrip: Duration?
    package var isSelf: Bool
}

/// Gossip counters since startup, exported as metrics.
package struct GossipStatistics: Hashable, Sendable {
    package var sent = GossipTraffic()
    package var received = GossipTraffic()
    package var undecodable = 0
    package var wrongCluster = 0
    package var failedProbes = 0
    package var streamAcks = 0
    /// Times that a member became suspect in this node's view.
    package var suspicions = 0
    package var syncedUpdates = 0
    /// Wake-ups so late that this process must have been paused.
    package var pauses = 0
}
