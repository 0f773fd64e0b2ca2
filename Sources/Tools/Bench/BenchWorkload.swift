import Grepvine
import GrepvineDistCore

/// The calls that a cluster benchmark makes through one client. Times are nanoseconds.
struct BenchWorkload: Sendable {
    /// A finished call, and the number of its key.
    private typealias Call = (number: Int, outcome: BenchOutcome, latency: Int64)

    private let keyspace: GrepvineKeyspace<[UInt8]>
    private let keys: Int
    private let size: Int

    private var now: Int64 { CurrentProcess.monotonicNanoseconds }

    init(_ client: GrepvineClient, _ values: ResolvedSettings) {
        keyspace = client.keyspace(values[.benchPrefix] + BenchKey.namespace, of: [UInt8].self)
            .with(consistency: values[.consistency])
        (keys, size) = (values[.benchKeys], values[.size])
    }

    /// Sets every key once.
    func load() async throws {
        try await forEachKey(BenchKey.key) { try await keyspace.set($0, value(of: $0)) }
    }

    /// Deletes the key that `key` returns for each key number.
    func delete(_ key: @escaping @Sendable (Int) -> GrepvineKey) async throws {
        try await forEachKey(key) { try await keyspace.delete($0) }
    }

    /// Reads some keys, so that topology discovery and connection setup are not measured.
    func warmUp() async throws {
        for number in 0..<min(keys, 64) { _ = try await keyspace.get(BenchKey.key(number)) }
    }

    private func forEachKey(
        _ key: @escaping @Sendable (Int) -> GrepvineKey,
        _ body: @escaping @Sendable (GrepvineKey) async throws -> Void
    ) async throws {
        let taskCount = 128
        try await withThrowingTaskGroup(of: Void.self) { group in
            for task in 0..<taskCount {
                group.addTask {
                    for number in stride(from: task, to: keys, by: taskCount) {
                        try await body(key(number))
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    /// Runs one round of `calls` concurrent calls at a rate, or in a closed loop if it is nil.
    @concurrent
    func round(_ operation: BenchOperation, calls: Int, rate: Int?, duration: Int64, seed: UInt64)
        async -> BenchRoundMeasurements
    {
        if let rate {
            let schedule = BenchSchedule(rate: rate, calls: calls, duration: duration)
            return await runBursts(operation, of: calls, schedule, seed: seed)
        }
        let start = now
        var round = await withTaskGroup(of: BenchRoundMeasurements.self) { group in
            for task in 0..<calls {
                let seed = seed &* 1_000_003 &+ UInt64(task)
                group.addTask { await runLoop(operation, until: start + duration, seed: seed) }
            }
            return await group.reduce(into: BenchRoundMeasurements()) { $0.merge($1) }
        }
        round.elapsed = now - start
        return round
    }

    private func runLoop(_ operation: BenchOperation, until end: Int64, seed: UInt64) async
        -> BenchRoundMeasurements
    {
        var (round, random) = (BenchRoundMeasurements(), SeededGenerator(seed: seed))
        var counts: [Int: Int64] = [:]
        repeat {
            let number = Int.random(in: 0..<keys, using: &random)
            let call = await call(operation, number, above: counts[number])
            round.record(call.outcome, latency: call.latency)
            if case .counted(let count) = call.outcome { counts[number] = count }
        } while now < end
        return round
    }

    /// Sends the bursts of a schedule. If the cluster is too slow, it stops after twice their time.
    private func runBursts(
        _ operation: BenchOperation, of calls: Int, _ schedule: BenchSchedule, seed: UInt64
    ) async -> BenchRoundMeasurements {
        var (round, random) = (BenchRoundMeasurements(), SeededGenerator(seed: seed))
        var (schedule, counts) = (schedule, [Int: Int64]())
        let (start, duration) = (now, schedule.bursts * schedule.interval)
        for burst in 1...schedule.bursts {
            let sent = now
            await withTaskGroup(of: Call.self) { group in
                for _ in 0..<calls {
                    let number = Int.random(in: 0..<keys, using: &random)
                    let count = counts[number]
                    group.addTask { await self.call(operation, number, above: count) }
                }
                for await call in group {
                    round.record(call.outcome, latency: schedule.backlog + call.latency)
                    if case .counted(let count) = call.outcome { counts[call.number] = count }
                }
            }
            schedule.recordBurst(lasting: now - sent)
            if now > start + 2 * duration { break }
            let wait = start + burst * schedule.interval - now
            if wait > 0 { try? await Task.sleep(for: .nanoseconds(wait)) }
        }
        round.elapsed = now - start
        return round
    }

    /// Makes one call and checks its reply. An increment must return more than `earlier`.
    private func call(_ operation: BenchOperation, _ number: Int, above earlier: Int64?) async
        -> Call
    {
        let key = operation == .incr ? BenchKey.counter(number) : BenchKey.key(number)
        let value = operation == .incr ? [] : value(of: key)
        var outcome = BenchOutcome.correct
        let start = now
        do {
            switch operation {
            case .get:
                let stored: [UInt8]? = try await keyspace.get(key)
                if stored != value { outcome = stored == nil ? .miss : .wrongValue }
            case .set: try await keyspace.set(key, value)
            case .incr:
                let count = try await keyspace.increment(key)
                outcome = count > earlier ?? .min ? .counted(count) : .wrongValue
            }
        } catch {
            outcome = .error("\(error)")
        }
        return (number, outcome, now - start)
    }

    /// Returns the value to store under `key`. The value begins with the key if that fits.
    private func value(of key: GrepvineKey) -> [UInt8] {
        let head = size >= BenchKey.length ? key.bytes : []
        return head + Array(repeating: UInt8(ascii: "v"), count: size - head.count)
    }
}
