/// One step in changing a partition's owners (docs/design/topology.md). It replaces, adds or
/// removes one owner, or only lets the owners catch up with one another.
package struct PartitionMove: Hashable, Sendable {
    /// The move that follows a removal if the partition does not get all of its replicas back.
    package static let catchUp = PartitionMove(source: nil, destination: nil)

    /// The owner that gives up its replica; nil if all owners stay.
    package var source: NodeID?
    /// The member that receives a replica; nil if the partition gains no owner.
    package var destination: NodeID?

    package init(source: NodeID?, destination: NodeID?) {
        self.source = source
        self.destination = destination
    }
}

/// The goal of a rebalance, and what an abort returns to.
package struct RebalancePlan: Hashable, Sendable {
    /// The owners when the plan is complete.
    package var target: OwnerTable
    /// The owners before the plan began, without the members that were removed since.
    package var origin: OwnerTable
    /// The replication factor, and the weight of each member, before the plan began. The weight is
    /// 0 for a member that has joined since.
    package var originReplicas: Int
    package var originWeights: [UInt16]
    /// The number of owners that each partition had before the plan began.
    package var originCopies: Int
    /// The number of moves that the plan had when it was made.
    package var moveCount: Int
    /// The epoch that introduced the plan, which identifies it.
    package var epoch: UInt64
    /// Whether the plan undoes an aborted one.
    package var isRollback: Bool

    package init(
        target: OwnerTable, origin: OwnerTable, originReplicas: Int, originWeights: [UInt16],
        originCopies: Int, moveCount: Int, epoch: UInt64, isRollback: Bool
    ) {
        self.target = target
        self.origin = origin
        self.originReplicas = originReplicas
        self.originWeights = originWeights
        self.originCopies = originCopies
        self.moveCount = moveCount
        self.epoch = epoch
        self.isRollback = isRollback
    }
}

/// The part of a topology that records changes of ownership. It is empty until the first change.
package struct RebalanceState: Hashable, Sendable {
    /// The moves in their joint phase, in which both the old and the new owners form quorums.
    package var moves: [Partition: PartitionMove] = [:]
    /// For each partition, the epoch in which its set of owners or its move last changed
    /// (rule M1). Empty if none ever has.
    package var changedAt: [UInt64] = []
    /// The partitions in which, after a removal, half or more of the established owners may lack a
    /// write acknowledged at QUORUM, and how many owners that may be (rule M5).
    package var staleOwners: [Partition: Int] = [:]
    /// The partitions that a cache has emptied after losing their owners, each with a timestamp
    /// above all of its earlier versions (rule M7).
    package var resets: [Partition: HybridTimestamp] = [:]
    package var plan: RebalancePlan?

    package init() {}
}

/// The settings that have one value in the whole cluster, by name and in their textual form.
package struct ClusterSettings: Hashable, Sendable {
    /// Increases with every change. Version 0 has no values, and each node uses its own flags.
    package var version: UInt64
    package var values: [String: String]
    /// The users and tokens by name, as `Account.encoded` gives them. Clients never receive these.
    package var accounts: [String: String]
    /// The prefix rules as `PrefixRule.encoded` gives them, by prefix in hexadecimal. Clients
    /// receive these only in a `TopologyReport`.
    package var rules: [String: String]
    /// The key of the partition digests, which the founder draws. Clients never receive it.
    package var digestSecret: SipHash.Key

    package init(
        version: UInt64 = 0, values: [String: String] = [:], accounts: [String: String] = [:],
        rules: [String: String] = [:], digestSecret: SipHash.Key = .zero
    ) {
        self.digestSecret = digestSecret
        self.version = version
        self.values = values
        self.accounts = accounts
        self.rules = rules
    }
}

// The encodings of these types in a topology, which also determine its digest. Every move
// sends a topology, so the moves are encoded without a `WireLayout`, by specialised code.

extension PartitionMove: WireValue {
    package func write(to body: inout ByteWriter) {
        source.write(to: &body)
        destination.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(source: body.read(), destination: body.read())
    }
}

extension RebalancePlan: WireStruct {
    package static let layout = WireLayout(
        Self.init, \.target, \.origin, \.originReplicas, \.originWeights, \.originCopies,
        \.moveCount, \.epoch, \.isRollback)
}

extension RebalanceState: WireValue {
    package func write(to body: inout ByteWriter) {
        moves.write(to: &body)
        changedAt.write(to: &body)
        staleOwners.write(to: &body)
        resets.write(to: &body)
        plan.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var state = Self()
        state.moves = try body.read()
        state.changedAt = try body.read()
        state.staleOwners = try body.read()
        state.resets = try body.read()
        state.plan = try body.read(RebalancePlan?.self)
        return state
    }

    package var isValid: Bool { resets.values.allSatisfy { $0.rawValue <= Int64.max } }
}

extension ClusterSettings: WireStruct {
    package static let layout = WireLayout(
        Self.init(version:values:accounts:rules:digestSecret:), \.version, \.values, \.accounts,
        \.rules, \.digestSecret)
}
