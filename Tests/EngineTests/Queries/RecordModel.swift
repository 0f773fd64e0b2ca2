import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// A cluster with records, and a model that predicts the results of greps for `hit[0-9]`.
final class RecordModel {
    /// A line of JSON with up to two matches, and usually the member `s`.
    struct Line {
        let matches: [String]
        let status: String?
        let text: String

        init(_ number: Int, length: Int = 60) {
            matches = (0..<number % 3).map { "hit\((number + $0) % 5)" }
            status = number % 7 == 0 ? nil : String(200 + number % 4)
            let member = status.map { "\"s\":\($0)," } ?? ""
            let start = "{\(member)\"m\":\"\(matches.joined(separator: "-"))"
            text = start + String(repeating: ".", count: length - start.utf8.count) + "\"}"
        }
    }

    struct Document {
        let lines: [Line]
        let clock: HybridTimestamp
        var isCollection = false
    }

    static let groupings: [GrepGrouping] = [
        .total, .match, .prefix, .jsonPath("$.s"), .interval(.seconds(7)),
    ]

    let test: QuorumGrepCluster
    var documents: [String: Document] = [:]
    /// The query that each check starts from.
    var base = GrepQuery("hit[0-9]")
    var unreadableValues = 0

    init(_ level: GrepQuery.Consistency, owners: Int = 3) {
        test = QuorumGrepCluster(owners: owners) {
            $0.limits.searchBatchSize = 64
            $0.limits.chunkSize = 512
        }
        base.consistency = level
    }

    var now: GrepvineTime { test.cluster.nodes[0].now.wall }
    var statistics: StoreStatistics { test.cluster.nodes[1].node.store.statistics }

    static func key(_ number: Int) -> String {
        let folders = ["a:", "a:x/", "b/", "c"]
        return "\(folders[number % 4])\(number * 7919 % 10_007)"
    }

    /// Stores a document that is `age` seconds old, or a tombstone if it has no lines.
    func store(
        _ key: String, _ lines: [Line], age: Int, on nodes: [Int] = [0, 1, 2],
        encode: (String) -> String = { $0 }
    ) {
        let number = Int(now.milliseconds - TestNode.start.milliseconds) + 100 - age * 1000
        let text = encode(lines.map(\.text).joined(separator: "\n"))
        test.store(GrepvineKey(key), lines.isEmpty ? nil : text, number, on: nodes)
        documents[key] = Document(lines: lines, clock: QuorumGrepCluster.version(number).clock)
    }

    /// Stores records from 110 to 11 seconds old, oldest first. Neighbours have equal clocks.
    func load(_ count: Int, length: Int = 60) {
        for number in 0..<count {
            store(Self.key(number), [Line(number, length: length)], age: 110 - number * 100 / count)
        }
    }

    func buildIndexes() {
        test.cluster.run(for: .seconds(2)) {
            for member in test.cluster.nodes {
                let effects = member.effects
                member.node.effects = []
                for case .index(let task) in effects {
                    member.node.handle(.indexed(task.run()), at: member.now)
                }
            }
        }
        #expect(statistics.searchIndexedBytes > 0)
    }

    /// Checks both orders and every grouping, of all time and of one period.
    func checkAll(sourceLocation: SourceLocation = #_sourceLocation) {
        var period = base.filter
        period.notBefore = now + .seconds(-70)
        period.before = now + .seconds(-40)
        for filter in [base.filter, period] {
            for order in [GrepQuery.Order.oldestFirst, .newestFirst] {
                checkPages(sourceLocation: sourceLocation) {
                    $0.filter = filter
                    $0.order = order
                    $0.limit = 101
                }
            }
            for grouping in Self.groupings {
                checkCounts(sourceLocation: sourceLocation) {
                    $0.filter = filter
                    $0.grouping = grouping
                }
            }
        }
    }

    /// Follows a query's cursors to the end, and compares each page with the model.
    func checkPages(
        pause: Duration? = nil, sourceLocation: SourceLocation = #_sourceLocation,
        _ configure: (inout GrepQuery) -> Void
    ) {
        var query = base
        configure(&query)
        var rest = rows(of: query)[...]
        repeat {
            let result = test.grep { $0 = query }
            let expected = Array(rest.prefix(query.limit ?? rest.count))
            #expect(result.summary?.coversAllPartitions == true, sourceLocation: sourceLocation)
            #expect(result.rows == expected, "\(query.order)", sourceLocation: sourceLocation)
            guard result.rows == expected, !expected.isEmpty else { return }
            rest = rest.dropFirst(expected.count)
            query.cursor = result.summary?.cursor
            if let pause { test.cluster.advance(pause) }
        } while query.cursor != nil
        #expect(rest.isEmpty, sourceLocation: sourceLocation)
    }

    func checkCounts(
        sourceLocation: SourceLocation = #_sourceLocation, _ configure: (inout GrepQuery) -> Void
    ) {
        var query = base
        configure(&query)
        let all = rows(of: query)
        let expected = Array(all.prefix(query.limit ?? all.count))
        let ungrouped = values(of: query).count { $0 == nil }
        let unreadable = unreadableValues
        let result = test.grep { $0 = query }
        #expect(result.rows == expected, sourceLocation: sourceLocation)
        #expect(result.summary?.coversAllPartitions == true, sourceLocation: sourceLocation)
        #expect(result.summary?.ungrouped == ungrouped, sourceLocation: sourceLocation)
        #expect(result.summary?.unreadableValues == unreadable, sourceLocation: sourceLocation)
    }

    /// Returns the expected `rows` of a query without a limit.
    func rows(of query: GrepQuery) -> [String] {
        let found: [String] = values(of: query).compactMap { $0 }
        guard let grouping = query.grouping else { return found }
        var groups = Dictionary(grouping: found) { $0 }.sorted { $0.key < $1.key }
        switch grouping {
        case .total: return ["=\(found.count)"]
        case .interval: break
        default: groups.sort { $0.value.count > $1.value.count }
        }
        return groups.map { "\($0.key)=\($0.value.count)" }
    }

    /// Returns the matching lines in order, or the group of each counted item (nil for none).
    private func values(of query: GrepQuery) -> [String?] {
        let filter = query.filter
        let start = filter.newerThan.map { now + (Duration.zero - $0) } ?? filter.notBefore
        let end = filter.olderThan.map { now + (Duration.zero - $0) } ?? filter.before
        let selected = documents.filter { key, document in
            if let start, document.clock.wall < start { return false }
            if let end, document.clock.wall >= end { return false }
            return !document.lines.isEmpty && key.utf8.starts(with: query.keyPrefix)
        }
        let sorted = selected.sorted { left, right in
            let first = left.value.clock
            let second = right.value.clock
            if query.order == .key || first == second { return left.key < right.key }
            return (first < second) == (query.order == .oldestFirst)
        }
        return sorted.flatMap { Self.values(of: query, $0.key, $0.value) }
    }

    private static func values(of query: GrepQuery, _ key: String, _ document: Document)
        -> [String?]
    {
        let lines = document.lines.enumerated().filter { !$0.element.matches.isEmpty }
        let matches: [String] = document.lines.flatMap(\.matches)
        let count =
            switch query.output {
            case .lines, .lineCounts: lines.count
            case .matchCounts: matches.count
            case .keys: min(1, lines.count)
            case .keysWithoutMatch: 1 - min(1, lines.count)
            }
        switch query.grouping {
        case nil: return lines.map { "\(key):\($0.offset + 1)" }
        case .total?: return Array(repeating: "", count: count)
        case .match?: return matches
        case .prefix?:
            let bytes = Array(key.utf8)
            let start = query.keyPrefix.count
            let separator = bytes[start...].firstIndex { ":/".utf8.contains($0) }
            let folder = bytes.prefix(separator.map { $0 + 1 } ?? start)
            return Array(repeating: String(decoding: folder, as: UTF8.self), count: count)
        case .jsonPath?:
            let isJSON = document.isCollection || document.lines.count == 1
            return isJSON || lines.isEmpty ? lines.map { $0.element.status } : [nil]
        case .interval(let length)?:
            let time = document.clock.wall.milliseconds
            let start = GrepvineTime(milliseconds: time - time % length.wholeMilliseconds)
            return Array(repeating: start.rfc3339, count: count)
        }
    }
}
