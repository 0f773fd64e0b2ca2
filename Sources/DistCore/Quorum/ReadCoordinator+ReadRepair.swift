extension ReadCoordinator {
    /// Whether the read needed no majority of all owners, so that a replica that was not queried
    /// may hold a newer version (rule R4).
    package var mayBeStale: Bool { level == .one && owners.count > 1 || voterCount < owners.count }

    /// Asynchronous read repair for a finished read: the newest complete reply and the replicas
    /// known to hold an older version (rule R2). The caller sends it after replying to the client.
    /// Late replies can add replicas.
    package var backgroundRepairs: (reply: ReplicaReadReply, owners: [NodeID])? {
        guard phase == .finished, let best = newestComplete, best.isStoredRecord,
            best.version.clock > stablePoint
        else { return nil }
        let staleOwners = replicas.indices.filter { index in
            guard let reply = replicas[index].reply else { return false }
            return reply.version < best.version && replicas[index].repairState != .done
        }
        return staleOwners.isEmpty ? nil : (best, staleOwners.map { owners[$0] })
    }

    /// The highest version that any replica reported; `.zero` if none did.
    package var highestVersion: Version {
        replicas.reduce(.zero) { max($0, $1.reply?.version ?? .zero) }
    }

    /// The replicas that count towards the level.
    var voters: ArraySlice<ReplicaState> { replicas[..<voterCount] }

    /// Number of replies that count towards the level: one per replica, excluding recovering
    /// replicas (rule R5).
    private var validReplies: Int { voters.count { $0.countsTowardsQuorum } }

    mutating func nextStep() -> Step {
        switch phase {
        case .finished: .wait
        case .repairing(let reply): nextRepairStep(reply)
        case .collecting:
            if validReplies < needed {
                requestMoreReplies()
            } else if lacksMinVersion {
                requestMinVersion()
            } else {
                resolve()
            }
        }
    }

    /// Queries further replicas in place of those that failed or are recovering.
    private mutating func requestMoreReplies() -> Step {
        let pending = voters.count { $0.reply == nil && $0.awaits != .nothing }
        let shortage = needed - validReplies - pending
        guard shortage > 0 else { return .wait }
        let next = voters.indices.filter { !replicas[$0].wasQueried }.prefix(shortage)
        guard next.count == shortage else { return finish(.failed(quorumFailure(failureCode))) }
        var wantsValue = newestComplete == nil && !replicas.contains { $0.awaits == .value }
        return .send(
            next.map { index in
                defer { wantsValue = false }
                return makeRequest(index, wantsValue: wantsValue)
            })
    }

    /// The latest timestamp up to which all owners agreed on the data, as reported by in-sync
    /// replicas that lack the key. Versions at or below it were deleted and their tombstones purged
    /// (rule T4), although a replica that has just lost its data may still report one.
    package var stablePoint: HybridTimestamp {
        var stablePoint = HybridTimestamp(rawValue: 0)
        for view in replicas where view.countsTowardsQuorum {
            if let reply = view.reply { stablePoint = max(stablePoint, reply.stablePoint) }
        }
        return stablePoint
    }

    /// The timestamp up to which every replica that counted rejects writes, as far as the replies
    /// show. Any write that a quorum accepts after a quorum read has a later one.
    package var lowestStablePoint: HybridTimestamp {
        replicas.filter(\.countsTowardsQuorum).compactMap { $0.reply?.stablePoint }.min()
            ?? HybridTimestamp(rawValue: 0)
    }

    /// Whether no replica has yet reported the version `atLeast`, a newer one, or its deletion.
    private var lacksMinVersion: Bool {
        atLeast > .zero && !replicas.contains { $0.holds(atLeast: atLeast) }
            && atLeast.clock > stablePoint
    }

    /// Queries all remaining replicas for the version `atLeast`. If no replica holds a record, the
    /// key is reported as gone. If only older versions exist, the read fails as stale.
    private mutating func requestMinVersion() -> Step {
        let next = replicas.indices.filter { !replicas[$0].wasQueried }
        if !next.isEmpty { return .send(next.map { makeRequest($0, wantsValue: true) }) }
        if replicas.contains(where: { $0.awaits != .nothing }) { return .wait }
        let isGone = replicas.allSatisfy {
            $0.countsTowardsQuorum && $0.reply?.isStoredRecord == false
        }
        return isGone ? resolve() : finish(.failed(quorumFailure(.stale)))
    }

    /// Resolves a read that has enough replies: picks the newest version, fetches its value if
    /// necessary, repairs stale replicas and returns the result.
    private mutating func resolve() -> Step {
        let highestVersion = highestVersion
        if highestVersion.clock <= stablePoint { return finish(.absent) }
        guard let best = newestComplete, best.version >= highestVersion else {
            return fetch(highestVersion)
        }
        let stale = voters.indices.filter { index in
            replicas[index].countsTowardsQuorum && replicas[index].holds(olderThan: best.version)
        }
        let holders = voters.count { $0.countsTowardsQuorum && $0.reply?.version == best.version }
        guard level != .one, best.isStoredRecord, holders < needed else {
            return finish(outcome(best))
        }
        phase = .repairing(best)
        for index in replicas.indices { replicas[index].repairState = .none }
        return startRepair(best, to: stale)
    }

    /// Requests the value from the most preferred replica that holds `version`.
    private mutating func fetch(_ version: Version) -> Step {
        let holders = replicas.indices.filter { replicas[$0].reply?.version == version }
        if holders.contains(where: { replicas[$0].awaits == .value }) { return .wait }
        return .send([makeRequest(holders[0], wantsValue: true)])
    }

    /// Decides the next step of blocking read repair. The read finishes only when enough in-sync
    /// replicas for its level have held the version. Every later quorum read then intersects them,
    /// and the writer can no longer retry the write under a new version.
    private mutating func nextRepairStep(_ reply: ReplicaReadReply) -> Step {
        let version = reply.version
        let holders = voters.count {
            $0.repairState == .done || $0.countsTowardsQuorum && $0.reply?.version == version
        }
        if holders >= needed { return finish(outcome(reply)) }
        let pending = replicas.count { $0.repairState == .waiting && $0.reply?.version != version }
        let shortage = needed - holders - pending
        guard shortage > 0 else { return .wait }
        let next = voters.indices.filter { replicas[$0].canRepair(version) }
        guard next.count >= shortage else {
            // A version below a replica's purge horizon reaches it when the owners reconcile (rule
            // T3). The caller starts again after a conflict.
            let reconciling = voters.count { $0.repairState == .failed && $0.tooOld == version }
            let canRetry = next.count + reconciling >= shortage
            return finish(.failed(quorumFailure(canRetry ? .conflict : .unavailable)))
        }
        return startRepair(reply, to: Array(next.prefix(shortage)))
    }

    mutating func startRepair(_ reply: ReplicaReadReply, to indexes: [Int]) -> Step {
        for index in indexes { replicas[index].repairState = .waiting }
        return .readRepair(reply, to: indexes.map { owners[$0] })
    }

    private func outcome(_ reply: ReplicaReadReply) -> Outcome {
        switch reply.state {
        case .absent: .absent
        case .tombstone: .tombstone(reply.version)
        case .expired: .expired(reply.version)
        case .evicted: .evicted(reply.version)
        case .value: reply.record.map(Outcome.value) ?? .absent
        }
    }

    private var failureCode: Failure.Code {
        let failures = replicas.compactMap(\.failure)
        if failures.contains(where: { if case .notOwner = $0 { true } else { false } }) {
            return .notOwner
        }
        if failures.contains(.overloaded) { return .overloaded }
        for case .refused(let reason) in failures { return reason }
        return .unavailable
    }

    /// Describes the failed read. A read never introduces new data, so its failure is always
    /// definite.
    func quorumFailure(_ code: Failure.Code) -> QuorumFailure {
        let isLate: (ReplicaState) -> Bool = { view in
            if case .repairing(let reply) = phase {
                return view.repairState != .done && !view.holds(atLeast: reply.version)
            }
            return code == .timedOut && view.awaits != .nothing
        }
        let counted = code == .stale ? replicas.indices : voters.indices
        let missing = counted.filter { replicas[$0].isUnusable || isLate(replicas[$0]) }
        return QuorumFailure(
            code: code, level: level, reached: validReplies,
            needed: needed, owners: voterCount, missing: missing.map { owners[$0] },
            isDefinite: true, epoch: highestEpoch)
    }
}

extension ReadCoordinator.ReplicaState {
    /// Whether the replica failed or is recovering.
    var isUnusable: Bool { failure != nil || reply?.isRecovering ?? false }

    /// Whether the replica is a candidate for read repair: it lacks `version`, has not failed, and
    /// has not been sent a repair.
    func canRepair(_ version: Version) -> Bool {
        repairState == .none && reply?.version != version && failure == nil
    }

    var countsTowardsQuorum: Bool { reply.map { !$0.isRecovering } ?? false }

    func holds(atLeast version: Version) -> Bool { reply.map { $0.version >= version } ?? false }

    func holds(olderThan version: Version) -> Bool { reply.map { $0.version < version } ?? false }
}
