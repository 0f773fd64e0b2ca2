package import GrepvineDistCore
import GrepvineStorage

/// `rebalanceReport`: a node's progress in receiving partitions, and the space that it has for
/// more. A node sends it to its peers when it changes, and periodically while anything is moving.
package struct RebalanceReport: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.rebalanceReport
    package static let layout = WireLayout(
        Self.init, \.flags, \.epoch, \.copied, \.caughtUp, \.recovering,
        \.dataBytes, \.capacityBytes, \.evictableBytes, \.receivedBytes, \.savedBytes,
        \.maxUncompressedBytes, \.unconnectable, \.caughtUpAt, \.drainedTo)

    /// Properties of the reporting node.
    package struct Flags: OptionSet, WireValue {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// The node is not a member, and asks to be admitted.
        package static let wantsToJoin = Flags(rawValue: 1)
        /// The node is receiving a partition, so that this report will change soon.
        package static let isReceiving = Flags(rawValue: 2)
        /// A transfer to the node has failed for lack of memory or disk space.
        package static let isOutOfSpace = Flags(rawValue: 4)
        /// The node can vote in the topology register.
        package static let isVoter = Flags(rawValue: 8)
        /// The node evicts to make room for the partitions that it receives.
        package static let evicts = Flags(rawValue: 16)
        /// The node is shutting down, and cannot take the partitions of others.
        package static let isStopping = Flags(rawValue: 32)
    }

    package var flags: Flags
    /// The node's topology epoch.
    package var epoch: UInt64 = 0
    /// The partitions that are ready for their joint phase, and those that are ready to leave it.
    package var copied = PartitionSet()
    package var caughtUp = PartitionSet()
    /// The partitions in which the node has lost data that it has not recovered yet.
    package var recovering = PartitionSet()
    /// The size in bytes of the node's records and key index, and the most that it can hold. The
    /// capacity is nil if there is no limit.
    package var dataBytes = 0
    package var capacityBytes: Int?
    /// The part of `dataBytes` that the eviction policy may take, here or on a receiver.
    package var evictableBytes = 0
    /// The bytes that the node has received for the current plan, or for the last one.
    package var receivedBytes = 0
    /// The bytes by which compression has reduced `dataBytes`.
    package var savedBytes = 0
    /// The most space that the node needs for received values that it has not compressed.
    package var maxUncompressedBytes = RebalanceReport.unlimited
    /// The members that answer gossip, but accept no connection from the node.
    package var unconnectable: [NodeID] = []
    /// The node's clock at the end of its latest catch-up; zero if `caughtUp` is empty.
    package var caughtUpAt = HybridTimestamp(rawValue: 0)
    /// The latest `caughtUpAt` of any node up to which this one has no write in flight (rule M8).
    package var drainedTo = HybridTimestamp(rawValue: 0)

    private static let unlimited = 1 << 48
    /// An allowance for the originals that stay in the log until the next checkpoint.
    private static let transientBytes = 256 << 20

    package var isValid: Bool { evictableBytes <= dataBytes }
}

extension RebalanceReport {
    package init() { self.init(flags: []) }

    /// Describes this node. `known` has the flags that neither the context nor the replica shows.
    package init(_ known: Flags, _ context: NodeContext, _ replica: LocalReplica) {
        self.init(flags: known)
        if replica.moves.awaitsCheckpoint { flags.insert(.isReceiving) }
        if context.votes != nil { flags.insert(.isVoter) }
        epoch = context.epoch
        copied = replica.moves.copied
        caughtUp = replica.moves.caughtUp
        if !caughtUp.isEmpty { caughtUpAt = replica.moves.caughtUpAt }
        if replica.recoveringCount > 0 {
            recovering = PartitionSet(Partition.all.filter { replica.partitions.isRecovering($0) })
        }
        unconnectable = context.unconnectableMembers
        dataBytes = replica.store.dataBytes
        savedBytes = max(0, replica.store.savedBytes)
        let policy = context.limits.eviction
        if policy != .noeviction {
            let evictable = replica.store.evictableBytes(onlyExpiring: policy == .volatileS3fifo)
            evictableBytes = min(evictable, dataBytes)
            // A new node begins to evict once it is a member.
            if replica.store.isEvicting || known.contains(.wantsToJoin) { flags.insert(.evicts) }
        }
        // Full memory makes writes compress, but a full disk does not.
        let spills = replica.isPersistent && !flags.contains(.evicts)
        let onDisk = spills ? replica.store.maxUsedBytes ?? Self.unlimited : 0
        switch context.limits.valueCompression {
        case .off: break
        case .auto: maxUncompressedBytes = onDisk
        case .always: maxUncompressedBytes = min(onDisk, Self.transientBytes)
        }
        capacityBytes =
            spills
            ? context.metrics.disk.map { [dataBytes] in dataBytes + $0.free }
            : replica.store.maxUsedBytes
        receivedBytes = Int(
            context.metrics.rebalance.receivedBytes - context.metrics.rebalance.receivedBeforePlan)
    }
}
