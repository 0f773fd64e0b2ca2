/// The tally of one read, for a node or a client that coordinates it.
///
/// While the owners agree, it only sets a bit for each, and its caller keeps the value. At any
/// other event it hands those replies over to a `ReadCoordinator`, which decides from then on. An
/// owner is named by its index in the list that `handOver` will be given.
package struct QuorumRead: Sendable {
    /// The effect of counting a reply.
    package enum Progress: Sendable {
        case incomplete
        /// The read has its result, which is `status`.
        case agreed
        /// The reply was not counted, and a coordinator must receive it.
        case disputed
    }

    /// The most owners whose replies are counted without a coordinator.
    package static let maxCountedOwners = UInt16.bitWidth

    /// The version and state on which the counted replies agree.
    package private(set) var status = ReplicaReadStatus.absent()
    /// The range of the replies' stable points, if the last reply differs from the earlier ones.
    private var otherStablePoints: (lowest: HybridTimestamp, highest: HybridTimestamp)?
    private var asked: UInt16 = 0
    private var askedForValue: UInt16 = 0
    private var replied: UInt16 = 0
    /// The bit of the owner that has supplied the value.
    private var supplier: UInt16 = 0
    private let ownerCount: UInt8
    private let needed: UInt8
    package let level: GrepvineConsistency

    /// Starts a read whose quorum is a majority, or any other number of all owners. The caller
    /// must `ask` as many as are `missingReplies`, and one of them for the value (rule R1).
    package init(ownerCount: Int, level: GrepvineConsistency) {
        precondition(ownerCount <= Self.maxCountedOwners, "the owners need more bits")
        self.ownerCount = UInt8(truncatingIfNeeded: ownerCount)
        needed = UInt8(truncatingIfNeeded: level.required(of: ownerCount))
        self.level = level
    }

    /// The tally of a read that has a coordinator from the start. It counts no reply.
    package static func unused(at level: GrepvineConsistency) -> QuorumRead {
        QuorumRead(ownerCount: 0, level: level)
    }

    // MARK: Counting

    private static func bit(_ index: Int) -> UInt16 { 1 &<< UInt16(truncatingIfNeeded: index) }

    /// The number of replies that the counted read still needs.
    package var missingReplies: Int { Int(needed) - replied.nonzeroBitCount }

    /// Whether a counted reply has had the value, or has shown that there is none.
    package var hasValue: Bool { supplier != 0 || replied != 0 && status.state != .value }

    /// Records a request to an owner that the counted read has not asked yet.
    package mutating func ask(_ index: Int, forValue: Bool) {
        asked |= Self.bit(index)
        if forValue { askedForValue |= Self.bit(index) }
    }

    package func wasAsked(_ index: Int) -> Bool { asked & Self.bit(index) != 0 }

    package func wasAskedForValue(_ index: Int) -> Bool { askedForValue & Self.bit(index) != 0 }

    package func awaitsReply(at index: Int) -> Bool { asked & ~replied & Self.bit(index) != 0 }

    /// Counts a reply.
    ///
    /// - Parameter hasValue: Whether the caller has the record that belongs to the reply.
    @inline(__always)
    package mutating func count(_ reply: ReplicaReadStatus, hasValue: Bool, at index: Int)
        -> Progress
    {
        // The owners' clocks decide an expiry together.
        guard awaitsReply(at: index), !reply.isRecovering, reply.state != .expired
        else { return .disputed }
        let isLast = missingReplies == 1
        if replied != 0,
            reply.version != status.version || reply.state != status.state
                || reply.stablePoint != status.stablePoint
        {
            return isLast ? agreeOnAbsence(with: reply, at: index) : .disputed
        }
        if reply.isStoredRecord, reply.version.clock.rawValue == 0 { return .disputed }
        if reply.state == .value {
            guard !isLast || hasValue || supplier != 0 else { return .disputed }
            if hasValue, supplier == 0 { supplier = Self.bit(index) }
        }
        status = reply
        replied |= Self.bit(index)
        return isLast ? finish() : .incomplete
    }

    /// Counts the last reply if it differs only in how a replica came to lack the key. In a full
    /// cache, most misses are of this kind (rule E1).
    private mutating func agreeOnAbsence(with reply: ReplicaReadStatus, at index: Int) -> Progress {
        guard !reply.isStoredRecord, !status.isStoredRecord else { return .disputed }
        otherStablePoints = (
            min(reply.stablePoint, status.stablePoint), max(reply.stablePoint, status.stablePoint)
        )
        if reply.version > status.version { status = reply }
        replied |= Self.bit(index)
        return finish()
    }

    @inline(__always)
    private mutating func finish() -> Progress {
        costlyInvariant(
            level == .one || replied.nonzeroBitCount * 2 > ownerCount, rule: "R2",
            "only \(replied.nonzeroBitCount) of \(ownerCount) owners hold what a read returns")
        // The owners have agreed that the key is deleted (rule T4).
        if status.state == .evicted, status.version.clock <= stablePoint { status = .absent() }
        return .agreed
    }

    // MARK: The result

    private var stablePoint: HybridTimestamp { otherStablePoints?.highest ?? status.stablePoint }

    package var summary: ReadSummary {
        ReadSummary(
            stablePoint: stablePoint,
            lowestStablePoint: otherStablePoints?.lowest ?? status.stablePoint,
            mayBeStale: mayBeStale)
    }

    package var mayBeStale: Bool { level == .one && ownerCount > 1 }

    /// Whether the read has a replica left to ask.
    package var canHedge: Bool { asked.nonzeroBitCount < ownerCount }

    /// Returns a coordinator in the state that the counted replies imply. The tally disputes all
    /// later replies.
    ///
    /// - Parameters:
    ///   - preferred: The owners in the order in which the coordinator is to ask them.
    ///   - value: The record of the first reply that had one. Without it, it is fetched again.
    @inline(never)
    package mutating func handOver(owners: [NodeID], preferred: [NodeID], value: Record?)
        -> ReadCoordinator
    {
        invariant(
            owners.count == ownerCount, rule: "M1",
            "a read has counted \(ownerCount) owners, and now has \(owners.count)")
        var coordinator = ReadCoordinator(owners: preferred, level: level)
        for (position, owner) in preferred.enumerated() {
            guard let index = owners.firstIndex(of: owner), wasAsked(index) else { continue }
            _ = coordinator.makeRequest(position, wantsValue: wasAskedForValue(index))
        }
        for index in owners.indices where replied & Self.bit(index) != 0 {
            let reply = ReplicaReadReply(status, record: supplier == Self.bit(index) ? value : nil)
            let step = coordinator.receive(reply, from: owners[index])
            invariant(step == .wait, "the counted replies have left a read incomplete")
        }
        asked = 0
        return coordinator
    }
}

/// The stable points and the staleness of a finished read, as `ReadCoordinator` defines them.
package struct ReadSummary: Equatable, Sendable {
    package let stablePoint: HybridTimestamp
    package let lowestStablePoint: HybridTimestamp
    package let mayBeStale: Bool

    /// The summary of a read that has failed before it asked an owner.
    package static var unread: ReadSummary { QuorumRead.unused(at: .quorum).summary }
}

extension ReadCoordinator {
    package var summary: ReadSummary {
        ReadSummary(
            stablePoint: stablePoint, lowestStablePoint: lowestStablePoint, mayBeStale: mayBeStale)
    }
}
