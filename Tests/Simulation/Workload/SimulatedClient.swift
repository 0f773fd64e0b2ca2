import GrepvineDataTypes
import GrepvineDistCore

/// A simulated client with one connection. It has one call, or one pipeline of calls on a single
/// key, in flight at a time.
struct SimulatedClient {
    let number: Int
    /// The IDs of this client's calls in flight.
    var calls: Set<Int> = []

    var session: UInt64 { UInt64(number) + 1 }
}

/// A request that a simulated client has sent to a node.
struct ClientCall {
    /// The workload that a call belongs to, which determines how its response is checked.
    enum Purpose {
        /// A single-key operation, with its call number in the `HistoryChecker`.
        case key(Int)
        case grep(Grep)
        /// A list-append transaction, with its number in the `ListAppendChecker`.
        case transfer(Int)
        case readLists(Int)
        /// A request to acquire the lease by storing `value`. `above` is the highest fencing token
        /// issued before the request, which the new token must exceed.
        case lease(value: [UInt8], above: UInt64, since: Int64)
        case release
        /// A push of these jobs onto the queue.
        case enqueue([Int])
        case dequeue(Int)
        /// The final read of the jobs that remain in the queue.
        case finalQueueRead
    }

    /// The content of a call: a single request or a transaction.
    enum Payload {
        case request(Request)
        case transaction(Transaction)
    }

    /// State of a grep whose hits are being streamed.
    struct Grep {
        let query: GrepQuery
        /// The keys whose grep results are checked for staleness like reads, each with its call
        /// number in the `HistoryChecker`.
        let reads: [GrepvineKey: Int]
        /// The state against which a grep at QUORUM is checked.
        var quorumStart: QuorumGrepChecker.Start?
        /// The copies of the workload's keys when the grep was sent to a disposable cache.
        var copies: [GrepvineKey: StoredCopies] = [:]
        /// Whether the hits are values of the workload, whose histories the checkers know.
        var isChecked = true
        /// The model's result, if the grep is about the `SimulatedRecord`s.
        var expectedRows: [String]?
        var hits: [GrepHit] = []
        /// The grep's summary; nil until the stream ends.
        var summary: GrepSummary?
    }

    let client: Int
    var machine: Int
    var boot: Int
    var payload: Payload
    var purpose: Purpose
    /// Each machine's crash count at the time of invocation.
    let crashCounts: [Int]
    /// The oldest epoch by which the call may have been routed.
    var epoch: UInt64
    /// Whether the call retries a write with an unknown outcome, reusing its version (rule W4).
    var isRetry = false
    /// The timestamp of an attempt that the client sent to the owners itself, and that one of them
    /// may have stored. The node must assign a higher one.
    var timestampFloor: HybridTimestamp?
    /// The write as it was before a fallback made it reuse the version of such an attempt.
    var unpinnedRequest: Request?
    var isOver = false

    var request: Request? { if case .request(let request) = payload { request } else { nil } }
}

/// Generates random single-key operations and grep queries. Most operations use QUORUM; half go to
/// a few hot keys and half to many rarely used ones.
struct KeyValueWorkload {
    static let words = [
        "apple", "bravo", "cedar", "delta", "ember", "fjord", "grove", "heron", "inlet", "jetty",
    ]

    let plan: SimulationPlan
    private var written = 0
    /// Toggled on each read, so that about half of the reads at level ONE demand a minimum version
    /// of the key.
    private var usesMinVersion = false

    init(_ plan: SimulationPlan) { self.plan = plan }

    /// Whether a key belongs to this workload, and not to one of the others.
    static func owns(_ key: GrepvineKey) -> Bool {
        !CoordinationWorkloads.owns(key) && !RedisWorkload.owns(key)
            && !key.bytes.starts(with: StalledClient.keyPrefix.utf8)
            && !key.bytes.starts(with: "log/".utf8)
    }

    var keys: [GrepvineKey] {
        (0..<plan.hotKeys).map { key("hot", $0) } + (0..<plan.coldKeys).map { key("cold", $0) }
    }

    private func key(_ kind: String, _ number: Int) -> GrepvineKey {
        GrepvineKey((plan.evictingMemory == nil ? "" : "{tag\(number % 3)}") + "\(kind)\(number)")
    }

    mutating func next(
        at wall: GrepvineTime, _ random: inout SeededGenerator
    ) -> HistoryChecker.Operation {
        // One cold key after another is read often enough to reach the main queue.
        if plan.isFullCache, random.oneIn(6) {
            return .init(.get, key("cold", Int(wall.milliseconds / 1000) % plan.coldKeys), .quorum)
        }
        let key = key(&random)
        return restrictToRegister(next(for: key, at: wall, &random))
    }

    /// Restricts the operations on every second key to those that the linearizability check
    /// supports: no expiry and no level ONE.
    private func restrictToRegister(_ operation: HistoryChecker.Operation)
        -> HistoryChecker.Operation
    {
        let key = operation.key
        let isRegister = plan.evictsBallast || (key.bytes.last ?? 0) % 2 == 0
        guard plan.evictingMemory == nil, isRegister else { return operation }
        let kind: HistoryChecker.Kind =
            switch operation.kind {
            case .set(let value, _) where written % 3 == 0: .exchange(value)
            case .set(let value, _): .set(value: value, expiry: nil)
            case .expire: .delete
            case .get, .delete, .exchange: operation.kind
            }
        return .init(kind, key, operation.level == .one ? .quorum : operation.level)
    }

    /// Returns another random operation on the same key.
    mutating func next(
        like operation: HistoryChecker.Operation, at wall: GrepvineTime,
        _ random: inout SeededGenerator
    ) -> HistoryChecker.Operation {
        restrictToRegister(next(for: operation.key, at: wall, &random))
    }

    private mutating func next(
        for key: GrepvineKey, at wall: GrepvineTime, _ random: inout SeededGenerator
    ) -> HistoryChecker.Operation {
        let level = level(&random)
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<45:
            usesMinVersion.toggle()
            return .init(.get, key, level, usesMinVersion: level == .one && usesMinVersion)
        case 45..<80:
            let expires = Int.random(in: 0..<8, using: &random) == 0
            let ttl = Duration.milliseconds(Int64.random(in: 100...4_000, using: &random))
            let value = value(for: key, at: wall, &random)
            let isCached = plan.evictsOnlyExpiring && written % 5 != 0
            let expiry = expires ? wall + ttl : isCached ? wall + .seconds(100_000_000) : nil
            return .init(.set(value: value, expiry: expiry), key, level)
        case 80..<92: return .init(.delete, key, level)
        default:
            let isForever = Bool.random(using: &random)
            let ttl = Duration.milliseconds(Int64.random(in: 500...5_000, using: &random))
            return .init(.expire(isForever ? nil : wall + ttl), key, level)
        }
    }

    private func key(_ random: inout SeededGenerator) -> GrepvineKey {
        if Bool.random(using: &random) {
            return key("hot", Int.random(in: 0..<plan.hotKeys, using: &random))
        }
        return key("cold", Int.random(in: 0..<plan.coldKeys, using: &random))
    }

    private func level(_ random: inout SeededGenerator) -> GrepvineConsistency {
        switch Int.random(in: 0..<20, using: &random) {
        case 0, 1: .one
        case 2: .all
        default: .quorum
        }
    }

    /// Returns a unique value of two lines. Limited memory and compression add a long third line.
    mutating func value(
        for key: GrepvineKey, at wall: GrepvineTime, _ random: inout SeededGenerator
    ) -> [UInt8] {
        written += 1
        let first = Self.words[Int.random(in: 0..<Self.words.count, using: &random)]
        let second = Self.words[Int.random(in: 0..<Self.words.count, using: &random)]
        let text = Array("\(key) \(written) \(first)\nand then \(second)".utf8)
        if plan.hasEncodedValues {
            // An unreadable value would cause a gap in a followed grep.
            return EncodedValues.encode(text, number: written, allowsUnreadable: !plan.hasFollowers)
        }
        if plan.hasCompression {
            let length = Int.random(
                in: 200..<(plan.memoryLimit == nil ? 400 : 24_000), using: &random)
            return text + [10] + CompressiblePadding.make(length: length, at: wall, &random)
        }
        guard plan.evictingMemory ?? plan.spillingMemory != nil else { return text }
        let padding = Int.random(in: 0..<24_000, using: &random)
        return text + [10] + [UInt8](repeating: UInt8(ascii: "."), count: padding)
    }

    /// Returns a grep query for a random word from `words`.
    func query(_ random: inout SeededGenerator) -> GrepQuery {
        var query = GrepQuery(Self.words[Int.random(in: 0..<Self.words.count, using: &random)])
        query.options.isLiteral = Bool.random(using: &random)
        return query
    }
}
