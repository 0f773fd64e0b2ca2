import GrepvineDataTypes
import GrepvineDistCore

/// State of the workloads on the `ledger:` keys: list-append transactions, a job queue and a lease.
struct CoordinationWorkloads {
    static let lists = (0..<ListAppendChecker.listCount).map {
        GrepvineKey(Array("ledger:\($0)".utf8))
    }
    static let lease: GrepvineKey = "ledger:lease"
    static let queue: GrepvineKey = "ledger:queue"
    static let lifetime = Duration.seconds(2)

    var history = ListAppendChecker()
    var jobs = QueueChecker()
    /// Whether the final read of the queue has completed.
    var hasReadFinalQueue = false
    var leases: LeaseChecker
    /// The lease that each client holds: its number in the `LeaseChecker` and the value needed to
    /// release it.
    var held: [Int: (number: Int, value: [UInt8])] = [:]

    init(skew: Duration) {
        leases = LeaseChecker(lifetime: Self.lifetime.wholeNanoseconds, skew: skew.wholeNanoseconds)
    }

    static func owns(_ key: GrepvineKey) -> Bool { key.bytes.starts(with: "ledger:".utf8) }
}

extension Simulator {
    func beginLedgerCall(of client: Int, at machine: SimulatedMachine) {
        // Transactions that are sent at once commit in groups.
        if random.oneIn(8) {
            for _ in 0..<Int.random(in: 3...5, using: &random) {
                if random.oneIn(4) {
                    readLists(of: client, at: machine)
                } else {
                    transfer(of: client, at: machine)
                }
            }
            return
        }
        switch Int.random(in: 0..<16, using: &random) {
        case 0..<5: transfer(of: client, at: machine)
        case 5..<7: readLists(of: client, at: machine)
        case 7..<11: enqueue(of: client, at: machine)
        case 11..<13: dequeue(of: client, at: machine)
        default: toggleLease(of: client, at: machine)
        }
    }

    private func transfer(of client: Int, at machine: SimulatedMachine) {
        let skipped = Int.random(in: 0..<ListAppendChecker.listCount, using: &random)
        let lists = (0..<ListAppendChecker.listCount).filter { $0 != skipped }
        let number = ledger.history.beginTransfer(to: lists)
        let entry = Array("\(number)".utf8)
        let commands = lists.map {
            ArgumentVector([Array("rpush".utf8), CoordinationWorkloads.lists[$0].bytes, entry])
        }
        log { "c\(client) \(calls.count) transfer \(number) to \(lists) at n\(machine.index)" }
        send(Transaction(.commands(commands)), .transfer(number), of: client, at: machine)
    }

    func readLists(of client: Int, at machine: SimulatedMachine) {
        let commands = CoordinationWorkloads.lists.map { list in
            ArgumentVector([Array("lrange".utf8), list.bytes, Array("0".utf8), Array("-1".utf8)])
        }
        log { "c\(client) \(calls.count) read lists at n\(machine.index)" }
        let number = ledger.history.beginRead()
        send(Transaction(.commands(commands)), .readLists(number), of: client, at: machine)
    }

    /// Pushes one to eight jobs onto a random end of the queue.
    private func enqueue(of client: Int, at machine: SimulatedMachine) {
        let jobs = (0..<Int.random(in: 1...8, using: &random)).map { _ in ledger.jobs.beginEnqueue()
        }
        let command = Bool.random(using: &random) ? "lpush" : "rpush"
        log { "c\(client) \(calls.count) \(command) \(jobs) at n\(machine.index)" }
        let operation = AtomicCommand([Array(command.utf8)] + jobs.map { Array("job \($0)".utf8) })
        send(
            .atomic(CoordinationWorkloads.queue, operation), .enqueue(jobs), of: client,
            at: machine)
    }

    private func dequeue(of client: Int, at machine: SimulatedMachine) {
        let count = Int.random(in: 1...12, using: &random)
        let command = Bool.random(using: &random) ? "lpop" : "rpop"
        log { "c\(client) \(calls.count) \(command) \(count) at n\(machine.index)" }
        let number = ledger.jobs.beginDequeue(count)
        if Bool.random(using: &random) {
            let pop: ArgumentVector = [
                Array(command.utf8), CoordinationWorkloads.queue.bytes,
                Array("\(count)".utf8),
            ]
            send(Transaction(.command(pop)), .dequeue(number), of: client, at: machine)
        } else {
            let operation = AtomicCommand(command, "\(count)")
            send(
                .atomic(CoordinationWorkloads.queue, operation), .dequeue(number),
                of: client, at: machine)
        }
    }

    /// Releases the lease if the client holds it, and otherwise tries to acquire it.
    private func toggleLease(of client: Int, at machine: SimulatedMachine) {
        if let held = ledger.held.removeValue(forKey: client) {
            ledger.leases.release(held.number, at: now)
            let delete = AtomicCommand([Array("delifeq".utf8), held.value])
            return send(
                .atomic(CoordinationWorkloads.lease, delete), .release, of: client,
                at: machine)
        }
        let value = "\(calls.count)"
        let lifetime = CoordinationWorkloads.lifetime / .milliseconds(1)
        let set = AtomicCommand("set", value, "nx", "px", "\(Int(lifetime))")
        send(
            .atomic(CoordinationWorkloads.lease, set),
            .lease(value: Array(value.utf8), above: ledger.leases.highestToken, since: now),
            of: client, at: machine)
    }

    func receiveLedger(_ response: Response, _ number: Int) {
        let call = calls[number]
        switch call.purpose {
        case .transfer(let transfer):
            switch response {
            case .atomic(.array(let replies), _) where replies.allSatisfy(\.isNumber):
                ledger.history.endTransfer(transfer, wasApplied: true)
            case .atomic(let reply, _):
                violations.append("transfer \(transfer): unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                ledger.history.endTransfer(transfer, wasApplied: false)
            default: break
            }
        case .readLists(let read):
            if case .atomic(.array(let replies), _) = response {
                ledger.history.endRead(read, found: replies.map(\.numbers))
            }
        case .lease(let value, let floor, let began):
            if case .atomic(.ok, let version) = response {
                let number = ledger.leases.acquired(
                    version.clock.rawValue, above: floor, from: began, to: now)
                ledger.held[call.client] = (number, value)
            }
        case .enqueue(let jobs):
            switch response {
            case .atomic(.integer, _):
                for job in jobs { ledger.jobs.endEnqueue(job, wasApplied: true) }
            case .atomic(let reply, _):
                violations.append("enqueue of \(jobs): unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                for job in jobs { ledger.jobs.endEnqueue(job, wasApplied: false) }
            default: break
            }
        case .dequeue(let number):
            switch response {
            case .atomic(.array(let replies), _):
                ledger.jobs.endDequeue(number, found: CommandReply.array(replies).numbers)
            case .atomic(.null, _): ledger.jobs.endDequeue(number, found: [])
            case .atomic(let reply, _): violations.append("dequeue: unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                ledger.jobs.endDequeue(number, found: [])
            default: break
            }
        case .finalQueueRead:
            guard case .atomic(let reply, _) = response else { break }
            violations += ledger.jobs.violations(remaining: reply.numbers).map {
                "queue: \($0) (C1)"
            }
            ledger.hasReadFinalQueue = true
        case .release, .key, .grep: break
        }
    }

    /// Reads the lists and the queue after the faults have ended, and checks the list-append, queue
    /// and lease histories.
    func checkLedger() {
        guard plan.hasLedger else { return }
        let before = ledger.history.readCount
        readLists(of: 0, at: machinesInService[0])
        run(until: now + 3_000_000_000)
        guard ledger.history.readCount > before else {
            return violations.append("the ledger cannot be read after the faults")
        }
        let operation = AtomicCommand("lrange", "0", "-1")
        send(
            .atomic(CoordinationWorkloads.queue, operation), .finalQueueRead, of: 0,
            at: machinesInService[0])
        run(until: now + 3_000_000_000)
        if !ledger.hasReadFinalQueue {
            violations.append("the queue cannot be read after the faults")
        }
        violations += (ledger.history.violations() + ledger.leases.violations).map {
            "ledger: \($0) (C1, C5)"
        }
    }
}

extension CommandReply {
    fileprivate var isNumber: Bool { if case .integer = self { true } else { false } }

    fileprivate var numbers: [Int] {
        elements.compactMap { element in
            guard case .bytes(let text) = element else { return nil }
            let word = text.split(separator: UInt8(ascii: " ")).last ?? []
            return Int(String(decoding: word, as: UTF8.self))
        }
    }
}
