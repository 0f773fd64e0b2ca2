import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// The kinds of request that the metrics of the RPC front end distinguish.
package enum RPCOperation: Int, CaseIterable {
    case get, set, delete, expire, atomic, trackedGet, invalidations, flush
    case grep, grepNext, grepCancel, ingest, job, systemRecord
    case changes, changesNext, changesCancel, statistics
    case topology, members, explain, settings, keyring, repair, chaos, health
    case topologyChange, topologyReport, stopCheck, access, prefixRule, commands, subscription
    /// Replica requests of a client that coordinates its own quorums.
    case directGet, directSet

    package var name: String { "\(self)" }

    /// False for the long poll of a near cache, and for the batches of a stream.
    var isTimed: Bool {
        switch self {
        case .invalidations, .grep, .grepNext, .changes, .changesNext, .subscription: false
        default: true
        }
    }

    init(_ request: borrowing Request) {
        switch request {
        case .get: self = .get
        case .set: self = .set
        case .delete: self = .delete
        case .expire: self = .expire
        case .atomic: self = .atomic
        case .commands: self = .commands
        case .subscription: self = .subscription
        case .trackedGet: self = .trackedGet
        case .invalidations: self = .invalidations
        case .flush: self = .flush
        case .grep: self = .grep
        case .grepNext: self = .grepNext
        case .grepCancel: self = .grepCancel
        case .changes: self = .changes
        case .changesNext: self = .changesNext
        case .changesCancel: self = .changesCancel
        case .statistics: self = .statistics
        case .ingest: self = .ingest
        case .job: self = .job
        case .systemRecord: self = .systemRecord
        case .topology: self = .topology
        case .members: self = .members
        case .explain: self = .explain
        case .prefixRule: self = .prefixRule
        case .settings: self = .settings
        case .keyring: self = .keyring
        case .repair: self = .repair
        case .chaos: self = .chaos
        case .health: self = .health
        case .topologyChange: self = .topologyChange
        case .topologyReport: self = .topologyReport
        case .stopCheck: self = .stopCheck
        case .access: self = .access
        }
    }
}

extension AnsweredRequests {
    /// Notes the reads or writes of a frame from a client that coordinates its own quorums.
    mutating func add(direct header: FrameHeader, _ count: UInt64, at startedAt: Instant) {
        guard count > 0 else { return }
        let kind = FrameKind(rawValue: header.kind)
        let operation: RPCOperation =
            kind == .write || kind == .writeBatch ? .directSet : .directGet
        add(operation.rawValue, startedAt: startedAt, count: Int(count))
    }
}

/// The operation and start time of each pending request of an RPC connection.
struct RPCRequestTimers {
    private struct Timer {
        let number: UInt64
        let startedAt: Instant
        let operation: RPCOperation
    }

    /// A table indexed by the low bits of the request number. Clients count their requests, so
    /// these rarely collide. It is allocated for the first request.
    private var slots: [Timer?] = []
    /// The requests whose slot was taken. `RPCSession.maxPendingRequests` bounds their number.
    private var collisions: [UInt64: Timer] = [:]
    private static var slotCount: UInt64 { 256 }

    mutating func start(_ operation: RPCOperation, _ number: UInt64, at now: Instant) {
        if slots.isEmpty { slots = Array(repeating: nil, count: Int(Self.slotCount)) }
        let startedAt = operation.isTimed ? now : AnsweredRequests.untimed
        let timer = Timer(number: number, startedAt: startedAt, operation: operation)
        let index = Int(number % Self.slotCount)
        if slots[index] == nil { slots[index] = timer } else { collisions[number] = timer }
    }

    /// Adds a request that has its response to `answered`.
    mutating func stop(_ number: UInt64, _ response: Response, in answered: inout AnsweredRequests)
    {
        if case .failure(let failure) = response { answered.addError(failure.code.rawValue) }
        if case .ingested(let result) = response, let failure = result.failure {
            answered.addError(failure.code.rawValue)
        }
        let index = Int(number % Self.slotCount)
        let timer =
            !slots.isEmpty && slots[index]?.number == number
            ? slots[index].take() : collisions.removeValue(forKey: number)
        if let timer { answered.add(timer.operation.rawValue, startedAt: timer.startedAt) }
    }
}

extension Request {
    var isWrite: Bool {
        switch self {
        case .set, .delete, .expire: true
        default: false
        }
    }
}
