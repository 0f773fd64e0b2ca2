import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineScan
@testable import NodeTestSupport

/// An owner's record for `k` and the minimum version of `k` that a client requires.
struct MinimumVersionCase: Sendable, CustomTestStringConvertible {
    enum RecordState: String, Sendable { case nothing, value, tombstone, expired }

    let held: RecordState
    /// The record's time in seconds from `TestNode.start`. `seen` and `stable` use the same unit.
    let timestamp: Int64
    let seen: Int64
    var stable: Int64?
    let isBehind: Bool
    var isMissing = false

    var testDescription: String {
        "\(held.rawValue) of \(timestamp), seen \(seen), stable \(stable.map(String.init) ?? "-")"
    }

    static let all =
        [.value, .tombstone, .expired].flatMap { (held: RecordState) in
            [
                MinimumVersionCase(held: held, timestamp: -100, seen: -100, isBehind: false),
                MinimumVersionCase(held: held, timestamp: -100, seen: -200, isBehind: false),
                MinimumVersionCase(held: held, timestamp: -100, seen: -50, isBehind: true),
                // The client invented the version, or it belongs to a write that no owner accepted.
                MinimumVersionCase(
                    held: held, timestamp: -100, seen: -50, stable: -20, isBehind: true),
            ]
        } + [
            MinimumVersionCase(
                held: .nothing, timestamp: 0, seen: -50, isBehind: true, isMissing: true),
            MinimumVersionCase(
                held: .nothing, timestamp: 0, seen: -50, stable: -51, isBehind: true,
                isMissing: true),
            MinimumVersionCase(
                held: .nothing, timestamp: 0, seen: -50, stable: -50, isBehind: false),
        ]

    static func version(_ seconds: Int64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(TestNode.start + .seconds(seconds)), origin: 5)
    }

    var record: Record? {
        switch held {
        case .nothing: nil
        case .value: Record(key: "k", version: Self.version(timestamp), value: Array("needle".utf8))
        case .tombstone: .tombstone("k", Self.version(timestamp))
        case .expired:
            Record(
                key: "k", version: Self.version(timestamp), expiry: TestNode.start + .seconds(-20),
                value: Array("needle".utf8))
        }
    }
}

@Suite("Grep with minimum versions (G4)")
struct GrepMinimumVersionTests {
    private static func query(_ seen: [GrepQuery.KeyVersion]) -> GrepQuery {
        var query = GrepQuery("needle")
        query.atLeast = seen
        return query
    }

    private static func merge(_ test: TestNode, _ record: Record) {
        #expect(
            test.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
                == .accepted)
    }

    private static func value(_ key: GrepvineKey, _ seconds: Int64) -> Record {
        Record(key: key, version: MinimumVersionCase.version(seconds), value: Array("needle".utf8))
    }

    @Test(
        "an owner skips a partition in which it is behind a required version",
        arguments: MinimumVersionCase.all)
    func skippedPartitions(_ seen: MinimumVersionCase) {
        let test = TestNode()
        let partition = Partition(of: "k")
        if let record = seen.record { Self.merge(test, record) }
        if let stable = seen.stable {
            var horizons = test.node.replica.horizons
            horizons.reset(partition, above: MinimumVersionCase.version(stable).clock)
            test.node.replica.restoreHorizon(horizons.entry(of: partition))
        }
        let all = PartitionSet(Partition.all)
        let named = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(seen.seen))]
        func skippedPartitions(_ partitions: PartitionSet) -> SkippedPartitions {
            test.node.searches.skippedPartitions(
                of: GrepOpenMessage(
                    partitions: partitions, after: nil, query: Self.query(named)),
                epoch: test.node.context.epoch, test.node.context, test.node.replica)
        }
        let skipped = skippedPartitions(all)
        #expect(skipped.unavailable.isEmpty)
        #expect(skipped.stale.elements == (seen.isBehind ? [partition] : []))
        #expect(skipped.missingKeys == (seen.isMissing ? ["k"] : []))
        // A required version does not matter if its partition is not searched.
        var others = all
        others.remove(partition)
        #expect(skippedPartitions(others).isEmpty)
    }

    /// Runs a grep to its last batch, advancing time in 10 ms steps, and returns the result and the
    /// elapsed time.
    private static func run(
        _ test: TestNode, _ query: GrepQuery, deadline: Duration? = nil,
        meanwhile: (Duration) -> Void = { _ in }
    ) throws -> (keys: [GrepvineKey], summary: GrepSummary, time: Duration) {
        let id = RequestID(session: 77, number: 1)
        var keys: [GrepvineKey] = []
        var time = Duration.zero
        test.node.handle(.request(.grep(query), id, deadline: deadline), at: test.now)
        while time < .seconds(20) {
            while !test.node.effects.isEmpty {
                let effects = test.node.effects
                test.node.effects = []
                for effect in effects {
                    _ = test.search(effect)
                    guard case .reply(.hits(let batch), id) = effect else { continue }
                    keys += batch.hits.map(\.key)
                    if let summary = batch.summary { return (keys, summary, time) }
                    let next = Request.grepNext(stream: batch.stream)
                    test.node.handle(.request(next, id, deadline: nil), at: test.now)
                }
            }
            meanwhile(time)
            test.advance(.milliseconds(10))
            time += .milliseconds(10)
        }
        throw GrepvineError.notApplied(.timedOut, "no answer")
    }

    @Test("a grep completes immediately if the owner has the required version")
    func fresh() throws {
        let test = TestNode()
        Self.merge(test, Self.value("k", -100))
        let seen = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(-100))]
        let result = try Self.run(test, Self.query(seen))
        #expect(result.summary.isComplete && result.keys == ["k"] && result.time == .zero)
    }

    @Test("a grep waits for the required version and returns all hits in order")
    func waits() throws {
        let test = TestNode()
        for key in ["a", "k", "z"] as [GrepvineKey] { Self.merge(test, Self.value(key, -100)) }
        let seen = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(-50))]
        var searches = 0
        let result = try Self.run(test, Self.query(seen)) { time in
            searches = Int(test.metrics.grep.searches)
            if time == .milliseconds(700) { Self.merge(test, Self.value("k", -50)) }
        }
        #expect(result.summary.isComplete && result.keys == ["a", "k", "z"])
        #expect((.milliseconds(1000)..<(.milliseconds(1100))).contains(result.time))
        // One search covers all partitions; the retries, of which the first is immediate, cover
        // only the stale one.
        #expect(searches == 3 && test.metrics.grep.searches == 4)
        #expect(!test.hasOpenGreps)
    }

    @Test("a partition that stays behind is reported as stale and the others are searched")
    func stale() throws {
        let test = TestNode()
        for key in ["a", "k", "z"] as [GrepvineKey] { Self.merge(test, Self.value(key, -100)) }
        let long = [UInt8](repeating: 46, count: 9_000)
        Self.merge(test, Record(key: "b", version: MinimumVersionCase.version(-100), value: long))
        let seen = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(-50))]
        let result = try Self.run(test, Self.query(seen))
        #expect(result.summary.reasons == [.stale] && result.summary.reasonNames == ["stale"])
        #expect(result.summary.missing == [Partition(of: "k")] && !result.summary.isComplete)
        #expect(result.keys == ["a", "z"])
        #expect((.milliseconds(1000)..<(.milliseconds(1100))).contains(result.time))
        // Skipped partitions are not scanned. The last attempt allows stale data.
        #expect(test.metrics.grep.searches == 5 && test.metrics.grep.searchedBytes < 15_000)
        #expect(test.metrics.grep.incomplete == [0, 0, 0, 0, 1, 0, 0])
        #expect(!test.hasOpenGreps)
    }

    @Test("a grep stops waiting at its deadline and reports both stale and deadline")
    func deadline() throws {
        let test = TestNode()
        Self.merge(test, Self.value("k", -100))
        let seen = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(-50))]
        let result = try Self.run(test, Self.query(seen), deadline: .milliseconds(300))
        #expect(result.summary.reasons == [.stale, .deadline])
        #expect(result.summary.missing == [Partition(of: "k")])
        #expect(result.time < .milliseconds(340))
        #expect(!test.hasOpenGreps)
        test.advance(.seconds(2))
        #expect(test.metrics.grep.searches == 2)
    }

    @Test("a required key that no owner holds is treated as deleted, as in a read")
    func gone() throws {
        let test = TestNode()
        Self.merge(test, Self.value("a", -100))
        let seen = [GrepQuery.KeyVersion("k", MinimumVersionCase.version(-50))]
        let result = try Self.run(test, Self.query(seen))
        #expect(result.summary.isComplete && result.keys == ["a"])
    }

    @Test("a required version is dropped only when all owners lack that key")
    func missingKeys() {
        let seen = ["a", "b"].map {
            GrepQuery.KeyVersion(GrepvineKey($0), MinimumVersionCase.version(-50))
        }
        let owners = (1...3).map { NodeID(high: 0, low: $0) }
        let stream = CoordinatedGrep(Self.query(seen), now: .start)
        for (owner, keys) in zip(owners, [["a"], ["b"], ["a", "b", "c"]]) {
            stream.recordKeys(missing: keys.map { GrepvineKey($0) }, at: owner) { _ in owners }
        }
        #expect(stream.query.atLeast == seen)
        stream.recordKeys(missing: ["b"], at: owners[0]) { _ in owners }
        #expect(stream.query.atLeast.map(\.key) == ["a"])
    }

    @Test("too many or too large minimum versions are rejected with the limit")
    func limits() {
        let test = TestNode()
        func failure(_ count: Int, keyLength: Int) -> GrepvineError? {
            let seen = (0..<count).map { number in
                let zeroes = String(repeating: "0", count: keyLength - "\(number)".count)
                return GrepQuery.KeyVersion(GrepvineKey(zeroes + "\(number)"), .zero)
            }
            do {
                _ = try test.grep(Self.query(seen))
                return nil
            } catch {
                return error
            }
        }
        #expect(failure(GrepQuery.maxKeyVersions, keyLength: 5) == nil)
        #expect(failure(16, keyLength: 65_535) == nil)
        let many = failure(GrepQuery.maxKeyVersions + 1, keyLength: 5)
        #expect(many?.code == .tooLarge && many?.message.contains("10001 key versions") == true)
        let long = failure(17, keyLength: 65_535)
        #expect(long?.code == .tooLarge && long?.message.contains("1114095 bytes") == true)
    }

    @Test("the RESP and HTTP front ends accept minimum versions")
    func frontends() throws {
        let test = TestNode()
        for key in ["a=b", "k"] as [GrepvineKey] { Self.merge(test, Self.value(key, -100)) }
        let version = "\(MinimumVersionCase.version(-100))"
        let reply = try TestRedisClient(test).value(
            "GREP needle FILES ATLEAST a=b \(version) atleast k \(version)")
        #expect(reply.elements?.first?.elements?.compactMap(\.text) == ["a=b", "k"])
        let http = TestHTTPClient(test)
        let path = "/v1/grep?pattern=needle&files&atleast="
        #expect(http.get("\(path)a%3Db%3D\(version)&atleast=k%3D\(version)").lines.count == 3)
        func post(_ seen: String) -> TestHTTPResponse {
            http.post("/v1/grep", "{\"pattern\":\"needle\",\"files\":true,\"atleast\":\(seen)}")
        }
        #expect(post("[\"a=b=\(version)\",\"k=\(version)\"]").lines.count == 3)
        #expect(post("\"k=\(version)\"").lines.count == 3)
        #expect(post("7").status == 400)
        #expect(http.get("\(path)k").status == 400)
        // A request for a newer version waits.
        let newer = "\(MinimumVersionCase.version(-50))"
        http.feed(Array("GET \(path)k=\(newer) HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        #expect(http.isStreaming && test.hasOpenGreps)
    }

    @Test("equal greps share a scan only if it includes their required versions")
    func shared() throws {
        let test = TestNode()
        // Enough keys for more than one batch.
        for number in 0..<1100 { Self.merge(test, Self.value(GrepvineKey("k\(number)"), -100)) }
        let id = RequestID(session: 3, number: 1)
        func open(_ seen: [GrepQuery.KeyVersion]) -> [SearchTask] {
            test.node.handle(.request(.grep(Self.query(seen)), id, deadline: nil), at: test.now)
            defer { test.node.effects = [] }
            return test.effects.compactMap { if case .search(let task) = $0 { task } else { nil } }
        }
        var runs = SearchScheduler()
        let before = try #require(open([]).first)
        let same = try #require(open([.init("k0", MinimumVersionCase.version(-100))]).first)
        Self.merge(test, Self.value("k0", -50))
        let after = try #require(open([.init("k0", MinimumVersionCase.version(-50))]).first)
        #expect(before.query == same.query && before.query == after.query)
        // The first scan started before the newer write, so the last task must not join it.
        runs.submit(before, now: test.now.instant)
        var reports = runs.advance(clock: { test.now.instant })
        runs.submit(same, now: test.now.instant)
        runs.submit(after, now: test.now.instant)
        while runs.hasWork { reports += runs.advance(clock: { test.now.instant }) }
        func version(_ task: SearchTask) -> GrepvineVersion? {
            reports.filter { $0.id == task.id }.flatMap(\.hits).first { $0.key == "k0" }?.version
        }
        #expect(version(before) == MinimumVersionCase.version(-100))
        #expect(version(same) == MinimumVersionCase.version(-100))
        #expect(version(after) == MinimumVersionCase.version(-50))
        #expect(reports.filter { $0.id == same.id }.allSatisfy { $0.isShared })
    }
}
