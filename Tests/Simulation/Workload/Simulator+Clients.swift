import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// Simulated clients: sends their requests, handles responses and times them out.
extension Simulator {
    func beginClients() {
        areClientsEnabled = true
        for client in clients { scheduleNextCall(client.number) }
        guard plan.hasDirectClients else { return }
        for number in stride(from: 0, to: plan.clients, by: 2) {
            directClients[number] = SimulatedDirectClient(&random)
        }
    }

    private func scheduleNextCall(_ client: Int) {
        let longest = maxPause(usually: plan.maxThinkTime.wholeNanoseconds)
        let pause = Int64.random(in: 0...longest, using: &random)
        queue.add(.client(client), at: now + pause)
    }

    func beginCall(of client: Int) {
        guard areClientsEnabled, clients[client].calls.isEmpty else { return }
        let live = machines.filter { $0.process != nil }
        guard let machine = live.randomElement(using: &random) else {
            return scheduleNextCall(client)
        }
        if client >= plan.clients {
            beginLedgerCall(of: client, at: machine)
        } else if !records.isEmpty, random.oneIn(15) {
            records.beginQuery(of: client, at: machine)
        } else if plan.hasQuorumGreps, random.oneIn(25) {
            beginQuorumGrep(of: client, at: machine)
        } else if Int.random(in: 0..<60, using: &random) == 0 {
            if greps.isMultiple(of: 2) {
                grepAll(of: client, at: machine)
            } else {
                grep(workload.query(&random), of: client, at: machine)
            }
        } else {
            let first = workload.next(at: wall, &random)
            let count = Int.random(in: 0..<6, using: &random) == 0 ? 4 : 1
            if count == 1, beginFanOut(first, of: client, at: machine) { return }
            pipeline(
                first, count, of: client, at: chooseNode(for: first.key, of: client) ?? machine)
        }
    }

    /// Sends a pipeline of operations on one key over one connection. They must take effect in
    /// order.
    private func pipeline(
        _ first: HistoryChecker.Operation, _ count: Int, of client: Int,
        at machine: SimulatedMachine
    ) {
        var number = call(first, of: client, at: machine)
        for position in 1..<max(1, count) {
            let next = workload.next(like: first, at: wall, &random)
            number = call(next, of: client, at: machine, after: number, behind: position)
        }
    }

    /// Sends an operation and returns its call number in the `HistoryChecker`.
    @discardableResult
    func call(
        _ operation: HistoryChecker.Operation, of client: Int, at machine: SimulatedMachine,
        after earlier: Int? = nil, behind position: Int = 0
    ) -> Int {
        let number = checker.invoke(operation, at: expiryCheckTime, after: earlier)
        log {
            "c\(client) \(calls.count) \(operation.verb) \(operation.key)"
                + " \(operation.level.rawValue) at n\(machine.index)"
        }
        let request = request(
            for: operation, of: client, above: checker.committedVersion(of: number))
        send(request, .key(number), of: client, at: machine, behind: position)
        return number
    }

    func grep(
        _ query: GrepQuery, reading reads: [GrepvineKey: Int] = [:],
        expecting rows: [String]? = nil,
        of client: Int, at machine: SimulatedMachine
    ) {
        greps += 1
        log { "c\(client) \(calls.count) grep \(query.pattern) at n\(machine.index)" }
        var grep = ClientCall.Grep(query: query, reads: reads, expectedRows: rows)
        if rows == nil { grep.quorumStart = quorumStart(of: query) }
        for key in workloadKeys where plan.isDisposable {
            grep.copies[key] = copies(of: key, seenBy: machine)
        }
        send(.grep(query), .grep(grep), of: client, at: machine)
    }

    /// Sends a grep that matches every line and demands, for each key, at least the newest version
    /// that a QUORUM or ALL operation has returned. The result for each key is checked like a read
    /// at ONE with that minimum version (rules R4, G4).
    private func grepAll(of client: Int, at machine: SimulatedMachine) {
        var query = GrepQuery("^")
        if greps.isMultiple(of: 4) { query.consistency = .one }
        if plan.hasEncodedValues { query.target = .rawValues }
        var reads: [GrepvineKey: Int] = [:]
        for key in workload.keys {
            let read = checker.invoke(
                .init(.get, key, .one, usesMinVersion: true), at: expiryCheckTime)
            let minVersion = checker.committedVersion(of: read)
            if minVersion > .zero { query.atLeast.append(.init(key, minVersion)) }
            reads[key] = read
        }
        grep(query, reading: reads, of: client, at: machine)
    }

    func request(
        for operation: HistoryChecker.Operation, of client: Int, above minVersion: GrepvineVersion
    ) -> Request {
        let key = operation.key
        let level = operation.level
        return switch operation.kind {
        case .get: .get(key, level, atLeast: operation.usesMinVersion ? minVersion : nil)
        case .set(let value, let expiry):
            .set(key, value: value, .text, expiry.map(GrepvineExpiration.at) ?? .never, level)
        case .delete: .delete(key, level, reportsExistence: directClients[client] == nil)
        case .expire(let expiry): .expire(key, expiry.map(GrepvineExpiration.at) ?? .never, level)
        case .exchange(let value): .atomic(key, AtomicCommand([Array("getset".utf8), value]))
        }
    }

    func send(
        _ request: Request, _ purpose: ClientCall.Purpose, of client: Int,
        at machine: SimulatedMachine,
        after delay: Duration = .zero, behind position: Int = 0
    ) {
        send(.request(request), purpose, of: client, at: machine, after: delay, behind: position)
    }

    func send(
        _ transaction: Transaction, _ purpose: ClientCall.Purpose, of client: Int,
        at machine: SimulatedMachine
    ) {
        send(.transaction(transaction), purpose, of: client, at: machine)
    }

    private func send(
        _ payload: ClientCall.Payload, _ purpose: ClientCall.Purpose, of client: Int,
        at machine: SimulatedMachine,
        after delay: Duration = .zero, behind position: Int = 0
    ) {
        let number = calls.count
        let start = now + delay.wholeNanoseconds
        // Pipelined requests arrive in the order in which they were sent.
        let arrival = position == 0 ? start + clientLatency() : start + 500_000 + Int64(position)
        queue.add(.request(machine: machine.index, operation: number), at: arrival)
        register(payload, purpose, of: client, at: machine, start: start)
    }

    /// Adds a call that begins at `start` to `calls`, and schedules its timeout.
    func register(
        _ payload: ClientCall.Payload, _ purpose: ClientCall.Purpose, of client: Int,
        at machine: SimulatedMachine, start: Int64
    ) {
        clients[client].calls.insert(calls.count)
        queue.add(.clientTimeout(calls.count), at: start + clientTimeout)
        calls.append(
            ClientCall(
                client: client, machine: machine.index, boot: machine.boot, payload: payload,
                purpose: purpose, crashCounts: machines.map { checker.crashCount(of: $0.index) },
                epoch: machine.process?.epoch ?? 0))
    }

    /// How long a client waits for a reply, in nanoseconds.
    var clientTimeout: Int64 { (plan.operationTimeout * 2 + .seconds(2)).wholeNanoseconds }

    /// Returns a random one-way latency between a client and its node, in nanoseconds.
    func clientLatency() -> Int64 { Int64.random(in: 20_000...500_000, using: &random) }

    func receive(request number: Int, at machine: Int) {
        let call = calls[number]
        guard !call.isOver else { return }
        let id = RequestID(session: clients[call.client].session, number: UInt64(number))
        drive(machine, boot: call.boot) { node, moment in
            if let floor = call.timestampFloor, !node.context.observe(floor.rawValue) {
                let failure = GrepvineError.notApplied(
                    .badRequest, "the client's clock is too far ahead")
                return node.effects.append(.reply(.failure(failure), id))
            }
            switch call.payload {
            case .request(let request):
                node.handle(.request(request, id, deadline: nil), at: moment)
            case .transaction(let transaction): node.run(transaction, id)
            }
        }
    }

    /// Checks that the owners which acknowledged a write hold it at the moment when the node
    /// replies, then schedules delivery of the response.
    func reply(_ response: Response, to id: RequestID, from machine: SimulatedMachine) {
        let number = Int(id.number)
        if case .written(let receipt) = response, case .key = calls[number].purpose,
            let key = calls[number].request?.key
        {
            checkAcks(receipt, of: key, calls[number], number)
        }
        recordAcknowledgement(response, ofCall: number)
        queue.add(.response(number, response), at: now + clientLatency())
    }

    func handleResponse(_ number: Int, _ response: Response) {
        guard !calls[number].isOver else { return }
        let call = calls[number]
        // The response is lost if the node has crashed, because the client's connection broke.
        guard machines[call.machine].boot == call.boot, machines[call.machine].process != nil
        else { return }
        log { "c\(call.client) \(number) ← \(Self.summary(response))" }
        switch call.purpose {
        case .key(let operation):
            if retryUnpinned(after: response, number) { return }
            nearCaches.complete(call, response)
            if retryIfIndefinite(after: response, number) { return }
            checker.complete(operation, outcome(response, of: call), at: wall)
            if isFinalPhase, case .entry(let entry) = response, let key = call.request?.key {
                finalEntries[key] = .some(entry)
            }
            finish(number)
        case .grep: receive(response, of: number)
        case .transfer, .readLists, .lease, .release, .enqueue, .dequeue, .finalQueueRead:
            receiveLedger(response, number)
            finish(number)
        }
    }

    /// Retries half of the writes with an unknown outcome on a random node, reusing their version.
    /// Some retries are so late that the key may have been deleted and its tombstone purged.
    /// Returns whether a retry was sent.
    private func retryIfIndefinite(after response: Response, _ number: Int) -> Bool {
        let call = calls[number]
        guard areClientsEnabled, !call.isRetry, clients[call.client].calls.count == 1,
            case .failure(let failure) = response,
            !failure.isDefinite, let version = failure.version,
            let request = call.request?.retried(version), Bool.random(using: &random),
            let machine = machines.filter({ $0.process != nil }).randomElement(using: &random)
        else { return false }
        log { "c\(call.client) \(calls.count) retries \(version) at n\(machine.index)" }
        retries += 1
        calls[number].isOver = true
        clients[call.client].calls.remove(number)
        let isLate = Int.random(in: 0..<4, using: &random) == 0
        let delay = Int64.random(in: 0...(isLate ? 6_000 : 0), using: &random)
        send(request, call.purpose, of: call.client, at: machine, after: .milliseconds(delay))
        calls[calls.count - 1].isRetry = true
        return true
    }

    private func outcome(_ response: Response, of call: ClientCall) -> HistoryChecker.Outcome {
        switch response {
        // A failed retry proves nothing, because the first attempt may have been applied.
        case .failure where call.isRetry || call.timestampFloor != nil: .noReply
        case .entry(let entry): .entry(entry)
        case .written(let receipt): .written(receipt)
        case .atomic(.bytes(let bytes), let version): .exchanged(bytes, version)
        case .atomic(_, let version): .exchanged(nil, version)
        case .failure(let failure): .failed(failure)
        default: .noReply
        }
    }

    private func finish(_ number: Int) {
        calls[number].isOver = true
        let client = calls[number].client
        guard clients[client].calls.remove(number) != nil else { return }
        if areClientsEnabled, clients[client].calls.isEmpty { scheduleNextCall(client) }
    }

    /// Abandons a call after a timeout or a crash. Its outcome is unknown.
    func abandonCall(_ number: Int) {
        guard !calls[number].isOver else { return }
        let call = calls[number]
        if case .key(let operation) = call.purpose {
            checker.complete(operation, .noReply, at: wall)
            nearCaches.complete(call, nil)
        } else {
            let session = clients[call.client].session
            queue.add(
                .clientDisconnect(machine: call.machine, boot: call.boot, session: session), at: now
            )
        }
        log { "c\(call.client) \(number) abandoned" }
        finish(number)
    }

    /// Abandons all calls in flight to a crashed node, as if their connections were reset.
    func failCalls(at machine: Int) {
        for client in clients.indices {
            for number in clients[client].calls.sorted() where calls[number].machine == machine {
                abandonCall(number)
            }
        }
    }

    static func summary(_ response: Response) -> String {
        switch response {
        case .entry(let entry?), .tracked(let entry?):
            "\(entry.version) \(String(decoding: entry.value.prefix { $0 != 10 }, as: UTF8.self))"
        case .entry(nil), .tracked(nil): "not found"
        case .atomic(let reply, let version): "exchanged \(reply) \(version)"
        case .written(let receipt): "written \(receipt.version) \(receipt.acks)/\(receipt.owners)"
        case .failure(let failure): "\(failure.isDefinite ? "definite" : "indefinite") \(failure)"
        case .hits(let batch):
            "\(batch.hits.count) hits\(batch.summary == nil ? "" : ", last batch")"
        default: "other response"
        }
    }
}

/// Receives and checks streamed grep results.
extension Simulator {
    private func receive(_ response: Response, of number: Int) {
        guard case .grep(var grep) = calls[number].purpose else { return }
        guard case .hits(let batch) = response else { return finish(number) }
        let hits = Array(grep.hits.suffix(1)) + Array(batch.hits)
        for (left, right) in zip(hits, hits.dropFirst())
        where grep.query.order == .key && right.key <= left.key {
            violations.append(
                "grep \(number): hits out of order, \(right.key) after \(left.key) (G1)")
        }
        if grep.isChecked { checkOrigin(of: Array(batch.hits), number) }
        grep.hits += batch.hits
        grep.summary = batch.summary
        calls[number].purpose = .grep(grep)
        if let summary = batch.summary {
            guard grep.isChecked else { return finish(number) }
            if isFinalPhase { checkFinalGrep(grep, summary) }
            checkReads(grep, summary)
            records.check(grep, summary, number)
            checkQuorumGrep(grep, summary, number)
            checkStoredMatches(grep, summary, number)
            return finish(number)
        }
        calls[number].payload = .request(.grepNext(stream: batch.stream))
        queue.add(
            .request(machine: calls[number].machine, operation: number), at: now + clientLatency())
    }
}

extension Request {
    /// Returns this write as a retry with the version of an earlier attempt, or nil if it is not a
    /// set or a delete.
    func retried(_ version: GrepvineVersion) -> Request? {
        switch self {
        case .set(let key, let value, let type, let expiration, let level, _):
            .set(key, value: value, type, expiration, level, retrying: version)
        case .delete(let key, let level, _, let reportsExistence):
            .delete(key, level, retrying: version, reportsExistence: reportsExistence)
        default: nil
        }
    }

    /// Returns the version of this write if the response acknowledges it at QUORUM or ALL.
    func acknowledgedVersion(in response: Response) -> GrepvineVersion? {
        switch (self, response) {
        case (.set(_, _, _, _, .one, _), _), (.delete(_, .one, _, _), _), (.expire(_, _, .one), _):
            nil
        case (_, .written(let receipt)): receipt.version
        case (_, .atomic(_, let version)): version
        default: nil
        }
    }

    /// The key of a single-key request; nil for other requests.
    var key: GrepvineKey? {
        switch self {
        case .get(let key, _, _, _), .set(let key, _, _, _, _, _), .delete(let key, _, _, _),
            .expire(let key, _, _), .atomic(let key, _), .explain(let key):
            key
        default: nil
        }
    }
}

/// Greps at QUORUM and the check of their guarantee (rule G5).
extension Simulator {
    /// Sends a grep or a listing of keys at QUORUM, which it names or has by default, with a random
    /// output, limit and set of partitions.
    private func beginQuorumGrep(of client: Int, at machine: SimulatedMachine) {
        var query = workload.query(&random)
        let outputs: [GrepQuery.Output] = [.lines, .lineCounts, .keys, .keysWithoutMatch]
        query.output = outputs.randomElement(using: &random) ?? .lines
        if greps.isMultiple(of: 5) { query = .listingKeys() }
        if greps.isMultiple(of: 2) { query.consistency = .quorum }
        if random.oneIn(4) { query.limit = Int.random(in: 1...8, using: &random) }
        if !random.oneIn(4) {
            query.partitions = PartitionSet(workload.keys.map { Partition(of: $0) })
        }
        grep(query, of: client, at: machine)
    }

    /// The state against which a grep that begins now is checked; nil if it is at ONE.
    private func quorumStart(of query: GrepQuery) -> QuorumGrepChecker.Start? {
        let isDefault = query.consistency == nil && !query.options.searchesAllOwners
        guard isDefault || query.consistency == .quorum else { return nil }
        return .init(time: expiryCheckTime, committed: checker.committedVersions)
    }

    /// Checks all hits of a finished grep, and the keys that it did not find in the partitions that
    /// it reports as searched.
    private func checkQuorumGrep(_ grep: ClientCall.Grep, _ summary: GrepSummary, _ call: Int) {
        guard let start = grep.quorumStart else { return }
        let history = checker.quorumGreps
        let skew = checker.skew
        var faults = grep.hits.compactMap { history.fault(of: $0, grep.query, start, skew: skew) }
        count(summary.coversAllPartitions ? "complete grep at QUORUM" : "incomplete grep at QUORUM")
        let found = Set(grep.hits.map(\.key))
        let missing = PartitionSet(summary.missing)
        let last = summary.limitReached ? grep.hits.last?.key : nil
        for key in start.committed.keys.sorted()
        where !checker.allowsEviction && !found.contains(key) {
            guard !missing.contains(Partition(of: key)), last.map({ key < $0 }) ?? true,
                history.mustFind(key, grep.query, start, end: wall + skew)
            else { continue }
            faults.append("did not find \(key), whose matching write was acknowledged")
        }
        violations += faults.map { "grep \(call) at QUORUM \($0) (G5)" }
    }
}
