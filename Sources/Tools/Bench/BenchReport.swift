import GrepvineDistCore
import GrepvineJSON

/// The setup and the results of a cluster benchmark, as text or JSON.
struct BenchReport {
    /// The results of one operation with one number of concurrent calls.
    struct Row {
        let operation: BenchOperation
        let calls: Int
        /// Those of the closed loop come first, and at each load the proxy's.
        var results: [BenchResult] = []

        var name: String { "\(operation.rawValue), \(calls.counted("concurrent call"))" }
    }

    var environment: BenchEnvironment
    var nodes: [String]
    /// The proxy's name, or its address if no member advertises that; nil without proxied calls.
    var proxy: String?
    /// The percentage of the keys of which the proxy is an owner; nil if it is no known member.
    var proxyShare: Int?
    /// A description of the keys and the consistency level.
    var workload: String
    var rows: [Row] = []

    /// A message for each result with an error, a miss or a wrong value.
    var failures: [String] {
        messages { result in
            let counts = [
                result.total(\.errors), result.total(\.misses), result.total(\.wrongValues),
            ]
            guard counts != [0, 0, 0] else { return nil }
            let first = result.rounds.compactMap(\.firstError).first
            return "\(counts[0].counted("error")), \(counts[1].counted("miss", "misses")),"
                + " \(counts[2].counted("wrong value"))"
                + (first.map { "; first error: \($0)" } ?? "")
        }
    }

    /// A message for each result that fell short of its offered load.
    var overloads: [String] {
        messages { result in
            let reached = result.throughput.median
            guard let rate = result.rate, reached < 0.9 * Double(rate) else { return nil }
            return "reached only \(Int(reached).grouped) of \(rate.grouped) calls/s"
        }
    }

    private func messages(_ message: (BenchResult) -> String?) -> [String] {
        rows.flatMap { row in
            row.results.compactMap { result in
                message(result).map { "\(row.name), \(result.mode.rawValue): \($0)" }
            }
        }
    }

    var text: String {
        let names = nodes.prefix(9).joined(separator: ", ") + (nodes.count > 9 ? ", …" : "")
        var text = environment.text + "nodes: \(nodes.count) (\(names))\n"
        if let proxy {
            let share = proxyShare.map { "which owns \($0) % of the keys" }
            text += "proxy: \(proxy), \(share ?? "which is not the address of a member")\n"
        }
        text += "keys:  \(workload)\n"
        guard let results = rows.last?.results, let last = results.last else { return text }
        if results[0].rate == nil { text += "\n" + table(Self.throughputCells) }
        text += "\n" + table(Self.latencyCells)
        return text
            + "\nMedians of \(last.rounds.count.counted("round")) ± half the interquartile range."
            + " Latency is in µs, \(last.rate == nil ? "in a closed loop" : "at load/s").\n"
    }

    private typealias Cell = (title: String, text: String)

    /// The comparison of two figures whose spreads overlap.
    private static let noDifference = "no difference"

    private func table(_ figures: (Row) -> [Cell]) -> String {
        let cells = rows.map { row -> [Cell] in
            [("test", row.operation.rawValue), ("calls", "\(row.calls)")] + figures(row)
        }
        return TextTable.text(
            cells.prefix(1).map { $0.map(\.title) } + cells.map { $0.map(\.text) })
    }

    private static func throughputCells(_ row: Row) -> [Cell] {
        let closed = row.results.filter { $0.rate == nil }
        var cells: [Cell] = closed.map { ("\($0.mode.rawValue)/s", cell($0.throughput, unit: 1)) }
        guard closed.count == 2 else { return cells }
        let percent = closed[1].throughput.percent(of: closed[0].throughput)
        cells.append(("ratio", percent.map { Int64($0).fixedPoint(decimals: 2) } ?? noDifference))
        return cells
    }

    private static func latencyCells(_ row: Row) -> [Cell] {
        let rate = row.results.last?.rate
        let timed = row.results.filter { $0.rate == rate }
        var cells: [Cell] = []
        if let rate { cells.append(("load/s", rate.grouped)) }
        for result in timed {
            func microseconds(_ fraction: Double) -> String {
                Int((result.latency(fraction).median / 1000).rounded()).grouped
            }
            cells.append(("\(result.mode.rawValue) p50", microseconds(0.5)))
            cells.append(("p95", cell(result.latency(0.95), unit: 1000)))
            cells.append(("p99", microseconds(0.99)))
        }
        guard timed.count == 2 else { return cells }
        let percent = timed[1].latency(0.95).percent(of: timed[0].latency(0.95))
        let change = percent.map { "\($0 > 100 ? "+" : "")\($0 - 100)%" }
        cells.append(("p95 change", change ?? noDifference))
        return cells
    }

    private static func cell(_ spread: BenchSpread, unit: Double) -> String {
        let percent = Int((spread.deviation * 100).rounded())
        let median = Int((spread.median / unit).rounded())
        return "\(median.grouped) \(percent < 10 ? " " : "")±\(percent)%"
    }

    var json: String {
        let items = rows.flatMap { row in row.results.map { (row: row, result: $0) } }
        return JSONWriter.text(layout: .itemPerLine) { json in
            json.objects(of: items) { json, item in
                json.member("test", item.row.operation.rawValue)
                json.member("clients", item.row.calls)
                item.result.writeMembers(to: &json)
                json.member("nodes", nodes)
                json.member("proxy", proxy)
                json.member("proxy_share_percent", proxyShare)
                environment.writeMembers(to: &json)
            }
        } + "\n"
    }
}

extension BenchReport {
    init(_ topology: Topology, _ values: ResolvedSettings, in environment: BenchEnvironment) {
        let address = values[.mode] == .direct ? nil : values[.server].first
        let member = topology.members.first { $0.address == address }
        let owned = member.map { topology.partitions(ownedBy: $0.id).count }
        self.init(
            environment: environment, nodes: topology.members.map(\.name).sorted(),
            proxy: member?.name ?? address.map { "\($0)" },
            proxyShare: owned.map { ($0 * 100 + Partition.count / 2) / Partition.count },
            workload: "\(values[.benchKeys].grouped) with values of"
                + " \(values[.size].counted("byte", grouped: true)),"
                + " consistency \(values[.consistency]?.rawValue ?? "as set on the nodes")")
    }
}
