import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// Applies the events that a follower receives, and checks each against the feed's guarantee.
extension Simulator {
    func reportViolation(by follower: SimulatedFollower, _ text: String) {
        violations.append("follower \(follower.name) \(text)")
        log { violations[violations.count - 1] }
    }

    /// Applies a batch. Returns false if it has a gap, after which the follower must start again.
    func apply(_ batch: ChangeBatch, on connection: FollowerConnection) -> Bool {
        let follower = followers[connection.follower]
        if connection.stream == nil, follower.cursor == nil {
            follower.firstCall = calls.count
            let late = machinesInService.filter { $0.process?.node.store.keyChanges.journal == nil }
            follower.machinesWithoutHistory.formUnion(late.map(\.index))
            let process = machines[connection.machine].process
            let unbroken = process?.node.unbrokenSources(ofStream: batch.stream) ?? []
            follower.unprovenMachines = Set(
                machinesInService.filter { !unbroken.contains($0.id) }.map(\.index))
        }
        connection.stream = batch.stream
        var count = 0
        for event in batch.events {
            log { "\(follower.name) ← \(Self.summary(event))" }
            switch event {
            case .change(let change):
                count += 1
                check(change, for: follower)
                record(change, on: connection)
            case .hit(let hit):
                count += 1
                check(hit.decoded(), for: follower)
                record(.init(key: hit.key, version: hit.version, kind: .set), on: connection)
            case .flush(let version): follower.copy.flush(upTo: version)
            case .endOfExisting:
                if !connection.isListing { reportViolation(by: follower, "got a surplus end") }
                connection.isListing = false
            case .gap(let gap):
                check(gap, on: connection)
                return false
            }
        }
        if count > follower.query.maxBatchEvents {
            reportViolation(by: follower, "got a batch of \(count) events")
        }
        if (batch.cursor == nil) != connection.isListing {
            reportViolation(by: follower, "got \(batch.cursor == nil ? "no" : "an early") cursor")
        }
        follower.cursor = batch.cursor
        let isCaughtUp = batch.isCaughtUp && batch.missingPartitions == 0
        if isCaughtUp, let writes = connection.earlierWrites.take() {
            log { "\(follower.name) has caught up" }
            check(follower, has: writes)
        }
        connection.isCaughtUp = isCaughtUp
        return true
    }

    private func record(_ change: GrepvineChange, on connection: FollowerConnection) {
        let follower = followers[connection.follower]
        if !change.key.bytes.starts(with: follower.prefix) || InternalKey.contains(change.key.bytes)
        {
            reportViolation(by: follower, "got \(change.key), which it has not selected")
        }
        let known = follower.copy.states[change.key]?.change
        guard let anomaly = follower.copy.apply(change, stream: Int(connection.session)) else {
            return
        }
        let text =
            "got \(Self.summary(.change(change))) after"
            + " \(known.map { "\($0.kind) \($0.version)" } ?? "a flush")"
        if anomaly.isWithinStream { return reportViolation(by: follower, "\(text) in one stream") }
        // An older version is allowed only after an owner was unreachable or a version was lost.
        if anomaly.isReversal, !connection.isExposedToFaults, let known,
            mayLoseAbove(change.key, for: follower).map({ known.version <= $0 }) ?? true
        {
            return reportViolation(by: follower, "\(text) in a healthy cluster")
        }
        log { "\(follower.name) \(text)" }
        count(anomaly.isReversal ? "older version after a resumption" : "repeated change")
    }

    private func check(_ change: GrepvineChange, for follower: SimulatedFollower) {
        if follower.query.grep != nil || change.kind == .expire && !follower.query.includesExpiries
        {
            reportViolation(by: follower, "got \(change.kind) of \(change.key) without asking")
        }
        guard KeyValueWorkload.owns(change.key) else { return }
        var summary = change
        summary.value = change.value.map { Array($0.prefix(QuorumGrepChecker.textLength)) }
        deliveredChanges.append(summary)
        guard let value = change.value else { return }
        // A value is checked like a read at ONE, which may be late but must have been written.
        let read = checker.invoke(.init(.get, change.key, .one), at: WallTime(milliseconds: 0))
        let entry = Entry(
            value: value, contentType: .text, version: change.version, expiry: change.expiry,
            mayBeStale: true)
        checker.checkRead(read, found: entry, at: wall)
    }

    private func check(_ hit: GrepHit, for follower: SimulatedFollower) {
        guard let query = follower.query.grep else {
            return reportViolation(by: follower, "got a hit without a grep")
        }
        guard KeyValueWorkload.owns(hit.key) else { return }
        for line in hit.lines where line.number == 1 {
            if checker.wasWritten(line.bytes, of: hit.key) { continue }
            reportViolation(by: follower, "got a line that was never written to \(hit.key)")
        }
        deliveredHits.append((hit, query))
    }

    private func check(_ gap: GrepvineGap, on connection: FollowerConnection) {
        let follower = followers[connection.follower]
        count("gap in a feed: \(gap.reason)")
        let fewestOwners = topologies.fewestOwners ?? min(plan.nodes, plan.replicas)
        let reset = machines.filter {
            $0.process?.node.metrics.tombstoneGC.partitionResets ?? 0 > 0
        }
        let lacking = follower.machinesWithoutHistory.union(follower.unprovenMachines)
            .union(reset.map(\.index))
        // A journal covers only the last time that its node has owned a partition, and a last
        // witness cannot hand a partition over alone. After an abort, both can happen.
        let causes = [plan.topologyScript?.mayReturnPartitions == true, !lacking.isEmpty]
        let steps = plan.topologyScript?.steps ?? []
        let maxCauses = steps.contains { $0.abortPercent != nil } ? 2 : 1
        let lostByMoves = min(steps.count, maxCauses, causes.count { $0 })
        let isPossible =
            switch gap.reason {
            case .trimmed: plan.journalMemory != nil
            case .lost: lacking.count + lostByMoves >= fewestOwners
            case .unsearched:
                connection.isExposedToFaults && (connection.isListing || plan.topologyScript != nil)
            }
        guard !isPossible else { return }
        reportViolation(
            by: follower,
            "got a needless gap: \(gap.reason) in \(gap.partitions) partitions, without the history"
                + " of \(lacking.sorted())")
    }

    static func summary(_ event: ChangeEvent) -> String {
        switch event {
        case .change(let change):
            "\(change.kind) \(change.key) \(change.version)"
                + (change.expiry.map { " until \($0.milliseconds)" } ?? "")
        case .hit(let hit): "hit \(hit.key) \(hit.version)"
        case .flush(let version): "flush \(version)"
        case .gap(let gap): "gap: \(gap.reason) in \(gap.partitions) partitions"
        case .endOfExisting: "end of the existing keys"
        }
    }

    /// Logs the versions that a node has stored since the last call, so that the trace shows the
    /// whole history of a key that a follower has missed.
    func logStoredVersions(of machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard trace.keepsLines, !followers.isEmpty else { return }
        let delivered = followers.flatMap(\.copy.states.keys)
        for key in Set(workloadKeys + busyKeys + delivered).sorted() {
            let state = process.node.store.find(key).map {
                "\($0.isTombstone ? "tombstone" : "value") \($0.version)"
            }
            guard state != process.loggedStates[key] else { continue }
            process.loggedStates[key] = state
            log { "\(machine.name) holds \(key): \(state ?? "nothing")" }
        }
    }
}
