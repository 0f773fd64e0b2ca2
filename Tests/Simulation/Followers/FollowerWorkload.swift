import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// The clients that follow changes. They poll, pause, disconnect, and resume at other nodes.
final class FollowerWorkload {
    private unowned let simulator: Simulator
    private var followers: [SimulatedFollower] = []
    /// The connections of the followers, including closed ones, by session.
    private(set) var connections: [UInt64: FollowerConnection] = [:]
    /// The events that followers have received for the workload's keys, with shortened values.
    private var deliveredChanges: [GrepvineChange] = []
    private var deliveredHits: [(hit: GrepHit, query: GrepQuery)] = []

    init(_ simulator: Simulator) { self.simulator = simulator }

    func begin() {
        guard simulator.plan.hasFollowers else { return }
        for number in 0..<2 {
            let delay =
                simulator.random.oneIn(2)
                ? 0 : Int64.random(in: 0...4 * Simulator.second, using: &simulator.random)
            add(
                .random(number: number, workload: simulator.workload, &simulator.random),
                after: delay)
        }
    }

    /// Adds a follower that connects after `delay` nanoseconds.
    func add(_ follower: SimulatedFollower, after delay: Int64) {
        simulator.log { "\(follower.name) has \(follower.query)" }
        followers.append(follower)
        simulator.queue.add(
            .follower(.connect(follower: follower.number)), at: simulator.now + delay)
    }

    /// Disconnects all followers until `resume`. They keep their cursors.
    func suspend() {
        for follower in followers {
            follower.isEnabled = false
            follower.nextAbsenceAt = nil
            disconnect(follower, for: 0)
        }
    }

    private func resume() {
        for follower in followers {
            follower.isEnabled = true
            connect(follower)
        }
    }

    func dispatch(_ event: FollowerEvent) {
        switch event {
        case .connect(let follower): connect(followers[follower])
        case .poll(let connection):
            guard isOpen(connection), let stream = connection.stream else { return }
            send(.changesNext(stream: stream), on: connection)
        case .request(let request, let number, let connection):
            let id = RequestID(session: connection.session, number: number)
            simulator.drive(connection.machine, boot: connection.boot) { node, moment in
                let event = request.map { NodeEvent.request($0, id, deadline: nil) }
                node.handle(event ?? .sessionClosed(id.session), at: moment)
            }
        case .response(let response, let number, let connection):
            if isOpen(connection) { receive(response, number, on: connection) }
        case .timeout(let connection):
            guard isOpen(connection) else { return }
            let deadline = (connection.waitingSince ?? simulator.now) + simulator.clientTimeout
            guard deadline <= simulator.now else {
                return simulator.queue.add(.follower(event), at: deadline)
            }
            simulator.count("timeout of a follower")
            disconnect(followers[connection.follower], for: 0)
        }
    }

    /// Breaks the followers' connections to a node that has crashed or stopped.
    func disconnect(from machine: Int) {
        for follower in followers {
            follower.machinesWithoutHistory.insert(machine)
            if follower.connection?.machine == machine { disconnect(follower, for: 1_000_000) }
        }
    }

    /// Notes that a machine's journal may not reach back to the followers' cursors.
    func markUnproven(_ machine: Int) {
        for follower in followers { follower.unprovenMachines.insert(machine) }
    }

    private func isOpen(_ connection: FollowerConnection) -> Bool {
        followers[connection.follower].connection === connection
    }

    private func connect(_ follower: SimulatedFollower) {
        guard follower.isEnabled, follower.connection == nil else { return }
        let running = simulator.machines.filter { $0.process != nil }
        guard let machine = running.randomElement(using: &simulator.random) else {
            return simulator.queue.add(
                .follower(.connect(follower: follower.number)), at: simulator.now + Simulator.second
            )
        }
        simulator.lastSessionID += 1
        let connection = FollowerConnection(
            follower: follower.number, session: simulator.lastSessionID, to: machine,
            isExposedToFaults: !simulator.isFinalPhase)
        connections[connection.session] = connection
        follower.connection = connection
        connection.earlierWrites = simulator.acknowledgedWrites
        var query = follower.query
        if let cursor = follower.cursor {
            query.start = .cursor(cursor)
            simulator.count("resumption of a follower")
        } else {
            follower.copy = FollowerCopy()
            connection.isListing = query.start == .existing
            follower.machinesWithoutHistory = Set(
                simulator.machinesInService.filter { !$0.isRecovered }.map(\.index))
        }
        if follower.nextAbsenceAt != nil { scheduleAbsence(of: follower, after: 0) }
        simulator.log {
            let start = follower.cursor == nil ? "\(query.start)" : "its cursor"
            return "\(follower.name) opens a stream at \(machine.name) from \(start)"
        }
        send(.changes(query), on: connection)
        simulator.queue.add(
            .follower(.timeout(connection)), at: simulator.now + simulator.clientTimeout)
    }

    private func send(_ request: Request, on connection: FollowerConnection) {
        connection.requestCount += 1
        connection.waitingSince = simulator.now
        let event = FollowerEvent.request(request, number: connection.requestCount, connection)
        simulator.queue.add(.follower(event), at: simulator.now + simulator.clientLatency())
    }

    /// Closes the follower's connection, and opens another after `delay` nanoseconds.
    private func disconnect(_ follower: SimulatedFollower, for delay: Int64) {
        guard let connection = follower.connection.take() else { return }
        simulator.log { "\(follower.name) disconnects from n\(connection.machine)" }
        // The end of the connection arrives after every request that was sent on it.
        simulator.queue.add(
            .follower(.request(nil, number: 0, connection)), at: simulator.now + 1_000_000)
        simulator.queue.add(
            .follower(.connect(follower: follower.number)), at: simulator.now + delay)
    }

    private func receive(_ response: Response, _ number: UInt64, on connection: FollowerConnection)
    {
        let follower = followers[connection.follower]
        guard number == connection.requestCount, connection.waitingSince.take() != nil else {
            return reportViolation(by: follower, "got a second response to request \(number)")
        }
        guard case .changes(let batch) = response else {
            simulator.log { "\(follower.name) ← \(Simulator.summary(response))" }
            simulator.count("failed request of a follower")
            if case .failure(let failure) = response, !connection.isExposedToFaults {
                reportViolation(by: follower, "failed in a healthy cluster: \(failure)")
            }
            return disconnect(follower, for: Simulator.second / 5)
        }
        var delay = Int64.random(in: 0...follower.maxThinkTime, using: &simulator.random)
        var disconnects = false
        if let time = follower.nextAbsenceAt, time <= simulator.now {
            delay = Int64.random(in: 0...follower.maxAbsence, using: &simulator.random)
            scheduleAbsence(of: follower, after: delay)
            disconnects = !simulator.random.oneIn(3)
            // The connection may also break before the batch has arrived.
            if disconnects, simulator.random.oneIn(2) { return disconnect(follower, for: delay) }
        }
        guard apply(batch, on: connection) else {
            follower.cursor = nil
            follower.query.start = .existing
            return disconnect(follower, for: Simulator.second / 5)
        }
        guard !disconnects else { return disconnect(follower, for: delay) }
        simulator.queue.add(.follower(.poll(connection)), at: simulator.now + delay)
    }

    private func scheduleAbsence(of follower: SimulatedFollower, after delay: Int64) {
        let uptime = Int64.random(in: 0...follower.maxUptime, using: &simulator.random)
        follower.nextAbsenceAt = simulator.now + delay + uptime
    }
}

/// Applies the events that a follower receives, and checks each against the feed's guarantee.
extension FollowerWorkload {
    private func reportViolation(by follower: SimulatedFollower, _ text: String) {
        simulator.violations.append("follower \(follower.name) \(text)")
        simulator.log { simulator.violations[simulator.violations.count - 1] }
    }

    /// Applies a batch. Returns false if it has a gap, after which the follower must start again.
    private func apply(_ batch: ChangeBatch, on connection: FollowerConnection) -> Bool {
        let follower = followers[connection.follower]
        if connection.stream == nil, follower.cursor == nil {
            follower.firstCall = simulator.calls.count
            let late = simulator.machinesInService.filter {
                $0.process?.node.store.keyChanges.journal == nil
            }
            follower.machinesWithoutHistory.formUnion(late.map(\.index))
            let process = simulator.machines[connection.machine].process
            let unbroken = process?.node.unbrokenSources(ofStream: batch.stream) ?? []
            follower.unprovenMachines = Set(
                simulator.machinesInService.filter { !unbroken.contains($0.id) }.map(\.index))
        }
        connection.stream = batch.stream
        var count = 0
        for event in batch.events {
            simulator.log { "\(follower.name) ← \(Self.summary(event))" }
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
            case .move: reportViolation(by: follower, "got a move that it has not asked for")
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
            simulator.log { "\(follower.name) has caught up" }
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
        simulator.log { "\(follower.name) \(text)" }
        simulator.count(anomaly.isReversal ? "older version after a resumption" : "repeated change")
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
        let read = simulator.checker.invoke(
            .init(.get, change.key, .one), at: GrepvineTime(milliseconds: 0))
        let entry = StoredEntry(
            value: value, contentType: .text, version: change.version, expiry: change.expiry,
            mayBeStale: true)
        simulator.checker.checkRead(read, found: entry, at: simulator.wall)
    }

    private func check(_ hit: GrepHit, for follower: SimulatedFollower) {
        guard let query = follower.query.grep else {
            return reportViolation(by: follower, "got a hit without a grep")
        }
        guard KeyValueWorkload.owns(hit.key) else { return }
        for line in hit.lines where line.number == 1 {
            if simulator.checker.wasWritten(line.bytes, of: hit.key) { continue }
            reportViolation(by: follower, "got a line that was never written to \(hit.key)")
        }
        deliveredHits.append((hit, query))
    }

    private func check(_ gap: FeedGap, on connection: FollowerConnection) {
        let follower = followers[connection.follower]
        simulator.count("gap in a feed: \(gap.reason)")
        let fewestOwners =
            simulator.topologies.fewestOwners ?? min(simulator.plan.nodes, simulator.plan.replicas)
        let reset = simulator.machines.filter {
            $0.process?.node.metrics.tombstoneGC.partitionResets ?? 0 > 0
        }
        let lacking = follower.machinesWithoutHistory.union(follower.unprovenMachines)
            .union(reset.map(\.index))
        // A journal covers only the last time that its node has owned a partition, and a last
        // complete journal cannot hand a partition over alone. Both can happen if an abort or a
        // leave interrupts a plan.
        let causes = [simulator.plan.topologyScript?.mayReturnPartitions == true, !lacking.isEmpty]
        let steps = simulator.plan.topologyScript?.steps ?? []
        let maxCauses = steps.contains { $0.abortPercent != nil || $0 == .replace } ? 2 : 1
        let lostByMoves = min(steps.count, maxCauses, causes.count { $0 })
        // A journal that has left out a placeholder does not stand for the rest of a quorum (F6).
        let hasPlaceholders = simulator.machines.contains {
            $0.process?.node.hasOmittedPlaceholders == true
        }
        let fewestLost = hasPlaceholders ? fewestOwners / 2 + 1 : fewestOwners
        let isPossible =
            switch gap.reason {
            case .trimmed: simulator.plan.journalMemory != nil
            case .lost: lacking.count + lostByMoves >= fewestLost
            // The stream itself searches existing keys, and documents that have moved.
            case .unsearched:
                connection.isExposedToFaults
                    && (connection.isListing || simulator.plan.topologyScript != nil)
            }
        guard !isPossible else { return }
        reportViolation(
            by: follower,
            "got a needless gap: \(gap.reason) in \(gap.partitions) partitions, without the history"
                + " of \(lacking.sorted())")
    }

    private static func summary(_ event: ChangeEvent) -> String {
        switch event {
        case .change(let change):
            "\(change.kind) \(change.key) \(change.version)"
                + (change.expiry.map { " until \($0.milliseconds)" } ?? "")
        case .hit(let hit): "hit \(hit.key) \(hit.version)"
        case .flush(let version): "flush \(version)"
        case .move(let move): "move to \(move.destination)"
        case .gap(let gap): "gap: \(gap.reason) in \(gap.partitions) partitions"
        case .endOfExisting: "end of the existing keys"
        }
    }

    /// Logs the versions that a node has stored since the last call, so that the trace shows the
    /// whole history of a key that a follower has missed.
    func logStoredVersions(of machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard simulator.trace.keepsLines, !followers.isEmpty else { return }
        let delivered = followers.flatMap(\.copy.states.keys)
        for key in Set(simulator.workloadKeys + simulator.busyKeys + delivered).sorted() {
            let state = process.node.store.find(key).map {
                "\($0.isTombstone ? "tombstone" : "value") \($0.version)"
            }
            guard state != process.loggedStates[key] else { continue }
            process.loggedStates[key] = state
            simulator.log { "\(machine.name) holds \(key): \(state ?? "nothing")" }
        }
    }
}

/// Compares the followers with the cluster after the faults.
extension FollowerWorkload {
    /// Resumes the followers, runs `body`, and compares them with the cluster before and after it.
    /// The cluster must be quiescent, and `body` may write only in runs with Redis clients.
    func check(around body: () -> Void) {
        guard !followers.isEmpty else { return body() }
        simulator.isFinalPhase = true
        checkResumedFollowers()
        if simulator.plan.hasRedisClients {
            body()
            simulator.wait(until: "the replicas to converge", atMost: 30) {
                $0.replicaDivergence() == nil
            }
            simulator.run(until: simulator.now + Simulator.second / 2)
            suspend()
            checkResumedFollowers()
        } else {
            body()
        }
        checkIdleResumption()
        for follower in followers { checkPromptDelivery(to: follower) }
        checkDeliveries()
        checkRelease()
    }

    private func checkResumedFollowers() {
        let keys = finalKeyStates()
        awaitCaughtUpFollowers()
        for follower in followers where follower.connection?.isCaughtUp == true {
            compare(follower, with: keys)
        }
    }

    private func awaitCaughtUpFollowers() {
        resume()
        simulator.wait(until: "the followers to catch up", atMost: 60) { _ in
            followers.allSatisfy { $0.connection?.isCaughtUp == true }
        }
    }

    /// Checks that a follower which has caught up gets nothing again from another node.
    private func checkIdleResumption() {
        suspend()
        let before = repeatCount
        awaitCaughtUpFollowers()
        if repeatCount > before {
            simulator.violations.append("a follower got changes again after it had caught up")
        }
    }

    /// Checks that a write reaches a connected follower without waiting for any timer.
    private func checkPromptDelivery(to follower: SimulatedFollower) {
        let key = GrepvineKey(follower.prefix + Array("-\(follower.name)".utf8))
        let value = Array("\(key) \(follower.query.grep?.pattern ?? "")".utf8)
        let write = HistoryChecker.Operation(.set(value: value, expiry: nil), key, .quorum)
        simulator.call(write, of: 0, at: simulator.random.pick(simulator.machinesInService))
        simulator.run(until: simulator.now + 2 * follower.maxThinkTime + Simulator.second / 25)
        guard let version = simulator.acknowledgedWrites[key]?.version else { return }
        simulator.count("prompt delivery to a follower")
        if follower.copy.states[key]?.change.version == version { return }
        reportViolation(by: follower, "did not get \(key) promptly in a healthy cluster")
    }

    /// Checks that a follower which has just caught up has the writes that were acknowledged before
    /// its stream was opened, except those that have been overwritten since.
    ///
    /// After a restart the only remaining journal may still lack such a write, which is then late.
    private func check(_ follower: SimulatedFollower, has writes: [GrepvineKey: AcknowledgedWrite])
    {
        guard follower.machinesWithoutHistory.isEmpty, simulator.plan.journalMemory == nil else {
            return
        }
        let processes = simulator.machines.compactMap(\.process)
        for (key, write) in writes.sorted(by: { $0.key < $1.key })
        where key.bytes.starts(with: follower.prefix) {
            let records = processes.compactMap { process in
                process.node.store.find(key).map { (view: $0, process: process) }
            }
            guard let (newest, process) = records.max(by: { $0.view.version < $1.view.version }),
                newest.version == write.version
            else { continue }
            // An owner that was left out of a purge keeps a value that the others deleted (T5).
            let partition = Partition(of: key)
            let isPurged = processes.contains { other in
                other.node.store.find(key) == nil
                    && other.node.topology?.owners(of: partition).contains(other.node.id) == true
                    && other.node.replica.horizons[partition].limit >= write.version.clock
            }
            if isPurged { continue }
            let isLasting =
                !newest.isTombstone && newest.expiry == nil && !simulator.checker.allowsEviction
            guard
                beganAfterStart(write, of: follower)
                    || follower.query.start == .existing && isLasting,
                follower.query.grep.map({
                    isLasting && !newest.isStub
                        && Self.isMatch(simulator.original(of: newest, in: process).value, $0)
                }) ?? true
            else { continue }
            simulator.count("write checked when a follower caught up")
            if follower.copy.version(of: key) >= write.version { continue }
            reportViolation(by: follower, "has caught up without \(key) \(write.version)")
        }
    }

    private func beganAfterStart(_ write: AcknowledgedWrite, of follower: SimulatedFollower) -> Bool
    {
        write.call >= follower.firstCall && !simulator.calls[write.call].isRetry
    }

    /// Returns the version above which the cluster may have lost writes of a key, because no quorum
    /// had them; nil if it has lost none since the follower's start.
    private func mayLoseAbove(_ key: GrepvineKey, for follower: SimulatedFollower)
        -> GrepvineVersion?
    {
        let mayLoseWrites =
            !follower.machinesWithoutHistory.isEmpty || simulator.plan.topologyScript != nil
            || simulator.plan.evictingMemory != nil || simulator.plan.maxTombstoneBytes != nil
        return mayLoseWrites ? simulator.checker.committedVersion(of: key) : nil
    }

    private var repeatCount: Int {
        simulator.coverage["repeated change", default: 0]
            + simulator.coverage["older version after a resumption", default: 0]
    }

    /// Returns the values that the members hold.
    private func finalKeyStates() -> [GrepvineKey: FinalKeyState] {
        var states: [GrepvineKey: FinalKeyState] = [:]
        for process in simulator.machinesInService.compactMap(\.process) {
            for partition in Partition.all where process.node.store.keys(in: partition) > 0 {
                _ = process.node.store.scan(in: partition) { view in
                    guard !view.isTombstone, !view.contentType.isHidden else { return true }
                    let record = simulator.original(of: view, in: process)
                    if record.version > states[record.key]?.stored?.version ?? .zero {
                        states[record.key] = FinalKeyState(stored: record, isSpilled: view.isStub)
                    }
                    return true
                }
            }
        }
        return states.filter { !InternalKey.contains($0.key.bytes) }
    }

    private func compare(_ follower: SimulatedFollower, with states: [GrepvineKey: FinalKeyState]) {
        let keys = Set(states.keys).union(follower.copy.states.keys).union(
            simulator.acknowledgedWrites.keys)
        for key in keys.sorted() where key.bytes.starts(with: follower.prefix) {
            var final = states[key] ?? FinalKeyState()
            final.time = simulator.wall + simulator.checker.skew
            final.mayBeEvicted = simulator.checker.allowsEviction
            final.mayLoseAbove = mayLoseAbove(key, for: follower)
            if let write = simulator.acknowledgedWrites[key], beganAfterStart(write, of: follower) {
                final.acknowledged = write.version
            }
            final.isRequired = follower.query.start == .existing || final.acknowledged > .zero
            if let grep = follower.query.grep, !isMatch(final, grep) { continue }
            switch follower.copy.compare(key, with: final, for: follower.query) {
            case .agrees: simulator.count("key compared with a follower")
            case .hasLostVersion:
                simulator.log { "\(follower.name) has a version of \(key) that was lost" }
                simulator.count("delivered version that was lost later")
            case .differs(let text):
                let known = follower.copy.states[key].map { Self.summary(.change($0.change)) }
                reportViolation(by: follower, "\(text): \(key); it has \(known ?? "nothing")")
            }
        }
    }

    private func isMatch(_ final: FinalKeyState, _ query: GrepQuery) -> Bool {
        guard let key = final.stored?.key, KeyValueWorkload.owns(key),
            let value = final.isSpilled ? simulator.finalEntries[key]??.value : final.stored?.value
        else { return false }
        return Self.isMatch(value, query)
    }

    private static func isMatch(_ value: [UInt8], _ query: GrepQuery) -> Bool {
        let text = EncodedValues.text(of: value)
        return Simulator.holds(text.prefix(QuorumGrepChecker.textLength), Array(query.pattern.utf8))
    }

    /// Checks the deliveries against the history of the writes, all of which have ended.
    private func checkDeliveries() {
        let history = simulator.checker.quorumGreps
        let start = QuorumGrepChecker.Start(time: GrepvineTime(milliseconds: 0), committed: [:])
        let faults =
            deliveredChanges.compactMap(history.fault(of:))
            + deliveredHits.compactMap { history.fault(of: $0.hit, $0.query, start, skew: .zero) }
        simulator.violations += faults.map { "a feed \($0)" }
        simulator.count("change delivered", times: deliveredChanges.count)
        simulator.count("hit of a followed grep", times: deliveredHits.count)
    }

    private func checkRelease() {
        suspend()
        simulator.wait(until: "the streams and subscriptions to be released", atMost: 10) {
            simulator in
            simulator.machines.compactMap(\.process).allSatisfy {
                $0.node.pendingWork.changeStreams + $0.node.pendingWork.journalSubscriptions == 0
            }
        }
    }
}
