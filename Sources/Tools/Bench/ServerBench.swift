import GrepvineDistCore
import GrepvineJSON

/// Benchmarks one or more servers over the Redis protocol, in alternating rounds.
struct ServerBench {
    /// A server under test and the load generator connected to it.
    private final class Target {
        let address: Address
        let process: Int?
        let generator: LoadGenerator
        private let prefix: String

        init(_ address: Address, process: Int?, _ values: ResolvedSettings, _ console: Console)
            throws
        {
            if let process, CPUTime.used(by: process) == nil {
                throw CommandError("--server-pid: cannot read the CPU time of process \(process)")
            }
            self.address = address
            self.process = process
            prefix = values.text("prefix")
            generator = try .connected(
                to: address, connections: values.integer("clients"),
                timeout: values.duration("timeout"), login: BenchLogin(values, console))
        }

        func run(_ plan: LoadGenerator.RoundOptions, _ keys: inout KeySequence) throws
            -> BenchRoundMeasurements
        {
            var plan = plan
            plan.prefix = prefix
            let before = process.flatMap(CPUTime.used)
            var round = try generator.run(plan, keys: &keys)
            if let before, let after = process.flatMap(CPUTime.used) {
                round.serverTime = after - before
            }
            return round
        }
    }

    private let values: ResolvedSettings
    private let console: Console
    private let keys: Int

    init(_ invocation: Invocation) {
        values = invocation.values
        console = invocation.console
        keys = invocation.values.integer("keys")
    }

    func run() throws -> ExitCode {
        guard !values.texts("test").contains(BenchOperation.incr.rawValue) else {
            throw CommandError("--test incr cannot be used with --resp")
        }
        let targets = try targets()
        let outcome = Result { try loadAndMeasure(targets) }
        let deletions =
            values.toggle("keep-keys")
            ? [] : targets.map { target in Result { try deleteKeys(at: target.address) } }
        let code = try outcome.get()
        for deletion in deletions { try deletion.get() }
        return code
    }

    /// Deletes every key over new connections, because a failed round leaves replies outstanding.
    private func deleteKeys(at address: Address) throws {
        var all = KeySequence.each(of: keys)
        let plan = LoadGenerator.RoundOptions(operation: .del, pipeline: 64, valueSize: 0)
        let round = try Target(address, process: nil, values, console).run(plan, &all)
        guard round.errors == 0 else {
            throw CommandError("\(address) rejected a delete: \(round.firstError ?? "")")
        }
    }

    private func loadAndMeasure(_ targets: [Target]) throws -> ExitCode {
        if !values.toggle("skip-load") { for target in targets { try load(target) } }
        var groups: [[ServerBenchResult]] = []
        for operation in values.texts("test").compactMap(BenchOperation.init) {
            for pipeline in values.integers("pipeline") {
                groups.append(try measure(operation, pipeline, targets))
            }
        }
        report(groups)
        return groups.joined().allSatisfy(\.result.isErrorFree) ? .success : .negative
    }

    private func targets() throws -> [Target] {
        let addresses = values.addresses("resp")
        let processes = values.integers("server-pid")
        guard processes.isEmpty || processes.count == addresses.count else {
            throw CommandError(
                "--server-pid lists \(processes.count) processes, but --resp lists"
                    + " \(addresses.count) servers")
        }
        return try addresses.enumerated().map { index, address in
            try Target(
                address, process: processes.isEmpty ? nil : processes[index], values, console)
        }
    }

    /// Sets every key once, so that reads do not miss.
    private func load(_ target: Target) throws {
        var all = KeySequence.each(of: keys)
        let plan = LoadGenerator.RoundOptions(
            operation: .set, pipeline: 64, valueSize: values.integer("size"))
        let round = try target.run(plan, &all)
        guard round.errors == 0 else {
            throw CommandError("\(target.address) rejected a write: \(round.firstError ?? "")")
        }
        console.printMessage(
            "loaded \(BenchReport.grouped(keys)) keys into \(target.address) in "
                + "\(BenchReport.grouped(Int(round.elapsed / 1_000_000))) ms")
    }

    /// Measures one operation on every server, using the same random keys for each.
    private func measure(
        _ operation: BenchOperation, _ pipeline: Int, _ targets: [Target]
    ) throws -> [ServerBenchResult] {
        let plan = LoadGenerator.RoundOptions(
            operation: operation, pipeline: pipeline, valueSize: values.integer("size"),
            rate: values.optionalInteger("rate"), duration: .seconds(values.integer("seconds")))
        let seed = UInt64(values.integer("seed"))
        var draws = targets.map { _ in KeySequence.uniform(over: keys, seed: seed) }
        var rounds = targets.map { _ in [BenchRoundMeasurements]() }
        for _ in 0..<values.integer("rounds") {
            for (index, target) in targets.enumerated() {
                rounds[index].append(try target.run(plan, &draws[index]))
            }
        }
        return targets.enumerated().map { index, target in
            if let error = rounds[index].lazy.compactMap(\.firstError).first {
                console.printMessage("first error reply from \(target.address): \(error)")
            }
            let result = BenchResult(operation, pipeline: pipeline, rounds[index])
            return ServerBenchResult(address: target.address, result: result)
        }
    }

    private func report(_ groups: [[ServerBenchResult]]) {
        guard !values.toggle("json") else {
            return console.output.write(ServerBenchResult.json(groups))
        }
        let rate = values.optionalInteger("rate").map { "\(BenchReport.grouped($0)) ops/s" }
        let addresses = values.addresses("resp").map { "\($0)" }.joined(separator: " and ")
        console.printMessage(
            "\(addresses), \(values.integer("clients")) connections,"
                + " \(BenchReport.grouped(keys)) keys, \(values.integer("size"))-byte values,"
                + " \(rate ?? "no rate limit"), median of \(values.integer("rounds")) ×"
                + " \(values.integer("seconds")) s")
        console.output.write(ServerBenchResult.table(groups))
    }
}

/// The result of one benchmark case on one server.
private struct ServerBenchResult {
    let address: Address
    let result: BenchResult

    /// Formats results as a table. Each group holds the results of one benchmark case for all
    /// servers, which are compared with the first.
    static func table(_ groups: [[ServerBenchResult]]) -> String {
        guard groups.contains(where: { $0.count > 1 }) else {
            return BenchReport.table(groups.joined().map(\.result))
        }
        let header = ["server", "× first"] + BenchReport.columns
        let rows = groups.flatMap { group in
            group.map { entry in
                let ratio = entry.result.ratio(to: group[0].result)
                return ["\(entry.address)", BenchReport.hundredths(ratio)]
                    + BenchReport.row(entry.result)
            }
        }
        return TextTable.text([header] + rows, leftAligned: 1)
    }

    static func json(_ groups: [[ServerBenchResult]]) -> String {
        JSONWriter.text(layout: .itemPerLine) { json in
            json.objects(of: groups.joined()) { json, row in
                json.member("server", "\(row.address)")
                json.member("pipeline", row.result.pipeline)
                BenchReport.writeMembers(of: row.result, to: &json)
            }
        } + "\n"
    }
}
