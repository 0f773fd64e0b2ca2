import Grepvine
import GrepvineDistCore

/// The calls that a cluster benchmark makes through one client. Times are nanoseconds.
struct BenchWorkload: Sendable {
    /// A finished call, and the number of its key.
    private typealias Call = (number: Int, outcome: BenchOutcome, latency: Int64)

    private let keyspace: GrepvineKeyspace<GrepvineKey, [UInt8]>
    private let keys: Int
    private let size: Int

    private var now: Int64 { CurrentProcess.monotonicNanoseconds }

    init(_ client: GrepvineClient, _ values: ResolvedSettings) {
        keyspace = client.keyspace(
            values[.benchPrefix] + BenchKey.namespace, of: [UInt8].self, id: GrepvineKey.self
        )
        .with(consistency: values[.consistency])
        keys = values[.benchKeys]
        size = values[.size]
    }

    /// Sets every key once.
    func load() async throws {
        try await forEachKey(BenchKey.key) { try await keyspace.set($0, value(of: $0)) }
    }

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
    /// A round of deletes ends early if it runs out of keys, and needs a `load` after it.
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
                group.addTask {
                    let numbers = keyNumbers(for: operation, task: task, of: calls, seed: seed)
                    return await runLoop(operation, on: numbers, until: start + duration)
                }
            }
            return await group.reduce(into: BenchRoundMeasurements()) { $0.merge($1) }
        }
        round.elapsed = now - start
        return round
    }

    /// Returns the key numbers for one of several tasks. They are random and endless, except for
    /// deletes: the tasks share out the keys, so that each delete finds a value.
    private func keyNumbers(for operation: BenchOperation, task: Int, of tasks: Int, seed: UInt64)
        -> AnyIterator<Int>
    {
        if operation == .delete {
            return AnyIterator(stride(from: task, to: keys, by: tasks).makeIterator())
        }
        var random = SeededGenerator(seed: seed)
        return AnyIterator { Int.random(in: 0..<keys, using: &random) }
    }

    private func runLoop(
        _ operation: BenchOperation, on numbers: AnyIterator<Int>, until end: Int64
    ) async -> BenchRoundMeasurements {
        var round = BenchRoundMeasurements()
        var counts = [Int: Int64]()
        for number in numbers {
            let call = await call(operation, number, above: counts[number])
            round.record(call.outcome, latency: call.latency)
            if case .counted(let count) = call.outcome { counts[number] = count }
            if now >= end { break }
        }
        return round
    }

    /// Sends the bursts of a schedule. If the cluster is too slow, it stops after twice their time.
    private func runBursts(
        _ operation: BenchOperation, of calls: Int, _ schedule: BenchSchedule, seed: UInt64
    ) async -> BenchRoundMeasurements {
        var round = BenchRoundMeasurements()
        var schedule = schedule
        var counts = [Int: Int64]()
        let numbers = keyNumbers(for: operation, task: 0, of: 1, seed: seed)
        let start = now
        let duration = schedule.bursts * schedule.interval
        for burst in 1...schedule.bursts {
            let burstNumbers = (0..<calls).compactMap { _ in numbers.next() }
            if burstNumbers.isEmpty { break }
            let sent = now
            await withTaskGroup(of: Call.self) { group in
                for number in burstNumbers {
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
            case .delete: try await keyspace.delete(key)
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
