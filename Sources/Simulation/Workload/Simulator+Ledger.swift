import GrepvineDataTypes
import GrepvineDistCore

/// State of the workloads on the `ledger:` keys: list-append transactions, a job queue and a lease.
struct Ledger {
    static let lists = (0..<LedgerHistory.lists).map { Key(Array("ledger:\($0)".utf8)) }
    static let lease: Key = "ledger:lease"
    static let queue: Key = "ledger:queue"
    static let lifetime = Duration.seconds(2)

    var history = LedgerHistory()
    var jobs = QueueHistory()
    /// Whether the final read of the queue has completed.
    var hasSeenRest = false
    var leases: LeaseHistory
    /// The lease that each client holds: its number in the `LeaseHistory` and the value needed to
    /// release it.
    var held: [Int: (number: Int, value: [UInt8])] = [:]

    init(skew: Duration) {
        leases = LeaseHistory(
            lifetime: Self.lifetime.wholeNanoseconds, skew: skew.wholeNanoseconds)
    }

    static func owns(_ key: Key) -> Bool { key.bytes.starts(with: "ledger:".utf8) }
}

extension Simulator {
    func beginLedgerCall(of client: Int, at machine: Machine) {
        switch Int.random(in: 0..<16, using: &dice) {
        case 0..<5: transfer(of: client, at: machine)
        case 5..<7: look(of: client, at: machine)
        case 7..<11: add(of: client, at: machine)
        case 11..<13: take(of: client, at: machine)
        default: lease(of: client, at: machine)
        }
    }

    private func transfer(of client: Int, at machine: Machine) {
        let left = Int.random(in: 0..<LedgerHistory.lists, using: &dice)
        let lists = (0..<LedgerHistory.lists).filter { $0 != left }
        let number = ledger.history.beginTransfer(to: lists)
        let entry = Array("\(number)".utf8)
        let commands = lists.map { [Array("rpush".utf8), Ledger.lists[$0].bytes, entry] }
        note { "c\(client) \(calls.count) transfer \(number) to \(lists) at n\(machine.index)" }
        send(Program(.commands(commands)), .transfer(number), of: client, at: machine)
    }

    func look(of client: Int, at machine: Machine) {
        let commands = Ledger.lists.map { list in
            [Array("lrange".utf8), list.bytes, Array("0".utf8), Array("-1".utf8)]
        }
        note { "c\(client) \(calls.count) read lists at n\(machine.index)" }
        let number = ledger.history.beginLook()
        send(Program(.commands(commands)), .look(number), of: client, at: machine)
    }

    /// Pushes one to eight jobs onto a random end of the queue.
    private func add(of client: Int, at machine: Machine) {
        let jobs = (0..<Int.random(in: 1...8, using: &dice)).map { _ in ledger.jobs.beginAdding() }
        let command = Bool.random(using: &dice) ? "lpush" : "rpush"
        note { "c\(client) \(calls.count) \(command) \(jobs) at n\(machine.index)" }
        let operation = Operation([Array(command.utf8)] + jobs.map { Array("job \($0)".utf8) })
        send(.operate(Ledger.queue, operation), .add(jobs), of: client, at: machine)
    }

    private func take(of client: Int, at machine: Machine) {
        let count = Int.random(in: 1...12, using: &dice)
        let command = Bool.random(using: &dice) ? "lpop" : "rpop"
        note { "c\(client) \(calls.count) \(command) \(count) at n\(machine.index)" }
        let number = ledger.jobs.beginTaking(count)
        if Bool.random(using: &dice) {
            let pop = [Array(command.utf8), Ledger.queue.bytes, Array("\(count)".utf8)]
            send(Program(.command(pop)), .take(number), of: client, at: machine)
        } else {
            let operation = Operation(command, "\(count)")
            send(.operate(Ledger.queue, operation), .take(number), of: client, at: machine)
        }
    }

    /// Releases the lease if the client holds it, and otherwise tries to acquire it.
    private func lease(of client: Int, at machine: Machine) {
        if let held = ledger.held.removeValue(forKey: client) {
            ledger.leases.release(held.number, at: now)
            let delete = Operation([Array("delifeq".utf8), held.value])
            return send(.operate(Ledger.lease, delete), .release, of: client, at: machine)
        }
        let value = "\(calls.count)"
        let lifetime = Ledger.lifetime / .milliseconds(1)
        let set = Operation("set", value, "nx", "px", "\(Int(lifetime))")
        send(
            .operate(Ledger.lease, set),
            .lease(value: Array(value.utf8), above: ledger.leases.floor, since: now),
            of: client, at: machine)
    }

    func receiveLedger(_ response: Response, _ number: Int) {
        let call = calls[number]
        switch call.purpose {
        case .transfer(let transfer):
            switch response {
            case .operated(.array(let replies), _) where replies.allSatisfy(\.isNumber):
                ledger.history.endTransfer(transfer, hasHappened: true)
            case .operated(let reply, _): complaints.append("transfer \(transfer): unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                ledger.history.endTransfer(transfer, hasHappened: false)
            default: break
            }
        case .look(let look):
            if case .operated(.array(let replies), _) = response {
                ledger.history.endLook(look, found: replies.map(\.numbers))
            }
        case .lease(let value, let floor, let began):
            if case .operated(.ok, let version) = response {
                let number = ledger.leases.acquired(
                    version.clock.rawValue, above: floor, from: began, to: now)
                ledger.held[call.client] = (number, value)
            }
        case .add(let jobs):
            switch response {
            case .operated(.integer, _):
                for job in jobs { ledger.jobs.endAdding(job, hasHappened: true) }
            case .operated(let reply, _): complaints.append("enqueue of \(jobs): unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                for job in jobs { ledger.jobs.endAdding(job, hasHappened: false) }
            default: break
            }
        case .take(let number):
            switch response {
            case .operated(.array(let replies), _):
                ledger.jobs.endTaking(number, found: OperationReply.array(replies).numbers)
            case .operated(.null, _): ledger.jobs.endTaking(number, found: [])
            case .operated(let reply, _): complaints.append("dequeue: unexpected reply \(reply)")
            case .failure(let failure) where failure.isDefinite:
                ledger.jobs.endTaking(number, found: [])
            default: break
            }
        case .rest:
            guard case .operated(let reply, _) = response else { break }
            complaints += ledger.jobs.violations(left: reply.numbers).map { "queue: \($0) (C1)" }
            ledger.hasSeenRest = true
        case .release, .key, .grep: break
        }
    }

    /// Reads the lists and the queue after the faults have ended, and checks all three histories.
    func judgeLedger() {
        guard plan.hasLedger else { return }
        let before = ledger.history.looked
        look(of: 0, at: machines[0])
        run(until: now + 3_000_000_000)
        guard ledger.history.looked > before else {
            return complaints.append("the ledger cannot be read after the faults")
        }
        let operation = Operation("lrange", "0", "-1")
        send(.operate(Ledger.queue, operation), .rest, of: 0, at: machines[0])
        run(until: now + 3_000_000_000)
        if !ledger.hasSeenRest { complaints.append("the queue cannot be read after the faults") }
        complaints += (ledger.history.violations() + ledger.leases.violations).map {
            "ledger: \($0) (C1, C5)"
        }
    }
}

extension OperationReply {
    fileprivate var isNumber: Bool { if case .integer = self { true } else { false } }

    fileprivate var numbers: [Int] {
        guard case .array(let elements) = self else { return [] }
        return elements.compactMap { element in
            guard case .bytes(let text) = element else { return nil }
            let word = text.split(separator: UInt8(ascii: " ")).last ?? []
            return Int(String(decoding: word, as: UTF8.self))
        }
    }
}
