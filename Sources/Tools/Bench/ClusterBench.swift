import Grepvine
import GrepvineDistCore

/// Benchmarks a cluster through the Swift client, with calls proxied by one node or sent directly
/// to each key's owners. The modes alternate each round, so that background load affects both
/// equally.
struct ClusterBench {
    private typealias Route = (mode: BenchMode, workload: BenchWorkload)

    private let console: Console
    private let values: ResolvedSettings
    private let access: ClientFactory
    private let environment: BenchEnvironment

    init(_ invocation: Invocation, in environment: BenchEnvironment) {
        console = invocation.console
        values = invocation.values
        access = invocation.cluster
        self.environment = environment
    }

    func run() async throws -> ExitCode {
        try await access.use { direct in
            try await access.proxied.use { proxied in try await run(direct, proxied) }
        }
    }

    private func run(_ direct: GrepvineClient, _ proxied: GrepvineClient) async throws -> ExitCode {
        let mode = values[.mode]
        let topology = try await (mode == .proxy ? proxied : direct).topology()
        var report = BenchReport(topology, values, in: environment)
        let workload = BenchWorkload(direct, values)
        let routes: [Route] = [(.proxy, BenchWorkload(proxied, values)), (.direct, workload)]
        defer { showProgress("") }
        do {
            if !values[.skipLoad] {
                showProgress("loading \(values[.benchKeys].counted("key", grouped: true))")
                try await workload.load()
            }
            report.rows = try await measure(routes.filter { mode == .both || mode == $0.mode })
        } catch {
            // The first failure is the one to report.
            try? await deleteKeys(of: workload)
            throw error
        }
        showProgress("")
        console.output.write(values[.json] ? report.json : report.text)
        _ = console.output.flush()
        for warning in environment.warnings + report.overloads + report.failures {
            console.warn(warning)
        }
        try await deleteKeys(of: workload)
        return report.failures.isEmpty ? .success : .negative
    }

    private func deleteKeys(of workload: BenchWorkload) async throws {
        guard !values[.keepKeys] else { return }
        showProgress("deleting the keys")
        try await workload.delete(BenchKey.key)
        if values[.test].contains(.incr) { try await workload.delete(BenchKey.counter) }
    }

    private func measure(_ routes: [Route]) async throws -> [BenchReport.Row] {
        for route in routes { try await route.workload.warmUp() }
        let derivesRate = routes.count > 1 && values[.benchRate] == nil
        let parts = Int64(routes.count * (derivesRate ? 2 : 1))
        let duration = Int64(values[.seconds]) * 1_000_000_000 / parts
        var rows: [BenchReport.Row] = []
        for operation in values[.test] {
            for calls in values[.clients] {
                var row = BenchReport.Row(operation: operation, calls: calls)
                row.results = try await measure(row, routes, at: values[.benchRate], for: duration)
                if derivesRate {
                    let rate = BenchSchedule.rate(below: row.results.map(\.throughput.median))
                    row.results += try await measure(row, routes, at: rate, for: duration)
                }
                rows.append(row)
            }
        }
        return rows
    }

    /// Returns the result of each route at a rate, or in a closed loop if it is nil.
    private func measure(
        _ row: BenchReport.Row, _ routes: [Route], at rate: Int?, for duration: Int64
    ) async throws -> [BenchResult] {
        var rounds = [[BenchRoundMeasurements]](repeating: [], count: routes.count)
        for number in 0..<values[.rounds] {
            showProgress(
                "\(row.name): \(rate == nil ? "throughput" : "latency"),"
                    + " round \(number + 1) of \(values[.rounds])")
            let seed = UInt64(values[.seed]) + UInt64(number)
            // A round leaves background work, such as indexing, so the order alternates too.
            let order = Array(routes.indices)
            for index in number.isMultiple(of: 2) ? order : order.reversed() {
                let round = await routes[index].workload.round(
                    row.operation, calls: row.calls, rate: rate, duration: duration, seed: seed)
                rounds[index].append(round)
                if row.operation == .delete { try await routes[index].workload.load() }
            }
        }
        return zip(routes, rounds).map { BenchResult(mode: $0.mode, rate: rate, rounds: $1) }
    }

    /// Replaces the progress line on a terminal.
    private func showProgress(_ text: String) {
        if console.errors.isTerminal { console.printMessage("\r\u{1b}[K" + text, terminator: "") }
    }
}

/// How requests are routed: all through one node, or directly to the key's owners.
package enum BenchMode: String, CaseIterable, SettingValue, Sendable {
    case proxy, direct, both
}

/// The command that a benchmark measures.
enum BenchOperation: String, CaseIterable, SettingValue, Sendable {
    case get, set, incr, delete
}
