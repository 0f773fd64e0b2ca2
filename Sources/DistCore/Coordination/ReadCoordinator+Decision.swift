extension ReadCoordinator {
    /// Whether the read used level ONE, so that a replica that was not queried may hold a newer
    /// version (R4).
    package var mayBeStale: Bool { level == .one && owners.count > 1 }

    /// Asynchronous read repair for a finished read: the newest complete reply and the replicas
    /// known to hold an older version (R2). The caller sends it after replying to the client. Late
    /// replies can add replicas.
    package var repairs: (answer: ReadAnswer, owners: [NodeID])? {
        guard phase == .finished, let best, best.isRecord, best.version.clock > settled
        else { return nil }
        let behind = views.indices.filter { index in
            guard let answer = views[index].answer else { return false }
            return answer.version < best.version && views[index].writeBack != .done
        }
        return behind.isEmpty ? nil : (best, behind.map { owners[$0] })
    }

    /// The highest version that any replica reported; `.zero` if none did.
    package var highest: Version { views.reduce(.zero) { max($0, $1.answer?.version ?? .zero) } }

    var needed: Int { level.required(of: owners.count) }

    /// Number of replies that count towards the level: one per replica, excluding recovering
    /// replicas (R5).
    private var counted: Int { views.count { $0.counts } }

    mutating func decision() -> Step {
        switch phase {
        case .finished: .wait
        case .writingBack(let answer): writeBackDecision(answer)
        case .gathering:
            if counted < needed { askFurther() } else if isBehind { askOn() } else { resolve() }
        }
    }

    /// Queries further replicas in place of those that failed or are recovering.
    private mutating func askFurther() -> Step {
        let pending = views.count { $0.answer == nil && $0.awaits != .nothing }
        let shortage = needed - counted - pending
        guard shortage > 0 else { return .wait }
        let next = views.indices.filter { !views[$0].wasAsked }.prefix(shortage)
        guard next.count == shortage else { return finish(.failed(shortfall(failureCode))) }
        var wantsValue = best == nil && !views.contains { $0.awaits == .value }
        return .ask(
            next.map { index in
                defer { wantsValue = false }
                return ask(index, wantsValue: wantsValue)
            })
    }

    /// The highest stable point reported by an in-sync replica that lacks the key. Versions at or
    /// below it were deleted and their tombstones purged (T4), although a replica that has just
    /// lost its data may still report one.
    private var settled: HybridClock {
        var settled = HybridClock(rawValue: 0)
        for view in views where view.counts {
            if let answer = view.answer { settled = max(settled, answer.settled) }
        }
        return settled
    }

    /// Whether no replica has yet reported the version `atLeast`, a newer one, or its deletion.
    private var isBehind: Bool {
        atLeast > .zero && !views.contains { $0.holds(atLeast: atLeast) }
            && atLeast.clock > settled
    }

    /// Queries all remaining replicas for the version `atLeast`. If no replica holds a record, the
    /// key is reported as gone. If only older versions exist, the read fails as stale.
    private mutating func askOn() -> Step {
        let next = views.indices.filter { !views[$0].wasAsked }
        if !next.isEmpty { return .ask(next.map { ask($0, wantsValue: true) }) }
        if views.contains(where: { $0.awaits != .nothing }) { return .wait }
        let isGone = views.allSatisfy { $0.counts && $0.answer?.isRecord == false }
        return isGone ? resolve() : finish(.failed(shortfall(.stale)))
    }

    /// Resolves a read that has enough replies: picks the newest version, fetches its value if
    /// necessary, repairs stale replicas and returns the result.
    private mutating func resolve() -> Step {
        let highest = highest
        if highest.clock <= settled { return finish(.absent) }
        guard let best, best.version >= highest else { return fetch(highest) }
        let stale = views.indices.filter { index in
            views[index].counts && views[index].holds(less: best.version)
        }
        let holders = views.count { $0.counts && $0.answer?.version == best.version }
        guard level != .one, best.isRecord, holders < needed else { return finish(outcome(best)) }
        phase = .writingBack(best)
        for index in views.indices { views[index].writeBack = .none }
        return writeBack(best, to: stale)
    }

    /// Requests the value from the most preferred replica that holds `version`.
    private mutating func fetch(_ version: Version) -> Step {
        let holders = views.indices.filter { views[$0].answer?.version == version }
        if holders.contains(where: { views[$0].awaits == .value }) { return .wait }
        return .ask([ask(holders[0], wantsValue: true)])
    }

    /// Decides the next step of blocking read repair. The read finishes only when enough in-sync
    /// replicas for its level have held the version. Every later quorum read then intersects them,
    /// and the writer can no longer retry the write under a new version.
    private mutating func writeBackDecision(_ answer: ReadAnswer) -> Step {
        let version = answer.version
        let holders = views.count {
            $0.writeBack == .done || $0.counts && $0.answer?.version == version
        }
        if holders >= needed { return finish(outcome(answer)) }
        let pending = views.count { $0.writeBack == .waiting && $0.answer?.version != version }
        let shortage = needed - holders - pending
        guard shortage > 0 else { return .wait }
        let next = views.indices.filter { views[$0].mayTake(version) }
        guard next.count >= shortage else { return finish(.failed(shortfall(.unavailable))) }
        return writeBack(answer, to: Array(next.prefix(shortage)))
    }

    mutating func writeBack(_ answer: ReadAnswer, to indexes: [Int]) -> Step {
        for index in indexes { views[index].writeBack = .waiting }
        return .writeBack(answer, to: indexes.map { owners[$0] })
    }

    private func outcome(_ answer: ReadAnswer) -> Outcome {
        switch answer.state {
        case .absent: .absent
        case .tombstone: .tombstone(answer.version)
        case .expired: .expired(answer.version)
        case .evicted: .evicted(answer.version)
        case .value: answer.record.map(Outcome.value) ?? .absent
        }
    }

    private var failureCode: Failure.Code {
        let silences = views.compactMap(\.silence)
        if silences.contains(where: { if case .notOwner = $0 { true } else { false } }) {
            return .notOwner
        }
        if silences.contains(.overloaded) { return .overloaded }
        for case .refused(let reason) in silences { return reason }
        return .unavailable
    }

    /// Describes the failed read. A read never introduces new data, so its failure is always
    /// definite.
    func shortfall(_ code: Failure.Code) -> Shortfall {
        let isLate: (View) -> Bool = { view in
            if case .writingBack(let answer) = phase {
                return view.writeBack != .done && !view.holds(atLeast: answer.version)
            }
            return code == .timedOut && view.awaits != .nothing
        }
        let missing = views.indices.filter { views[$0].isUnusable || isLate(views[$0]) }
        return Shortfall(
            code: code, level: level, reached: counted,
            needed: needed, owners: owners.count, missing: missing.map { owners[$0] },
            isDefinite: true, epoch: highestEpoch)
    }
}

extension ReadCoordinator.View {
    /// Whether the replica failed or is recovering.
    var isUnusable: Bool { silence != nil || answer?.isRecovering ?? false }

    /// Whether the replica is a candidate for read repair: it lacks `version`, has not failed, and
    /// has not been sent a repair.
    func mayTake(_ version: Version) -> Bool {
        writeBack == .none && answer?.version != version && silence == nil
    }

    var counts: Bool { answer.map { !$0.isRecovering } ?? false }

    func holds(atLeast version: Version) -> Bool { answer.map { $0.version >= version } ?? false }

    func holds(less version: Version) -> Bool { answer.map { $0.version < version } ?? false }
}
