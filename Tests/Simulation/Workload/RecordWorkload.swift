import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

/// A JSON document that all owners had before the faults began, and that never changes.
private struct SimulatedRecord {
    let number: Int
    let key: GrepvineKey
    let clock: HybridTimestamp

    /// The time of the write, or the member `n` as Unix time.
    func time(for query: GrepQuery) -> HybridTimestamp {
        guard query.timeField != nil else { return clock }
        return HybridTimestamp(GrepvineTime(milliseconds: Int64(number / 5) * 1000))
    }
}

/// Counts and ordered pages of `SimulatedRecord`s. No replica can lag behind on these, so every
/// complete result must equal the model's, at ONE as well as at QUORUM.
final class RecordWorkload {
    private unowned let simulator: Simulator
    private var records: [SimulatedRecord] = []
    /// Queries that have a further page, with the rows that they must still return.
    private var nextPages: [(query: GrepQuery, rows: [String])] = []

    init(_ simulator: Simulator) { self.simulator = simulator }

    var isEmpty: Bool { records.isEmpty }

    /// Writes the records into the partitions of the other keys, whose replicas often differ.
    func write() {
        let keys = (0..<24).map {
            GrepvineKey("log/\($0 % 3):{\(simulator.random.pick(simulator.workloadKeys))}\($0)")
        }
        for (number, key) in keys.enumerated() {
            let text = "{\"n\":\(number / 5),\"a\":\"x\(number % 4)\",\n\"b\":\"x\(number % 7)\"}"
            let write = HistoryChecker.Kind.set(value: Array(text.utf8), expiry: nil)
            simulator.call(
                .init(write, key, .all), of: 0,
                at: simulator.random.pick(simulator.machinesInService))
            if simulator.random.oneIn(2) { simulator.run(until: simulator.now + 7_000_000) }
        }
        simulator.wait(until: "all owners to have the records", atMost: 30) {
            $0.quiescenceBlocker() == nil
        }
        for (number, key) in keys.enumerated() {
            let clocks = simulator.machines.compactMap {
                $0.process?.node.store.find(key)?.version.clock
            }
            guard let clock = clocks.first else { continue }
            records.append(SimulatedRecord(number: number, key: key, clock: clock))
        }
    }

    /// Requests the next page of an earlier query, or else sends a random query.
    func beginQuery(of client: Int, at machine: SimulatedMachine) {
        if let page = nextPages.popLast() {
            return simulator.grep(page.query, expecting: page.rows, of: client, at: machine)
        }
        let maxDigit = Int.random(in: 0...6, using: &simulator.random)
        var query = GrepQuery("x[0-\(maxDigit)]")
        query.keyPrefix = Array("log/".utf8)
        query.consistency = simulator.random.pick(GrepQuery.Consistency.allCases)
        if simulator.random.oneIn(3) { query.timeField = "n" }
        if simulator.random.oneIn(3) {
            query.filter.notBefore = simulator.random.pick(records).time(for: query).wall
        }
        if simulator.random.oneIn(3) {
            query.filter.before = simulator.random.pick(records).time(for: query).wall
        }
        if simulator.random.oneIn(2) {
            query.limit = Int.random(in: 2...15, using: &simulator.random)
        }
        let groupings: [GrepGrouping] = [
            .total, .match, .prefix, .jsonPath("$.n"), .interval(.milliseconds(10)),
        ]
        if simulator.random.oneIn(3) {
            query.order = simulator.random.oneIn(2) ? .oldestFirst : .newestFirst
        } else {
            query.grouping = simulator.random.pick(groupings)
        }
        simulator.grep(query, expecting: expectedRows(of: query, maxDigit), of: client, at: machine)
    }

    /// Returns the model's matching lines or groups in order, without regard to the limit.
    private func expectedRows(of query: GrepQuery, _ maxDigit: Int) -> [String] {
        let sorted = records.sorted { left, right in
            let times = (left.time(for: query), right.time(for: query))
            if times.0 == times.1 { return left.key < right.key }
            return (times.0 < times.1) == (query.order == .oldestFirst)
        }
        var rows: [String] = []
        for record in sorted {
            let number = record.number
            let time = record.time(for: query).wall
            if let start = query.filter.notBefore, time < start { continue }
            if let end = query.filter.before, time >= end { continue }
            let digits: [Int] = [number % 4, number % 7]
            let lines = digits.indices.filter { digits[$0] <= maxDigit }
            let interval = GrepvineTime(milliseconds: time.milliseconds / 10 * 10)
            for line in lines {
                switch query.grouping {
                case nil: rows.append("\(record.key):\(line + 1)")
                case .total?: rows.append("")
                case .match?: rows.append("x\(digits[line])")
                case .prefix?: rows.append("log/\(number % 3):")
                case .jsonPath?: if line == lines[0] { rows.append("\(number / 5)") }
                case .interval?: rows.append(interval.rfc3339)
                }
            }
        }
        guard let grouping = query.grouping else { return rows }
        if grouping == .total { return ["=\(rows.count)"] }
        var groups = Dictionary(grouping: rows) { $0 }.sorted { $0.key < $1.key }
        if grouping != .interval(.milliseconds(10)) {
            groups.sort { $0.value.count > $1.value.count }
        }
        return groups.map { "\($0.key)=\($0.value.count)" }
    }

    /// Compares a complete result with the model's rows, and queues its next page.
    func check(_ grep: ClientCall.Grep, _ summary: GrepSummary, _ call: Int) {
        guard let rows = grep.expectedRows, summary.isComplete else { return }
        var query = grep.query
        let kind = query.grouping == nil ? "page by time" : "count"
        simulator.count("complete \(kind) at \(query.consistency?.rawValue ?? "the default level")")
        var found = summary.counts.map { "\($0.text)=\($0.count)" }
        for hit in grep.hits { found += hit.lines.map { "\(hit.key):\($0.number)" } }
        let isLastPage = query.grouping == nil && summary.cursor == nil
        let expected = isLastPage ? rows : Array(rows.prefix(query.limit ?? rows.count))
        guard found == expected else {
            return simulator.violations.append(
                "grep \(call): the \(kind) is \(found), expected \(expected)")
        }
        query.cursor = summary.cursor
        if query.cursor != nil { nextPages.append((query, Array(rows[found.count...]))) }
    }
}
