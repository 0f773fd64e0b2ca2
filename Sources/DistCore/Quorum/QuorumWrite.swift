/// The tally of one write, for a node or a client that coordinates it.
///
/// While owners accept the write or are skipped, it only sets a bit for each. At any other event
/// it gets a `WriteCoordinator` with the same state, which decides from then on. An owner is named
/// by its index in the list that `createCoordinator` will be given.
package struct QuorumWrite: Sendable {
    /// The most owners whose replies are counted without a coordinator.
    package static let maxCountedOwners = UInt16.bitWidth

    package let version: GrepvineVersion
    /// The coordinator, once it exists. The array keeps that large value out of line.
    private var storage: [WriteCoordinator]?
    private var accepting: UInt16 = 0
    private var unreachable: UInt16 = 0
    /// The bit of this node, until its replica is to be written.
    private var deferredLocal: UInt16 = 0
    private let ownerCount: UInt8
    private let needed: UInt8
    package let level: GrepvineConsistency
    package let kind: WriteCoordinator.Kind

    /// Starts a write whose quorum is a majority, or any other number of all owners.
    ///
    /// - Parameter deferredLocal: The owner that is written only at the `storeLocally` step.
    package init(
        ownerCount: Int, level: GrepvineConsistency, version: GrepvineVersion,
        kind: WriteCoordinator.Kind = .new, deferredLocal: Int? = nil
    ) {
        invariant(
            (1...Self.maxCountedOwners).contains(ownerCount), "\(ownerCount) owners need more bits")
        self.ownerCount = UInt8(ownerCount)
        needed = UInt8(level.required(of: ownerCount))
        self.level = level
        self.version = version
        self.kind = kind
        if let deferredLocal { self.deferredLocal = 1 &<< UInt16(deferredLocal) }
    }

    /// Starts a write whose quorum has a rule of its own, such as that of a zone or a move.
    package init(_ coordinator: WriteCoordinator) {
        storage = [coordinator]
        ownerCount = 0
        needed = 0
        level = coordinator.level
        version = coordinator.version
        kind = coordinator.kind
    }

    /// Starts a write to these owners that has no deferred local replica.
    package init(owners: [NodeID], level: GrepvineConsistency, version: GrepvineVersion) {
        if owners.count <= Self.maxCountedOwners {
            self.init(ownerCount: owners.count, level: level, version: version)
        } else {
            self.init(WriteCoordinator(owners: owners, level: level, version: version))
        }
    }

    // MARK: Counting

    /// Counts a reply. Returns nil, and changes nothing, if a coordinator must receive it.
    @inline(__always)
    package mutating func count(_ reply: WriteCoordinator.Reply, at index: Int)
        -> WriteCoordinator.Step?
    {
        guard storage == nil else { return nil }
        let bit: UInt16 = 1 &<< UInt16(truncatingIfNeeded: index)
        let wasFinished = isLevelMet
        switch reply {
        // An acceptance is final.
        case .accepted, .unreachable, .lost:
            if accepting & bit != 0 { return .wait }
        default: return nil
        }
        if case .accepted = reply {
            accepting |= bit
            unreachable &= ~bit
        } else {
            guard case .unreachable = reply, unreachable & bit == 0, canSpareOwner else {
                return nil
            }
            unreachable |= bit
        }
        deferredLocal &= ~bit
        guard !wasFinished else { return .wait }
        let acks = accepting.nonzeroBitCount
        if isLevelMet {
            invariant(
                level == .one || acks * 2 > ownerCount, rule: "W1",
                "only \(acks) of \(ownerCount) owners have \(version)")
            return .finish(.written(version, acks: acks))
        }
        // Only the local replica is missing from a quorum, so it is time to write it.
        guard deferredLocal != 0, acks + 1 >= min(Int(needed), Int(ownerCount) / 2 + 1) else {
            return .wait
        }
        deferredLocal = 0
        return .storeLocally
    }

    private var isLevelMet: Bool { accepting.nonzeroBitCount >= needed }

    /// Whether the counted write can reach its level with one more unreachable owner.
    package var canSpareOwner: Bool { Int(ownerCount) - unreachable.nonzeroBitCount > needed }

    /// Whether each owner has accepted the counted write.
    package var isAcceptedByAll: Bool { storage == nil && accepting.nonzeroBitCount == ownerCount }

    /// Whether each owner has accepted the counted write, or is still expected to.
    package var isUndisturbed: Bool { storage == nil && unreachable == 0 }

    /// The number of owners whose replies count.
    package var owners: Int { storage?[0].owners.count ?? Int(ownerCount) }

    package var isLocalWriteDeferred: Bool {
        storage?[0].isLocalWriteDeferred ?? (deferredLocal != 0)
    }

    /// Whether the level is met without a majority of the owners.
    package var isWeak: Bool { storage?[0].isWeak ?? (level == .one) }

    /// Returns whether an owner has accepted the counted write.
    package func isHeld(at index: Int) -> Bool { accepting &>> UInt16(index) & 1 == 1 }

    /// Returns whether the counted write has skipped an owner.
    package func isUnreachable(at index: Int) -> Bool { unreachable &>> UInt16(index) & 1 == 1 }

    // MARK: Deciding

    package var hasCoordinator: Bool { storage != nil }

    /// The coordinator, which must exist.
    package var coordinator: WriteCoordinator {
        guard let storage else { invariantFailure("the write of \(version) has no coordinator") }
        return storage[0]
    }

    /// Changes the coordinator, which must exist.
    package mutating func update<Result>(_ change: (inout WriteCoordinator) -> Result) -> Result {
        guard var coordinators = storage.take() else {
            invariantFailure("the write of \(version) has no coordinator")
        }
        defer { storage = coordinators }
        return change(&coordinators[0])
    }

    /// Creates the coordinator from what has been counted, unless it exists.
    @inline(never)
    package mutating func createCoordinator(owners: [NodeID]) {
        guard storage == nil else { return }
        invariant(
            owners.count == ownerCount, rule: "M1",
            "a write has counted \(ownerCount) owners, and now has \(owners.count)")
        func select(_ bits: UInt16) -> [NodeID] {
            owners.indices.filter { bits >> $0 & 1 == 1 }.map { owners[$0] }
        }
        storage = [
            WriteCoordinator(
                owners: owners, level: level, version: version, kind: kind,
                holders: select(accepting), unreachable: select(unreachable),
                deferredLocal: select(deferredLocal).first, isFinished: isLevelMet)
        ]
    }

    /// Handles any reply of the owner at `index`.
    package mutating func receive(
        _ reply: WriteCoordinator.Reply, at index: Int, of owners: [NodeID]
    ) -> WriteCoordinator.Step {
        if let step = count(reply, at: index) { return step }
        createCoordinator(owners: owners)
        return update { $0.receive(reply, from: owners[index]) }
    }
}
