import GrepvineClient
import GrepvineDistCore
import GrepvineJSON

/// Benchmarks a cluster through the Swift client, with requests proxied by one node or sent
/// directly to each key's owners. The modes alternate each round, so that background load affects
/// both equally.
struct ClusterBench {
    private let console: Console
    private let values: ResolvedSettings
    private let access: ClientFactory
    private let workload: ClusterBenchWorkload

    init(_ invocation: Invocation) {
        console = invocation.console
        values = invocation.values
        access = invocation.cluster
        workload = ClusterBenchWorkload(
            keys: values[.benchKeys], size: values[.size],
            level: values[.consistency], clients: values[.clients],
            prefix: Array((values[.benchPrefix] + BenchKey.namespace).utf8),
            rate: values[.benchRate])
    }

    func run() async throws -> ExitCode {
        let code: ExitCode
        do {
            code = try await loadAndMeasure()
        } catch {
            // The first failure is the one to report.
            try? await deleteKeys()
            throw error
        }
        try await deleteKeys()
        return code
    }

    private func deleteKeys() async throws {
        guard !values[.keepKeys] else { return }
        try await access.use { try await workload.delete(workload.key, $0) }
        if values[.test].contains(.incr) {
            try await access.use { try await workload.delete(workload.counter, $0) }
        }
    }

    private func loadAndMeasure() async throws -> ExitCode {
        if !values[.skipLoad] {
            try await access.use { try await workload.load($0) }
            console.printMessage("loaded \(workload.keys.grouped) keys")
        }
        var results: [BenchResult] = []
        for operation in values[.test] {
            results += try await measure(operation)
        }
        report(results)
        return results.allSatisfy { $0.isErrorFree } ? .success : .negative
    }

    private func measure(_ operation: BenchOperation) async throws -> [BenchResult] {
        let modes: [BenchMode] = values[.mode] == .both ? [.proxy, .direct] : [values[.mode]]
        var rounds = [[BenchRoundMeasurements]](repeating: [], count: modes.count)
        for number in 0..<values[.rounds] {
            // A round leaves background work, such as indexing, so the order alternates too.
            let order = Array(modes.enumerated())
            for (index, mode) in number.isMultiple(of: 2) ? order : order.reversed() {
                let seed = UInt64(values[.seed]) + UInt64(number)
                let round = try await (mode == .proxy ? access.proxied : access).use {
                    try await workload.round(
                        operation, $0, for: .seconds(values[.seconds]), seed: seed)
                }
                rounds[index].append(round)
            }
        }
        if let error = rounds.joined().lazy.compactMap(\.firstError).first {
            console.printMessage("first error: \(error)")
        }
        return zip(modes, rounds).map { mode, rounds in
            BenchResult(operation, mode, rounds)
        }
    }

    private func report(_ results: [BenchResult]) {
        guard !values[.json] else {
            return console.output.write(ClusterBenchFormatter.json(results))
        }
        console.printMessage(
            "\(values[.clients]) concurrent requests,"
                + " \(workload.keys.grouped) keys, \(workload.size)-byte values,"
                + " consistency \(workload.level?.rawValue ?? "default"), median of"
                + " \(values[.rounds]) × \(values[.seconds]) s")
        console.output.write(ClusterBenchFormatter.table(results))
    }
}

/// How requests are routed: all through one node, or directly to the key's owners.
package enum BenchMode: String, CaseIterable, SettingValue, Sendable {
    case proxy, direct, both
}

/// The command that a benchmark measures.
enum BenchOperation: String, CaseIterable, SettingValue, Sendable {
    case get, set, incr
}

/// The requests that a cluster benchmark sends.
struct ClusterBenchWorkload: Sendable {
    let keys: Int
    let size: Int
    let level: GrepvineConsistency?
    /// The number of concurrent requests.
    let clients: Int
    /// The bytes that precede every key.
    let prefix: [UInt8]
    /// The requests per second of all tasks together; nil to send them back to back.
    let rate: Int?

    func key(_ number: Int) -> GrepvineKey { prefixed(BenchKey.key(number)) }
    func counter(_ number: Int) -> GrepvineKey { prefixed(BenchKey.counter(number)) }

    private func prefixed(_ key: GrepvineKey) -> GrepvineKey { GrepvineKey(prefix + key.bytes) }

    /// Sets every key once.
    func load(_ client: GrepvineClient) async throws {
        try await forEachKeyNumber { number in
            let key = self.key(number)
            try await client.set(key, value(of: key), consistency: level)
        }
    }

    /// Deletes the key that `key` returns for each key number.
    func delete(_ key: @escaping @Sendable (Int) -> GrepvineKey, _ client: GrepvineClient)
        async throws
    {
        try await forEachKeyNumber { try await client.delete(key($0), consistency: level) }
    }

    private func forEachKeyNumber(_ body: @escaping @Sendable (Int) async throws -> Void)
        async throws
    {
        let taskCount = 128
        try await withThrowingTaskGroup(of: Void.self) { group in
            for task in 0..<taskCount {
                group.addTask {
                    for number in stride(from: task, to: keys, by: taskCount) {
                        try await body(number)
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    /// Runs one round: `clients` tasks each send one request at a time for `duration`.
    func round(
        _ operation: BenchOperation, _ client: GrepvineClient, for duration: Duration, seed: UInt64
    ) async throws -> BenchRoundMeasurements {
        // Warm up, so that topology discovery and connection setup are not measured.
        for number in 0..<min(keys, 64) { _ = try await client.get(key(number)) }
        let start = CurrentProcess.monotonicNanoseconds
        let end = start + duration.wholeNanoseconds
        var round = await withTaskGroup(of: BenchRoundMeasurements.self) { group in
            for task in 0..<clients {
                group.addTask {
                    await runRequests(operation, client, task: task, seed: seed, in: start..<end)
                }
            }
            return await group.reduce(into: BenchRoundMeasurements()) { $0.merge($1) }
        }
        round.elapsed = max(end, CurrentProcess.monotonicNanoseconds) - start
        return round
    }

    private func runRequests(
        _ operation: BenchOperation, _ client: GrepvineClient, task: Int, seed: UInt64,
        in period: Range<Int64>
    ) async -> BenchRoundMeasurements {
        var round = BenchRoundMeasurements()
        var random = SeededGenerator(seed: seed &* 1_000_003 &+ UInt64(task))
        var counts: [Int: Int64] = [:]
        var now = CurrentProcess.monotonicNanoseconds
        while now < period.upperBound {
            if let rate {
                // A late request counts from its scheduled time, to avoid coordinated omission.
                let turn = Double(round.operations * clients + task)
                let due = period.lowerBound + Int64(turn * 1e9 / Double(rate))
                guard due < period.upperBound else { break }
                if due > now { try? await Task.sleep(for: .nanoseconds(due - now)) }
                now = due
            }
            let number = Int.random(in: 0..<keys, using: &random)
            let key = operation == .incr ? counter(number) : self.key(number)
            do {
                switch operation {
                case .get:
                    let entry = try await client.get(key, consistency: level)
                    if entry == nil { round.misses += 1 }
                    if let entry, entry.value != value(of: key) { round.wrongValues += 1 }
                case .set: try await client.set(key, value(of: key), consistency: level)
                case .incr:
                    let count = try await client.increment(key)
                    if let earlier = counts.updateValue(count, forKey: number), count <= earlier {
                        round.wrongValues += 1
                    }
                }
            } catch {
                round.recordError("\(error)")
            }
            let after = CurrentProcess.monotonicNanoseconds
            round.latencies.record(after - now)
            now = after
        }
        return round
    }

    /// Returns the value to store under `key`. The value begins with the key if that fits.
    private func value(of key: GrepvineKey) -> [UInt8] {
        guard size >= BenchKey.length else {
            return Array(repeating: UInt8(ascii: "v"), count: size)
        }
        return key.bytes.suffix(BenchKey.length)
            + Array(repeating: UInt8(ascii: "v"), count: size - BenchKey.length)
    }
}

/// Formats cluster benchmark results, comparing proxy and direct routing.
enum ClusterBenchFormatter {
    private static let columns = [
        "test", "mode", "ops/s", "p50 µs", "p95 µs", "p99 µs", "max µs", "p95 vs proxy",
        "misses", "errors", "wrong",
    ]

    static func table(_ results: [BenchResult]) -> String {
        TextTable.text([columns] + results.map { row($0, among: results) }, leftAligned: 2)
    }

    private static func row(_ line: BenchResult, among all: [BenchResult]) -> [String] {
        let round = line.round
        let latencies = round.latencies
        return [
            line.operation.rawValue, line.mode.rawValue,
            Int(round.operationsPerSecond.rounded()).grouped,
            micros(latencies.quantile(0.5)),
            micros(latencies.quantile(0.95)),
            micros(latencies.quantile(0.99)), micros(latencies.maxValue),
            change(line, among: all) ?? "-", "\(round.misses)", "\(round.errors)",
            "\(round.wrongValues)",
        ]
    }

    /// Formats nanoseconds as microseconds, with one decimal below 100.
    private static func micros(_ nanoseconds: Int64) -> String {
        let tenths = (nanoseconds + 50) / 100
        return tenths < 1000 ? tenths.fixedPoint(decimals: 1) : Int(tenths / 10).grouped
    }

    /// Returns the change in p95 latency of direct routing relative to proxy routing, in percent.
    private static func change(_ line: BenchResult, among all: [BenchResult])
        -> String?
    {
        guard line.mode == .direct,
            let proxy = all.first(where: {
                $0.mode == .proxy && $0.operation == line.operation
            })
        else { return nil }
        let proxyLatency = Double(max(1, proxy.round.latencies.quantile(0.95)))
        let directLatency = Double(line.round.latencies.quantile(0.95))
        let percent = Int(((directLatency / proxyLatency - 1) * 100).rounded())
        return "\(percent > 0 ? "+" : "")\(percent) %"
    }

    static func json(_ results: [BenchResult]) -> String {
        JSONWriter.text(layout: .itemPerLine) { json in
            json.objects(of: results) { $1.writeMembers(to: &$0) }
        } + "\n"
    }
}
