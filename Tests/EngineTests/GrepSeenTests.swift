import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineScan
@testable import NodeTestSupport

/// What an owner holds of `k`, and what somebody has seen of it.
struct SeenCase: Sendable, CustomTestStringConvertible {
    enum Held: String, Sendable { case nothing, value, tombstone, expired }

    let held: Held
    /// In seconds, as the others.
    let stamp: Int64
    let seen: Int64
    var stable: Int64?
    let isBehind: Bool
    var isLacking = false

    var testDescription: String {
        "\(held.rawValue) of \(stamp), seen \(seen), stable \(stable.map(String.init) ?? "-")"
    }

    static let all =
        [.value, .tombstone, .expired].flatMap { (held: Held) in
            [
                SeenCase(held: held, stamp: -100, seen: -100, isBehind: false),
                SeenCase(held: held, stamp: -100, seen: -200, isBehind: false),
                SeenCase(held: held, stamp: -100, seen: -50, isBehind: true),
                // Somebody made that up, or was told of a write that nobody took.
                SeenCase(held: held, stamp: -100, seen: -50, stable: -20, isBehind: true),
            ]
        } + [
            SeenCase(held: .nothing, stamp: 0, seen: -50, isBehind: true, isLacking: true),
            SeenCase(
                held: .nothing, stamp: 0, seen: -50, stable: -51, isBehind: true, isLacking: true),
            SeenCase(held: .nothing, stamp: 0, seen: -50, stable: -50, isBehind: false),
        ]

    static func version(_ seconds: Int64) -> Version {
        Version(clock: HybridClock(TestNode.start + .seconds(seconds)), origin: 5)
    }

    var record: Record? {
        switch held {
        case .nothing: nil
        case .value: Record(key: "k", version: Self.version(stamp), value: Array("needle".utf8))
        case .tombstone: .tombstone("k", Self.version(stamp))
        case .expired:
            Record(
                key: "k", version: Self.version(stamp), expiry: TestNode.start + .seconds(-20),
                value: Array("needle".utf8))
        }
    }
}

@Suite("A grep that names what was seen (G4)")
struct GrepSeenTests {
    private static func query(_ seen: [GrepQuery.KeyVersion]) -> GrepQuery {
        var query = GrepQuery("needle")
        query.atLeast = seen
        return query
    }

    private static func merge(_ test: TestNode, _ record: Record) {
        #expect(
            test.node.withReplica { $0.merge(record.encoded(), expected: nil, &$1) } == .accepted)
    }

    private static func value(_ key: Key, _ seconds: Int64) -> Record {
        Record(key: key, version: SeenCase.version(seconds), value: Array("needle".utf8))
    }

    @Test(
        "an owner refuses what a read of the same version would pass it over for",
        arguments: SeenCase.all)
    func refusals(_ seen: SeenCase) {
        let test = TestNode()
        let partition = Partition(of: "k")
        if let record = seen.record { Self.merge(test, record) }
        if let stable = seen.stable {
            var horizons = test.node.replica.horizons
            horizons.reset(partition, above: SeenCase.version(stable).clock)
            test.node.replica.restoreHorizon(horizons.entry(of: partition))
        }
        let all = PartitionSet(Partition.all)
        let named = [GrepQuery.KeyVersion("k", SeenCase.version(seen.seen))]
        func refusals(_ partitions: PartitionSet) -> SkippedPartitions {
            test.node.greps.skippedPartitions(
                of: GrepOpenMessage(
                    partitions: partitions, after: nil, query: Self.query(named)),
                test.node.context, test.node.replica)
        }
        let refused = refusals(all)
        #expect(refused.unavailable.isEmpty)
        #expect(refused.stale.elements == (seen.isBehind ? [partition] : []))
        #expect(refused.missingKeys == (seen.isLacking ? ["k"] : []))
        // What it is not asked for it need not have.
        var others = all
        others.remove(partition)
        #expect(refusals(others).isEmpty)
    }

    /// Opens a grep and lets time pass until its last batch; how long it took, in steps of 10 ms.
    private static func run(
        _ test: TestNode, _ query: GrepQuery, deadline: Duration? = nil,
        meanwhile: (Duration) -> Void = { _ in }
    ) throws -> (keys: [Key], summary: GrepSummary, time: Duration) {
        let id = RequestID(session: 77, number: 1)
        var keys: [Key] = []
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
        throw Failure(.timedOut, "no answer")
    }

    @Test("is answered at once when the owner has it, and costs nothing more")
    func fresh() throws {
        let test = TestNode()
        Self.merge(test, Self.value("k", -100))
        let seen = [GrepQuery.KeyVersion("k", SeenCase.version(-100))]
        let answer = try Self.run(test, Self.query(seen))
        #expect(answer.summary.isComplete && answer.keys == ["k"] && answer.time == .zero)
    }

    @Test("waits for the owner, with all hits in order, and then has what was seen")
    func waits() throws {
        let test = TestNode()
        for key in ["a", "k", "z"] as [Key] { Self.merge(test, Self.value(key, -100)) }
        let seen = [GrepQuery.KeyVersion("k", SeenCase.version(-50))]
        var asked = 0
        let answer = try Self.run(test, Self.query(seen)) { time in
            asked = Int(test.metrics.grep.searches)
            if time == .milliseconds(700) { Self.merge(test, Self.value("k", -50)) }
        }
        #expect(answer.summary.isComplete && answer.keys == ["a", "k", "z"])
        #expect((.milliseconds(1000)..<(.milliseconds(1100))).contains(answer.time))
        // Once for all, then for the one partition.
        #expect(asked == 2 && test.metrics.grep.searches == 3)
        #expect(!test.hasOpenGreps)
    }

    @Test("is stale in the end, and has everything else")
    func stale() throws {
        let test = TestNode()
        for key in ["a", "k", "z"] as [Key] { Self.merge(test, Self.value(key, -100)) }
        let long = [UInt8](repeating: 46, count: 9_000)
        Self.merge(test, Record(key: "b", version: SeenCase.version(-100), value: long))
        let seen = [GrepQuery.KeyVersion("k", SeenCase.version(-50))]
        let answer = try Self.run(test, Self.query(seen))
        #expect(answer.summary.reasons == [.stale] && answer.summary.reasonNames == ["stale"])
        #expect(answer.summary.missing == [Partition(of: "k")] && !answer.summary.isComplete)
        #expect(answer.keys == ["a", "z"])
        #expect((.milliseconds(1000)..<(.milliseconds(1100))).contains(answer.time))
        // What is refused is not looked at. The last time asks for what there is all the same.
        #expect(test.metrics.grep.searches == 4 && test.metrics.grep.searchedBytes < 15_000)
        #expect(test.metrics.grep.incomplete == [0, 0, 0, 0, 1])
        #expect(!test.hasOpenGreps)
    }

    @Test("waits no longer than it may take, and names both reasons")
    func deadline() throws {
        let test = TestNode()
        Self.merge(test, Self.value("k", -100))
        let seen = [GrepQuery.KeyVersion("k", SeenCase.version(-50))]
        let answer = try Self.run(test, Self.query(seen), deadline: .milliseconds(300))
        #expect(answer.summary.reasons == [.stale, .deadline])
        #expect(answer.summary.missing == [Partition(of: "k")])
        #expect(answer.time < .milliseconds(340))
        #expect(!test.hasOpenGreps)
        test.advance(.seconds(2))
        #expect(test.metrics.grep.searches == 1)
    }

    @Test("a key of which no owner holds anything is gone, as it is for a reader")
    func gone() throws {
        let test = TestNode()
        Self.merge(test, Self.value("a", -100))
        let seen = [GrepQuery.KeyVersion("k", SeenCase.version(-50))]
        let answer = try Self.run(test, Self.query(seen))
        #expect(answer.summary.isComplete && answer.keys == ["a"])
    }

    @Test("of its keys all owners must lack the same one")
    func lacking() {
        let seen = ["a", "b"].map { GrepQuery.KeyVersion(Key($0), SeenCase.version(-50)) }
        let owners = (1...3).map { NodeID(high: 0, low: $0) }
        var stream = CoordinatedGrep(
            query: Self.query(seen), session: 1, deadline: .distantFuture, batchDocuments: 512,
            now: .start)
        for (owner, keys) in zip(owners, [["a"], ["b"], ["a", "b", "c"]]) {
            stream.recordKeys(missing: keys.map { Key($0) }, at: owner) { _ in owners }
        }
        #expect(stream.query.atLeast == seen)
        stream.recordKeys(missing: ["b"], at: owners[0]) { _ in owners }
        #expect(stream.query.atLeast.map(\.key) == ["a"])
    }

    @Test("names no more than it may, and is told so")
    func limits() {
        let test = TestNode()
        func failure(_ count: Int, keyLength: Int) -> Failure? {
            let seen = (0..<count).map { number in
                let zeroes = String(repeating: "0", count: keyLength - "\(number)".count)
                return GrepQuery.KeyVersion(Key(zeroes + "\(number)"), .zero)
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

    @Test("is understood by the Redis and the HTTP face")
    func faces() throws {
        let test = TestNode()
        for key in ["a=b", "k"] as [Key] { Self.merge(test, Self.value(key, -100)) }
        let version = "\(SeenCase.version(-100))"
        let reply = try TestFace(test).value(
            "GREP needle FILES ATLEAST a=b \(version) atleast k \(version)")
        #expect(reply.elements?.first?.elements?.compactMap(\.text) == ["a=b", "k"])
        let http = TestHTTP(test)
        let path = "/v1/grep?pattern=needle&files&atleast="
        #expect(http.get("\(path)a%3Db%3D\(version)&atleast=k%3D\(version)").lines.count == 3)
        func post(_ seen: String) -> HTTPAnswer {
            http.post("/v1/grep", "{\"pattern\":\"needle\",\"files\":true,\"atleast\":\(seen)}")
        }
        #expect(post("[\"a=b=\(version)\",\"k=\(version)\"]").lines.count == 3)
        #expect(post("\"k=\(version)\"").lines.count == 3)
        #expect(post("7").status == 400)
        #expect(http.get("\(path)k").status == 400)
        // Somebody who has seen more waits.
        let newer = "\(SeenCase.version(-50))"
        http.feed(Array("GET \(path)k=\(newer) HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        #expect(http.isStreaming && test.hasOpenGreps)
    }

    @Test("shares the run of an equal one whatever either has seen, and finds what it has seen")
    func shared() throws {
        let test = TestNode()
        // More than one batch.
        for number in 0..<1100 { Self.merge(test, Self.value(Key("k\(number)"), -100)) }
        let id = RequestID(session: 3, number: 1)
        func open(_ seen: [GrepQuery.KeyVersion]) -> [SearchTask] {
            test.node.handle(.request(.grep(Self.query(seen)), id, deadline: nil), at: test.now)
            defer { test.node.effects = [] }
            return test.effects.compactMap { if case .search(let task) = $0 { task } else { nil } }
        }
        var runs = SearchScheduler()
        let before = try #require(open([]).first)
        let same = try #require(open([.init("k0", SeenCase.version(-100))]).first)
        Self.merge(test, Self.value("k0", -50))
        let after = try #require(open([.init("k0", SeenCase.version(-50))]).first)
        #expect(before.query == same.query && before.query == after.query)
        // The first has begun, so the last must not join it.
        runs.submit(before, now: test.now.instant)
        var reports = runs.advance(clock: { test.now.instant })
        runs.submit(same, now: test.now.instant)
        runs.submit(after, now: test.now.instant)
        while runs.hasWork { reports += runs.advance(clock: { test.now.instant }) }
        func version(_ task: SearchTask) -> Version? {
            reports.filter { $0.id == task.id }.flatMap(\.hits).first { $0.key == "k0" }?.version
        }
        #expect(version(before) == SeenCase.version(-100))
        #expect(version(same) == SeenCase.version(-100))
        #expect(version(after) == SeenCase.version(-50))
        #expect(reports.filter { $0.id == same.id }.allSatisfy { $0.isShared })
    }
}
