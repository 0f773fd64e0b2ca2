import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Time order, time bounds and counts against a model")
struct RecordQueryTests {
    private typealias Line = RecordModel.Line
    private static let levels = GrepQuery.Consistency.allCases
    private static let orders: [GrepQuery.Order] = [.key, .oldestFirst, .newestFirst]

    @Test("pages end inside documents and between equal clocks", .long, arguments: levels, orders)
    func pages(_ level: GrepQuery.Consistency, _ order: GrepQuery.Order) {
        let model = RecordModel(level)
        for number in 0..<9 {
            let lines = (0...number).map { Line($0 + 1) }
            model.store(RecordModel.key(number), lines, age: 10 + number % 3 * 10)
        }
        model.base.order = order
        for limit in [nil, 1, 5] as [Int?] { model.checkPages { $0.limit = limit } }
        model.checkPages(pause: .milliseconds(10)) {
            $0.filter.newerThan = .seconds(25)
            $0.filter.olderThan = .seconds(15)
            $0.limit = 3
        }
    }

    @Test("counts follow the output, the prefix, the limit and the ages", arguments: levels)
    func counts(_ level: GrepQuery.Consistency) {
        let model = RecordModel(level)
        model.load(60)
        model.store("a:long", (0..<20).map { Line($0) }, age: 50) { "text " + $0 }
        for grouping in RecordModel.groupings {
            model.base.grouping = grouping
            model.checkCounts { $0.limit = 2 }
            model.checkCounts { $0.keyPrefix = Array("a:".utf8) }
            model.checkCounts { $0.filter.olderThan = .seconds(50) }
            model.checkCounts { $0.filter.newerThan = .seconds(1) }
            guard grouping != .match, grouping != .jsonPath("$.s") else { continue }
            for output in [GrepQuery.Output.lineCounts, .matchCounts, .keys, .keysWithoutMatch] {
                model.checkCounts { $0.output = output }
            }
        }
    }

    @Test("overwrites and late arrivals are found at their times", .long, arguments: [false, true])
    func overwrites(isIndexed: Bool) {
        let model = RecordModel(.one, owners: 1)
        model.load(400, length: 800)
        model.store("late", [Line(1)], age: 200)
        if isIndexed { model.buildIndexes() }
        model.checkAll()
        // Values of the same length can be overwritten in place.
        for number in stride(from: 0, to: 400, by: 37) {
            model.store(RecordModel.key(number), [Line(number + 1, length: 800)], age: 0)
            model.store(RecordModel.key(number + 1), [], age: 0)
        }
        model.checkAll()
        model.checkPages { $0.filter.newerThan = .seconds(1) }
    }

    @Test("records that compaction moves behind newer ones keep their place")
    func compaction() {
        let model = RecordModel(.one, owners: 1)
        model.load(300, length: 4000)
        for number in 0..<300 where number % 5 != 0 {
            model.store(RecordModel.key(number), [Line(number + 1)], age: number % 9)
        }
        model.test.cluster.nodes[1].node.replica.compactForLogSpace(minDeadBytes: 1)
        #expect(model.statistics.copiedBytes > 0)
        model.checkAll()
    }

    @Test("the newest hits and a short period need few bytes", arguments: [false, true])
    func skipping(isIndexed: Bool) throws {
        let model = RecordModel(.one, owners: 1)
        model.load(2000, length: 1000)
        if isIndexed { model.buildIndexes() }
        var newest = model.base
        var period = model.base
        newest.order = .newestFirst
        newest.limit = 20
        period.filter.newerThan = .seconds(51)
        period.filter.olderThan = .seconds(50)
        var total = period
        total.grouping = .total
        for query in [newest, period, total] {
            let result = model.test.grep { $0 = query }
            let summary = try #require(result.summary)
            #expect(result.rows == Array(model.rows(of: query).prefix(20)))
            #expect(summary.bytesSearched < 400_000)
        }
    }

    @Test("all elements of a collection have the time of its last write", .long, arguments: levels)
    func collections(_ level: GrepQuery.Consistency) throws {
        let model = RecordModel(level)
        model.load(20)
        let pushes = [("a:chunked", 0..<60), ("b/small", 0..<3), ("a:chunked", 60..<62)]
        for (key, numbers) in pushes {
            model.test.cluster.run(for: .milliseconds(50))
            let elements = numbers.map { Line($0).text }.joined(separator: " ")
            let reply = model.test.cluster.runElsewhere("RPUSH \(key) \(elements)")
            try #require(reply == ":\(numbers.upperBound)\r\n")
            let hits = model.test.grep {
                $0.pattern = "hit"
                $0.keyPrefix = Array(key.utf8)
            }
            .hits
            let clock = try #require(hits.first).version.clock
            let lines = (0..<numbers.upperBound).map { Line($0) }
            model.documents[key] = .init(lines: lines, clock: clock, isCollection: true)
        }
        model.checkAll()
        for order in Self.orders {
            model.checkPages {
                $0.order = order
                $0.limit = 13
            }
        }
        let age = Duration.milliseconds(25)
        model.checkCounts {
            $0.grouping = .total
            $0.filter.newerThan = age
        }
        model.checkCounts {
            $0.grouping = .total
            $0.filter.olderThan = age
        }
    }

    @Test("encoded values are counted by their text, and unreadable ones once", arguments: levels)
    func encodedValues(_ level: GrepQuery.Consistency) {
        let model = RecordModel(level)
        model.load(20)
        for number in 0..<10 {
            model.store("e:\(number)", [Line(number)], age: number * 10) {
                Base64URL.encoded(Array($0.utf8))
            }
        }
        model.store("xz", [Line(0)], age: 50) { _ in EncodedSample.xz }
        model.unreadableValues = 1
        model.checkAll()
    }

    @Test("a user's counts and pages cover only that user's keys", arguments: levels)
    func prefixUser(_ level: GrepQuery.Consistency) {
        let model = RecordModel(level)
        model.load(60)
        model.base = model.base.restricted(to: KeyScope.matching("a:*"))
        model.documents = model.documents.filter { $0.key.hasPrefix("a:") }
        model.checkAll()
    }

    @Test("at QUORUM only the newest version counts", .long, arguments: [0, 1, 2])
    func staleReplica(_ stale: Int) {
        let model = RecordModel(.quorum)
        model.load(100)
        let others = [0, 1, 2].filter { $0 != stale }
        for number in stride(from: 0, to: 120, by: 5) {
            let lines = number % 4 == 0 ? [] : [Line(number + 1)]
            model.store(RecordModel.key(number), lines, age: number < 30 ? 50 : 5, on: others)
        }
        model.checkAll()
    }

    @Test("a partition that moves is counted once", arguments: levels)
    func moves(_ level: GrepQuery.Consistency) {
        let model = RecordModel(level, owners: 2)
        model.load(40)
        for key in ["{k}1", "{k}2"] { model.store(key, [Line(1)], age: 50) }
        let cluster = model.test.cluster
        cluster.install(cluster.jointTopology(moving: Partition(of: "k")))
        model.store("{k}1", [Line(1)], age: 50, on: [0])
        model.checkAll()
    }

    @Test(
        "an owner that fails or stalls between batches changes no result", .long, arguments: levels,
        [false, true])
    func failover(_ level: GrepQuery.Consistency, isStalled: Bool) {
        let values = (1000..<1400).map { "\($0)" + String(repeating: ".", count: 3000) }
        for (isCount, lastStep) in [(true, 1), (true, 2), (false, 2)] {
            let test = RecordModel(level, owners: level == .one ? 2 : 3).test
            for (number, value) in values.enumerated() {
                test.store(
                    GrepvineKey("k\(number)"), "{\"needle\":\"\(value)\"}", -number, on: [0, 1, 2])
            }
            var query = GrepQuery("needle")
            query.consistency = level
            if isCount {
                query.grouping = .jsonPath("$.needle")
            } else {
                query.order = .newestFirst
            }
            let coordinator = test.cluster.nodes[0]
            let owner = test.cluster.nodes[1].node.id
            func interrupt(_ step: Int) {
                guard step == lastStep else { return }
                test.cluster.isolated = [1]
                if !isStalled { coordinator.node.handle(.linkDown(owner), at: coordinator.now) }
            }
            let result = test.grep({ $0 = query }, afterStep: interrupt)
            let expected = values.indices.map { isCount ? "\(values[$0])=1" : "k\($0):1" }
            let isExact = result.isComplete && result.rows == expected
            #expect(isExact, "count: \(isCount), step \(lastStep), \(result.rows.count) rows")
            #expect(test.metrics.replans > 0 || test.metrics.hedges > 0, "step \(lastStep)")
        }
    }

    @Test("a value above the maximum length makes a count incomplete", arguments: levels, [0, 1])
    func longValue(_ level: GrepQuery.Consistency, excess: Int) throws {
        let test = QuorumGrepCluster()
        let value = String(repeating: ".", count: GrepGrouping.maxValueLength + excess)
        test.store("k", "{\"needle\":\"\(value)\"}", 1, on: [0, 1, 2])
        let result = test.grep {
            $0.consistency = level
            $0.grouping = .jsonPath("$.needle")
        }
        let summary = try #require(result.summary)
        let reasons: Set<GrepSummary.IncompleteReason> = excess == 0 ? [] : [.groups]
        #expect(summary.reasons == reasons)
        #expect(summary.counts.count == 1 - excess)
    }
}
