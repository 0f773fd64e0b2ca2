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
        var text = "nodes: \(nodes.count) (\(names))\n"
        if let proxy {
            let share = proxyShare.map { "which owns \($0) % of the keys and saves a hop for them" }
            text += "proxy: \(proxy), \(share ?? "which is not the address of a member")\n"
        }
        text += "keys:  \(workload)\n\n"
        let cells = rows.map(Self.cells)
        let table = cells.prefix(1).map { $0.map(\.title) } + cells.map { $0.map(\.text) }
        text += TextTable.text(table)
        guard let last = rows.last?.results.last else { return text }
        let rounds = last.rounds.count.counted("round")
        return text + "\nMedians of \(rounds) ± half the interquartile range."
            + " Latency is in µs, \(last.rate == nil ? "in a closed loop" : "at load/s").\n"
    }

    private static func cells(_ row: Row) -> [(title: String, text: String)] {
        var cells = [(title: "test", text: row.operation.rawValue), ("calls", "\(row.calls)")]
        let closed = row.results.filter { $0.rate == nil }
        cells += closed.map { ("\($0.mode.rawValue)/s", cell($0.throughput, unit: 1)) }
        if closed.count == 2 {
            let ratio = closed[1].throughput.median / max(1, closed[0].throughput.median)
            cells.append(("ratio", Int64((ratio * 100).rounded()).fixedPoint(decimals: 2)))
        }
        let rate = row.results.last?.rate
        if let rate { cells.append(("load/s", rate.grouped)) }
        let timed = row.results.filter { $0.rate == rate }
        cells += timed.map { ("\($0.mode.rawValue) p95", cell($0.latency(0.95), unit: 1000)) }
        if timed.count == 2 {
            let ratio = timed[1].latency(0.95).median / max(1, timed[0].latency(0.95).median)
            let percent = Int(((ratio - 1) * 100).rounded())
            cells.append(("change", "\(percent > 0 ? "+" : "")\(percent)%"))
        } else if let only = timed.first {
            cells.append(("p50", cell(only.latency(0.5), unit: 1000)))
            cells.append(("p99", cell(only.latency(0.99), unit: 1000)))
        }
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
            }
        } + "\n"
    }
}

extension BenchReport {
    init(_ topology: Topology, _ values: ResolvedSettings) {
        let address = values[.mode] == .direct ? nil : values[.server].first
        let member = topology.members.first { $0.address == address }
        let owned = member.map { topology.partitions(ownedBy: $0.id).count }
        self.init(
            nodes: topology.members.map(\.name).sorted(),
            proxy: member?.name ?? address.map { "\($0)" },
            proxyShare: owned.map { ($0 * 100 + Partition.count / 2) / Partition.count },
            workload: "\(values[.benchKeys].grouped) with values of"
                + " \(values[.size].counted("byte", grouped: true)),"
                + " consistency \(values[.consistency]?.rawValue ?? "as set on the nodes")")
    }
}
