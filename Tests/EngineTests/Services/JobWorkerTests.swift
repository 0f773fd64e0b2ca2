import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Jobs that delete or expire documents", .long)
struct JobWorkerTests {
    private let node: SecureTestNode
    private static let team = Role.write.rules(prefixes: ["team/"])

    init() throws { node = try SecureTestNode() }

    private func report(_ request: JobRequest, by client: TestRPCClient? = nil) throws -> JobReport
    {
        switch try (client ?? node.admin).call(.job(request)) {
        case .job(let report): return report
        case .failure(let failure): throw failure
        case let other: throw GrepvineError.notApplied(.badRequest, "unexpected response \(other)")
        }
    }

    private func creation(_ action: GrepJob.Action = .delete) -> JobRequest {
        .create(.grep(GrepJob(GrepQuery("needle"), action)), id: "j")
    }

    /// Runs the node and its searches in small steps until the condition holds.
    private func run(until condition: () -> Bool) throws {
        for _ in 0..<5000 where !condition() {
            let effects = node.test.effects
            node.test.node.effects = []
            for effect in effects { _ = node.test.search(effect) }
            if !condition() { node.test.advance(.milliseconds(1)) }
        }
        try #require(condition())
    }

    private func finish() throws -> Job {
        try run { !node.test.node.jobs.isActive && node.test.node.jobs.attempt == nil }
        return try #require(report(.show("j")).jobs.first)
    }

    /// Counts the occurrences of `ada@` in the live and dead records.
    private func copies() -> Int {
        node.test.node.store.snapshot().reduce(0) { $0 + $1.bytes.ranges(of: "ada@".utf8).count }
    }

    private func set(_ key: GrepvineKey, _ text: String) throws {
        _ = try node.admin.call(.set(key, value: Array(text.utf8), .text, .never, nil))
    }

    @Test("a job deletes the strings, hashes and elements that match, also after its cutoff")
    func deletion() throws {
        let redis = TestRedisClient(node.test)
        #expect(redis.complete(["AUTH", try node.token(Role.admin.rules())]) == "+OK\r\n")
        let elements = (0..<300).map { "needle \($0) " + String(repeating: "x", count: 1000) }
        #expect(redis.complete(["RPUSH", "list"] + elements) == ":300\r\n")
        #expect(redis.complete(["HSET", "hash", "field", "needle"]) == ":1\r\n")
        try set("plain", "hay")
        let cutoff = try report(.cutoff).cutoff
        try set("other/a", "needle again")
        try set("new", "needle")
        let work = GrepJob(GrepQuery("needle"), .delete, cutoff: cutoff)
        #expect(try report(.create(.grep(work), id: "j")).isNew)
        let job = try finish()
        #expect(job.state == .completed && job.counts == JobCounts(applied: 304))
        #expect(redis.complete(["EXISTS", "team/a", "list", "hash"]) == ":0\r\n")
        #expect(redis.complete(["EXISTS", "other/a", "new", "plain"]) == ":1\r\n")
        #expect(try !report(creation()).isNew && !node.test.hasOpenGreps)
        #expect(try node.admin.failure(of: .job(creation(.expire(.seconds(1))))) == .jobExists)
    }

    @Test(
        "a document that changes between the search and the command goes if it still matches",
        arguments: [false, true])
    func race(stillMatches: Bool) throws {
        var query = GrepQuery("needle")
        query.keyPrefix = Array("team/".utf8)
        for index in 0..<200 { try set(GrepvineKey("team/\(index)"), "needle") }
        _ = try report(.create(.grep(GrepJob(query, .delete)), id: "j"))
        // The next wake-up takes the hits and sends the commands.
        func waitingHit() -> GrepvineKey? {
            for case (_, let response?) in node.test.node.context.replies.components[.job] {
                if case .hits(let batch) = response, let hit = batch.hits.first { return hit.key }
            }
            return nil
        }
        try run { waitingHit() != nil }
        let key = try #require(waitingHit())
        try set(key, stillMatches ? "needle again" : "hay")
        let counts = stillMatches ? JobCounts(applied: 201) : JobCounts(applied: 200, skipped: 1)
        #expect(try finish().counts == counts)
        #expect(try node.text(of: key) == (stillMatches ? nil : "hay"))
    }

    @Test(
        "a job deletes what its target selects, and repeats no part for an unreadable value",
        arguments: [
            (.values, ["e/plain", "e/zlib"]), (.rawValues, ["e/plain"]), (.keys, ["e/needle"]),
            (.unreadableValues, ["e/xz"]),
        ] as [(GrepQuery.Target, [String])])
    func targets(_ target: GrepQuery.Target, _ expected: [String]) throws {
        let values = [
            "e/plain": "needle", "e/needle": "hay", "e/zlib": EncodedSample.zlib,
            "e/xz": EncodedSample.xz,
        ]
        for (key, value) in values { try set(GrepvineKey(key), value) }
        var query = GrepQuery(target == .unreadableValues ? "" : "needle")
        query.target = target
        query.keyPrefix = Array("e/".utf8)
        _ = try report(.create(.grep(GrepJob(query, .delete)), id: "j"))
        let job = try finish()
        #expect(job.state == .completed && job.repeatedParts == 0)
        #expect(job.counts.unreadable == (target == .values ? 1 : 0))
        let deleted = try values.keys.filter { try node.text(of: GrepvineKey($0)) == nil }
        #expect(deleted.sorted() == expected)
    }

    @Test("a job stores its pattern once, and a compaction removes it", arguments: [false, true])
    func erasure(isCancelled: Bool) throws {
        _ = try report(.create(.grep(GrepJob(GrepQuery("ada@"), .delete)), id: "j"))
        #expect(try report(.show("j")).jobs.first?.subject == "ada@")
        if isCancelled { _ = try report(.cancel("j")) }
        #expect(try finish().subject.isEmpty && copies() == 1)
        let compaction = JobRequest.create(.compact([]), id: "c")
        #expect(try node.client(Self.team).failure(of: .job(compaction)) == .permissionDenied)
        _ = try report(compaction)
        _ = try finish()
        let job = try #require(report(.show("c")).jobs.first)
        #expect(job.state == .completed && job.errors.isEmpty && copies() == 0)
    }

    @Test("a compaction waits for an earlier deletion")
    func compactionAfterDeletion() throws {
        _ = try report(.create(.grep(GrepJob(GrepQuery("ada@"), .delete)), id: "j"))
        _ = try report(.create(.compact([]), id: "c"))
        try run { node.test.node.jobs.compaction != nil }
        #expect(try report(.show("j")).jobs.first?.state == .completed)
    }

    @Test("a compaction leaves no removed element in a live collection", arguments: [3, 100])
    func deadElements(count: Int) throws {
        let redis = TestRedisClient(node.test)
        #expect(redis.complete(["AUTH", try node.token(Role.admin.rules())]) == "+OK\r\n")
        let names = ["ada@"] + (0..<count).map { "bob\($0)" + String(repeating: "x", count: 999) }
        _ = redis.complete(["HSET", "hash"] + names.flatMap { [$0, "1"] })
        _ = redis.complete(["SADD", "tags"] + names)
        _ = redis.complete(["HSET", "changed"] + names.flatMap { [$0, "1"] })
        #expect(redis.complete(["SREM", "tags", "ada@"]) == ":1\r\n")
        #expect(redis.complete(["HDEL", "changed", "ada@"]) == ":1\r\n")
        _ = redis.complete(["ZADD", "set"] + names.flatMap { ["0", $0] })
        for name in names { _ = redis.complete(["XADD", "stream", "*", "name", name]) }
        #expect(
            redis.complete(["HPEXPIRE", "hash", "50", "FIELDS", "1", "ada@"]) == "*1\r\n:1\r\n")
        #expect(redis.complete(["ZREM", "set", "ada@"]) == ":1\r\n")
        #expect(redis.complete(["XTRIM", "stream", "MAXLEN", "\(count)"]) == ":1\r\n")
        node.test.advance(.milliseconds(100))
        _ = try report(.create(.compact([]), id: "j"))
        #expect(try finish().errors.isEmpty && copies() == 0)
        for command in [["HLEN", "hash"], ["ZLEXCOUNT", "set", "[b", "+"], ["XLEN", "stream"]] {
            #expect(redis.complete(command) == ":\(count)\r\n")
        }
    }

    @Test("an expiry job gives the matching documents a time to live")
    func expiry() throws {
        try set("plain", "hay")
        _ = try report(creation(.expire(.seconds(10))))
        #expect(try finish().counts.applied == 2 && node.text(of: "team/a") != nil)
        node.test.advance(.seconds(10))
        #expect(try node.text(of: "team/a") == nil && node.text(of: "plain") == "hay")
    }

    @Test("an incomplete search completes no part, and is reported as the node's error")
    func incompleteSearch() throws {
        // The limit is checked between slices of a scan, so one partition needs several.
        let hay = String(repeating: "hay\n", count: 10_000)
        for index in 0..<40 { try set(GrepvineKey("{a}\(index)"), hay) }
        node.test.node.context.reconfigure { $0.limits.maxSearchBytes = 1 }
        _ = try report(creation())
        var rounds = 0
        try run {
            rounds += 1
            return rounds > 500
        }
        let job = try #require(report(.show("j")).jobs.first)
        #expect(job.state == .running && job.errors.map(\.code) == ["incomplete"])
        #expect(job.errors.first?.worker == "n1")
        let text = PrometheusRenderer.text(node.test.node)
        #expect(text.contains("\ngrepvine_jobs_unfinished 1\n"))
        #expect(!text.contains("\ngrepvine_job_parts_waiting 0\n"))
        #expect(try report(.cancel("j")).jobs.first?.state == .cancelled)
        #expect(try finish().state == .cancelled)
    }

    @Test("a job changes only the keys that its creator may search and write (U1)")
    func scope() throws {
        try set("shared/a", "needle")
        let client = try node.client(Self.team + ["%R~shared/*"])
        let work = GrepJob(GrepQuery("needle"), .delete)
        let owner = try #require(report(.plan(.grep(work)), by: client).jobs.first).owner
        let foreseen = ["team/a", "shared/a"].compactMap { (key: GrepvineKey) in
            work.obstacle(to: GrepHit(key: key, version: .zero, matchingLines: 1), for: owner)
        }
        #expect(try report(.list).jobs.isEmpty && foreseen.count == 1)
        _ = try report(creation(), by: client)
        let job = try finish()
        #expect(job.counts == JobCounts(applied: 1, rejected: 1))
        #expect(job.errors.map(\.message) == foreseen.map(\.message))
        let left = try ["team/a", "shared/a", "other/a"].map {
            try node.text(of: GrepvineKey($0)) != nil
        }
        #expect(left == [false, true, true])
        for rules in [Role.read.rules(), Self.team + ["-del"], Self.team + ["-grep"]] {
            #expect(try node.client(rules).failure(of: .job(creation())) == .permissionDenied)
        }
    }

    @Test(
        "a job fails when its creator loses a right (U2)",
        arguments: [["off"], ["-del"], ["resetkeys", "~other/*"]])
    func revocation(rules: [String]) throws {
        try node.change(.setUser(name: "ann", rules: ["on"] + Self.team, mustBeNew: true))
        let client = TestRPCClient(node.test, certificate: .user("ann"))
        try client.logIn()
        // A limit on the search keeps the job from finishing first.
        let limit = node.test.node.context.limits.maxConcurrentGreps
        node.test.node.context.reconfigure { $0.limits.maxConcurrentGreps = 0 }
        _ = try report(creation(), by: client)
        try node.change(.setUser(name: "ann", rules: rules, mustBeNew: false))
        node.test.node.context.reconfigure { $0.limits.maxConcurrentGreps = limit }
        let job = try finish()
        #expect(job.state == .failed && job.errors.last?.code == "permission-denied")
        #expect(try node.text(of: "team/a") != nil && node.text(of: "other/a") != nil)
    }

    @Test("users reach only their own jobs, and cannot claim the parts of the nodes (U1)")
    func visibility() throws {
        let owner = try node.client(Self.team)
        let other = try node.client(Self.team)
        _ = try report(creation(), by: owner)
        let listed = try [owner, other, node.admin].map { try report(.list, by: $0).jobs.count }
        #expect(listed == [1, 0, 1])
        for request in [JobRequest.show("j"), .cancel("j"), .claim("j", worker: "w")] {
            #expect(try other.failure(of: .job(request)) == .unknownJob)
        }
        #expect(try other.failure(of: .job(creation())) == .jobExists)
        #expect(try owner.failure(of: .job(.claim("j", worker: "w"))) == .badRequest)
    }

    @Test("a job that could not run as asked is refused")
    func validation() throws {
        var limited = GrepQuery("needle")
        limited.limit = 1
        let invalid = [
            GrepJob(limited, .delete), GrepJob(GrepQuery("needle"), .expire(.zero)),
            GrepJob(GrepQuery("needle"), .delete, cutoff: HybridTimestamp(rawValue: .max)),
            GrepJob(GrepQuery("("), .delete),
        ]
        let codes = try invalid.map {
            try node.admin.failure(of: .job(.create(.grep($0), id: nil)))
        }
        #expect(codes == [.badRequest, .badRequest, .badRequest, .badPattern])
        #expect(try report(.list).jobs.isEmpty)
    }

    @Test("a pattern with an empty alternative is refused, unless more must match")
    func emptyAlternative() throws {
        for pattern in ["a|", "a||b", "(?:a)|(?:)", "^(?:(?:)|(?:a))$"] {
            let request = JobRequest.create(.grep(GrepJob(GrepQuery(pattern), .delete)), id: nil)
            #expect(try node.admin.failure(of: .job(request)) == .badPattern)
        }
        _ = try report(.create(.grep(GrepJob(GrepQuery("a(b|)"), .delete)), id: nil))
    }

    @Test("an empty pattern is refused, unless another condition selects the keys")
    func emptyPattern() throws {
        func request(_ configure: (inout GrepQuery) -> Void) -> JobRequest {
            var query = GrepQuery("")
            configure(&query)
            return .create(.grep(GrepJob(query, .delete)), id: nil)
        }
        let refused = [
            request { _ in }, request { $0 = .listingKeys() }, request { $0.target = .keys },
            request {
                $0.database = 1
                $0.keyPrefix = Array("@db1/".utf8)
            },
        ]
        for request in refused { #expect(try node.admin.failure(of: .job(request)) == .badPattern) }
        _ = try report(request { $0.keyPrefix = Array("tmp/".utf8) })
        _ = try report(request { $0.filter.jsonPath = "$.age > 3" })
        _ = try report(
            request {
                $0.target = .unreadableValues
                $0.output = .keys
            })
    }

    @Test("reading the records of jobs does not count as a client's command")
    func listingIsNotCounted() throws {
        _ = try report(creation())
        _ = try finish()
        let before = node.test.node.context.metrics.atomicCommands
        _ = try report(.list)
        let after = node.test.node.context.metrics.atomicCommands
        #expect(after == before)
    }

    @Test("a job continues and is listed again after the index has been lost")
    func lostIndex() throws {
        _ = try report(creation())
        try run { node.test.node.jobs.unfinished == ["j"] }
        var isRemoved = false
        node.test.change { node in
            node.jobs.updateRecord(JobIndex.recordName, node.context) {
                (index: inout JobIndex?, _) in
                index = nil
            } then: { _, _ in
                isRemoved = true
            }
            node.stepJobs()
        }
        try run { isRemoved }
        #expect(try finish().state == .completed)
        #expect(try report(.list).jobs.map(\.id) == ["j"])
    }

    @Test(
        "the failure of a repeated update is definite only if its first write has certainly failed",
        arguments: [false, true])
    func repeatedUpdate(isFirstDefinite: Bool) {
        var jobs = JobCoordinator()
        var reported: GrepvineError?
        let context = node.test.node.context
        jobs.updateRecord(JobIndex.recordName, context) { (index: inout JobIndex?, _) in
            index = JobIndex()
        } then: { result, _ in
            if case .failure(let failure) = result { reported = failure }
        }
        let responses: [Response] = [
            .entry(nil), .failure(GrepvineError(.conflict, "lost", isDefinite: isFirstDefinite)),
            .failure(.notApplied(.unavailable, "no quorum")),
        ]
        for response in responses { jobs.receive(response, to: jobs.lastRequestNumber) }
        #expect(reported?.code == .unavailable && reported?.isDefinite == isFirstDefinite)
    }

    @Test("a listing counts the jobs that it reads towards the limit on pending requests")
    func listingLimit() throws {
        _ = try report(creation())
        _ = try finish()
        let numbers = (1..<JobCoordinator.maxPendingRequests).map { UInt64.max - UInt64($0) }
        for number in numbers { node.test.node.jobs.continuations[number] = { _, _ in } }
        #expect(try node.admin.failure(of: .job(.list)) == .overloaded)
        for number in numbers { node.test.node.jobs.continuations[number] = nil }
        #expect(try report(.list).jobs.count == 1)
    }

    @Test("a node without unfinished jobs sends no requests")
    func idle() throws {
        _ = try report(creation())
        _ = try finish()
        node.test.advance(.seconds(1))
        let before = node.test.node.jobs.lastRequestNumber
        node.test.advance(.seconds(30))
        let after = node.test.node.jobs.lastRequestNumber
        #expect(after == before)
    }
}
