import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// Takes the steps of a schedule on a `SmallCluster`, acts as its clients, and checks the results.
final class ScheduleRun {
    private struct OpenCall {
        let request: Int
        var call: KeyHistory.Call
        /// The reply to WATCH.
        var version: GrepvineVersion?

        var hasSentWrite: Bool { call.operation.kind != .watch || call.watched != nil }
    }

    let cluster: SmallCluster
    private let invariants: InvariantMonitor
    /// The settings of the run, and the steps that it has taken.
    private var schedule: Schedule
    private var open: [OpenCall] = []
    private var history = KeyHistory()
    private var callCount = 0
    private var eventCount = 0
    private var isCalm = false
    private var hasLostData = false
    private var violation: Violation?
    /// For each key, the last `agreedRecord` and the position of its latest read in the history.
    private var agreed: [(version: GrepvineVersion, repeated: Int?)?] = [nil, nil]
    private var transcript: [String]?
    private var loggedVersions: [[GrepvineVersion?]] = [[], []]

    /// The round trips in which any operation must succeed in the calm phase. Each takes 2 ms.
    private static let maxRoundTrips = 150

    /// The calls in progress, apart from those that may wait forever.
    var openCalls: Int { open.count { !$0.call.operation.kind.isWait } }

    /// Starts a cluster with the settings of a schedule, whose steps are left to the caller.
    init(
        _ settings: Schedule, plantedBug: NodeConfiguration.PlantedBug?,
        _ invariants: InvariantMonitor, keepsTranscript: Bool
    ) {
        self.invariants = invariants
        schedule = settings
        schedule.steps = []
        cluster = SmallCluster(settings, plantedBug: plantedBug)
        transcript = keepsTranscript ? settings.settings : nil
        invariants.hasVerdict = { [unowned self] in violation != nil }
        awaitQuiet()
    }

    func take(_ step: Schedule.Step) {
        transcript?.append("\(step)")
        guard perform(step) else {
            transcript?.removeLast()
            return
        }
        schedule.steps.append(step)
        observe()
    }

    /// Returns false if the step cannot be taken.
    private func perform(_ step: Schedule.Step) -> Bool {
        switch step {
        case .start(let operation) where cluster.processes[operation.node] != nil:
            cluster.advance(to: cluster.now + 1)
            start(operation)
        case .deliver(let link, let kind): return cluster.take(kind, on: link, delivers: true)
        case .drop(let link, let kind): return cluster.take(kind, on: link, delivers: false)
        case .duplicate(let link, let kind): return cluster.duplicate(kind, on: link)
        case .settle: run(for: 100) { cluster.pending.isEmpty }
        case .wait(let milliseconds): cluster.advance(to: cluster.now + milliseconds)
        case .reconnect(let link): cluster.reconnect(link)
        case .crash(let node) where cluster.mayCrash(node):
            cluster.crash(node)
            // The destination of a move recovers after every restart.
            hasLostData =
                !schedule.options.contains(.disks)
                || schedule.steps.contains { if case .move = $0 { true } else { false } }
            let lost = open.filter { $0.call.operation.node == node && $0.hasSentWrite }
            history.calls += lost.map(\.call)
            open.removeAll { $0.call.operation.node == node }
        case .restart(let node) where cluster.processes[node] == nil: cluster.start(node)
        case .move(let owner): return cluster.move(from: owner)
        case .start, .crash, .restart: return false
        }
        return true
    }

    // MARK: Clients

    /// Starts the calls of an operation on a new connection. Returns the request of the last one.
    @discardableResult
    private func start(_ operation: ClientOperation) -> Int {
        let session = callCount + 1
        for operation in operation.calls {
            let call = KeyHistory.Call(
                operation: operation, number: callCount, session: session, start: nextEvent())
            callCount += 1
            note("\(name(of: call)) starts")
            send(OpenCall(request: callCount, call: call))
        }
        return callCount
    }

    private func send(_ pending: OpenCall) {
        open.append(pending)
        let call = pending.call
        let id = RequestID(session: UInt64(call.session ?? 0), number: UInt64(pending.request))
        let key = ClientOperation.keys[call.operation.key]
        cluster.drive(call.operation.node) { node, time in
            switch call.operation.input(call.number, watched: pending.version ?? .zero) {
            case _ where !pending.hasSentWrite && pending.version == nil: node.watch(key, id)
            case _ where !pending.hasSentWrite:
                node.handle(.request(.get(key, .quorum), id, deadline: nil), at: time)
            case .request(let request, let command):
                node.submit(request, id, as: command, isFollowed: false)
            case .transaction(let transaction): node.run(transaction, id)
            }
            node.endBatch()
        }
    }

    private func receive(_ response: Response, to request: Int) {
        guard let index = open.firstIndex(where: { $0.request == request }) else {
            return report(.extraReply, "\(response)")
        }
        var pending = open.remove(at: index)
        let reply = pending.call.operation.reply(from: response)
        if case .failure(let failure) = response {
            note("\(name(of: pending.call)) fails: \(failure.message)")
            if isCalm { report(.failure, "\(name(of: pending.call)): \(failure.message)") }
            pending.call.isCertain = failure.outcome == .committed
            if !failure.isDefinite, pending.hasSentWrite { history.calls.append(pending.call) }
            return
        }
        note("\(name(of: pending.call)) returns \(reply.map { "\($0)" } ?? "null")")
        if !pending.hasSentWrite {
            if case .atomic(_, let version) = response { pending.version = version }
            if case .value(let value) = reply { pending.call.watched = value }
            send(pending)
        } else if reply != nil {
            pending.call.reply = reply
            pending.call.end = nextEvent()
            pending.call.isCertain = true
            history.calls.append(pending.call)
        }
    }

    /// Collects the responses. A record on which a quorum agrees counts as read, since a client
    /// could read it at this moment.
    private func observe() {
        while !cluster.responses.isEmpty {
            let (request, response) = cluster.responses.removeFirst()
            receive(response, to: request)
        }
        for (index, key) in ClientOperation.keys.enumerated() {
            if transcript != nil { logVersions(of: index) }
            guard
                let (version, value) = cluster.agreedRecord(of: key, known: agreed[index]?.version)
            else { continue }
            let get = ClientOperation(kind: .get, key: index, node: 0)
            let time = nextEvent()
            let read = KeyHistory.Call(
                operation: get, number: 0, start: time, end: time, reply: .value(value),
                isCertain: true)
            // Only the first and the last read of a version are kept.
            let isNew = agreed[index]?.version != version
            if isNew { note("a quorum has \(value) in \(key)") }
            if !isNew, let position = agreed[index]?.repeated {
                history.calls[position] = read
            } else {
                agreed[index] = (version, isNew ? nil : history.calls.count)
                history.calls.append(read)
            }
        }
    }

    private func nextEvent() -> Int {
        eventCount += 1
        return eventCount
    }

    // MARK: The calm phase

    func finish() -> ExplorationReport {
        if !invariants.hasEndedRun { runCalmPhase() }
        if invariants.hasEndedRun, let broken = invariants.first {
            violation = Violation(kind: .invariant, detail: broken.description)
        }
        cluster.recordMetrics()
        return ExplorationReport(
            schedule: schedule, violation: violation, brokenInvariant: invariants.first,
            reached: cluster.reached, transcript: transcript ?? [])
    }

    /// Ends the faults, and checks the cluster's safety and progress.
    private func runCalmPhase() {
        note("the faults end")
        for node in cluster.processes.indices { _ = perform(.restart(node)) }
        awaitQuiet()
        // A replica that has recovered reports unknown outcomes for the writes that it may have
        // lost.
        if hasLostData {
            run(for: SmallCluster.operationTimeout + 2 * SmallCluster.retry) { false }
        }
        isCalm = true
        let reads = [0, 1].map { ClientOperation(kind: .get, key: $0, node: 2) }
        complete(reads)
        transcript? += schedule.calm.map { "calm \($0)" }
        complete(schedule.calm)
        complete(reads)
        if !history.isSerializable { violation = Violation(kind: .history, detail: "") }
        if violation == nil, schedule.options.contains(.contention) { checkContention() }
        if violation == nil, schedule.options.contains(.idle) { checkIdleCluster() }
        if violation == nil, schedule.options.contains(.outage) { checkOutage() }
    }

    /// Lets every frame take one millisecond, until a condition holds or the time is up.
    @discardableResult
    private func run(for milliseconds: Int, until isDone: () -> Bool) -> Bool {
        let end = cluster.now + milliseconds
        while !isDone() {
            guard cluster.now < end, !invariants.hasEndedRun else { return false }
            let due = cluster.pending
            cluster.advance(to: due.isEmpty ? min(end, cluster.nextTimer) : cluster.now + 1)
            for (link, kind, _) in due { _ = cluster.take(kind, on: link, delivers: true) }
            observe()
        }
        return true
    }

    /// Waits until all calls have ended. A client may stay blocked only while its keys are empty,
    /// and is then unblocked.
    private func awaitQuiet() {
        let isQuiet = run(for: 30_000) {
            guard open.allSatisfy({ mayStayBlocked($0.call.operation) }), cluster.isQuiet else {
                return false
            }
            for call in open.map(\.call) {
                cluster.drive(call.operation.node) { node, _ in
                    _ = node.unblock(UInt64(call.session ?? 0), withError: false)
                }
            }
            observe()
            return open.isEmpty
        }
        if !isQuiet { report(.stuck, open.map { name(of: $0.call) }.joined(separator: ", ")) }
    }

    private func mayStayBlocked(_ operation: ClientOperation) -> Bool {
        let keys =
            operation.kind == .wait ? [ClientOperation.keys[operation.key]] : ClientOperation.keys
        return operation.kind.isWait
            && keys.allSatisfy { cluster.agreedRecord(of: $0, known: nil)?.value.exists != true }
    }

    /// Runs operations concurrently.
    ///
    /// - Parameter load: Operations that are repeated meanwhile, each by a client of its own.
    private func complete(
        _ operations: [ClientOperation], beside load: [ClientOperation] = [],
        roundTrips: Int = maxRoundTrips
    ) {
        // A backoff counts in measured round trips, which stay long for a while after the faults.
        let measured = cluster.processes.compactMap { $0?.node.context.quorumRoundTrip }.max()
        let excess = max(0, Int(measured?.wholeMilliseconds ?? 0) - 2)
        if excess > 0 { note("a node has measured round trips of \(excess + 2) ms") }
        var repeating = load.map(start)
        let requests = operations.map(start)
        let isDone = run(for: 2 * roundTrips + 8 * excess) {
            for index in load.indices
            where !open.contains(where: { $0.request == repeating[index] }) {
                repeating[index] = start(load[index])
            }
            return !open.contains { requests.contains($0.request) }
        }
        if !isDone { report(.delay, "\(operations) took more than \(roundTrips) round trips") }
    }

    /// Checks that neither plain writes nor locks starve an operation.
    private func checkContention() {
        for kind in [ClientOperation.Kind.set, .mget] {
            let load = (0..<4).map { ClientOperation(kind: kind, key: $0 % 2, node: 1 + $0 / 2) }
            complete(schedule.calm, beside: load, roundTrips: 2 * Self.maxRoundTrips)
            awaitQuiet()
        }
    }

    /// Checks that concurrent operations have definite outcomes while one of three owners is down.
    private func checkOutage() {
        awaitQuiet()
        guard schedule.replicas == 3, perform(.crash(1)) else { return }
        let operations = schedule.calm.map {
            ClientOperation(kind: $0.kind, key: $0.key, node: $0.node == 1 ? 0 : $0.node)
        }
        let load = [0, 2].map { ClientOperation(kind: .set, key: 0, node: $0) }
        complete(operations, beside: load, roundTrips: 2 * Self.maxRoundTrips)
    }

    /// Checks that SET and GET take one round trip, as do an owner's rounds, and that no version
    /// changes without a write.
    private func checkIdleCluster() {
        run(for: SmallCluster.operationTimeout) { false }
        awaitQuiet()
        for kind in [ClientOperation.Kind.set, .get] {
            complete([0, 1].map { ClientOperation(kind: kind, key: $0, node: 2) }, roundTrips: 1)
        }
        if !schedule.options.contains(.prepares), let node = cluster.processes[2]?.node {
            let owned = [0, 1].filter {
                node.context.isOwner(of: Partition(of: ClientOperation.keys[$0]))
            }
            for kind in [ClientOperation.Kind.expire, .delete, .append] {
                complete(owned.map { ClientOperation(kind: kind, key: $0, node: 2) }, roundTrips: 1)
            }
        }
        func newest() -> [GrepvineVersion?] {
            ClientOperation.keys.map { cluster.versions(of: $0).compactMap { $0 }.max() }
        }
        let before = newest()
        complete([0, 1].map { ClientOperation(kind: .mget, key: 0, node: $0) })
        awaitQuiet()
        if schedule.options.contains(.disks) { _ = perform(.crash(1)) && perform(.restart(1)) }
        awaitQuiet()
        if newest() != before { report(.rewrite, "\(before) became \(newest())") }
    }

    // MARK: Reports

    private func report(_ kind: Violation.Kind, _ detail: String) {
        if violation == nil { violation = Violation(kind: kind, detail: detail) }
    }

    private func note(_ text: @autoclosure () -> String) { transcript?.append("    # " + text()) }

    private func name(of call: KeyHistory.Call) -> String {
        "\(String(decoding: ClientOperation.letter(call.number), as: UTF8.self)) (\(call.operation))"
    }

    /// Notes a key's versions if they have changed: the milliseconds, the counter, and `b` for a
    /// ballot.
    private func logVersions(of key: Int) {
        let versions = cluster.versions(of: ClientOperation.keys[key])
        guard versions != loggedVersions[key], versions.contains(where: { $0 != nil }) else {
            return
        }
        loggedVersions[key] = versions
        let texts = versions.map { version in
            guard let version else { return "-" }
            return "\(version.clock.wall.milliseconds % 10_000).\(version.clock.rawValue & 0xffff)"
                + (version.isReadModifyWrite ? "b" : "")
        }
        note("versions of \(ClientOperation.keys[key]): \(texts.joined(separator: " "))")
    }
}

extension ModelReply: CustomStringConvertible {
    var description: String {
        switch self {
        case .done: "ok"
        case .value(let value): "\(value)"
        case .existed(let existed): existed ? "1" : "0"
        case .redis(.bytes(let letters)): "\(ModelValue(letters: letters))"
        case .redis(.array(let replies)): "\(replies.map(ModelReply.redis))"
        case .redis(let reply): "\(reply)"
        }
    }
}
