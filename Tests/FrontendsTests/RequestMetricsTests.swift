import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Metrics of requests")
struct RequestMetricsTests {
    /// Returns `count/timed count/nanoseconds` of each operation that has been used.
    private func summary(_ metrics: OperationMetrics) -> [String: String] {
        Dictionary(
            uniqueKeysWithValues: metrics.series.map {
                ($0.operation, "\($0.count)/\($0.latency.count)/\($0.latency.sum)")
            })
    }

    private func summary(_ test: TestNode) -> [String: String] { summary(test.metrics.operations) }

    private func errors(_ test: TestNode) -> [String: UInt64] {
        Dictionary(
            uniqueKeysWithValues: test.metrics.operations.errorCounts.filter { $0.count > 0 }
                .map { ("\($0.frontend.label) \($0.code)", $0.count) })
    }

    private func pipeline(_ lines: [String]) -> [UInt8] {
        lines.flatMap { TestRedisClient.command($0.split(separator: " ").map(String.init)) }
    }

    @Test("each command of a pipeline counts once, with the time until its reply is written")
    func local() throws {
        let client = TestRedisClient(TestNode())
        client.writeDelay = .microseconds(3)
        let round = ["SET k v", "GET k", "PING", "GET absent", "INCR n", "MGET k k absent"]
        _ = client.send(pipeline(Array(repeatElement(round, count: 10).joined())))
        let each = "10/10/30000"
        #expect(
            summary(client.test) == [
                "set": each, "get": "20/20/60000", "ping": each, "incr": each, "mget": each,
            ])
        let samples = client.test.samples
        let get = #"{frontend="redis",operation="get""#
        #expect(samples["request_duration_seconds_bucket\(get),le=\"0.000002\"}"] == "0")
        #expect(samples["request_duration_seconds_bucket\(get),le=\"0.000004\"}"] == "20")
        #expect(samples["request_duration_seconds_bucket\(get),le=\"+Inf\"}"] == "20")
        #expect(samples["request_duration_seconds_sum\(get)}"] == "0.00006")
        #expect(samples["operations_total\(get)}"] == "20")
        #expect(samples["keyspace_hits_total"] == "30" && samples["keyspace_misses_total"] == "20")
        let info = try #require(try client.value("INFO all").text)
        #expect(info.contains("keyspace_hits:30\r\nkeyspace_misses:20\r\n"))
        #expect(info.contains("cmdstat_get:calls=20,usec=60,usec_per_call=3.0,"))
    }

    @Test("CONFIG RESETSTAT resets LATENCY HISTOGRAM but not the Prometheus metrics")
    func reset() throws {
        let client = TestRedisClient(TestNode())
        _ = client.send(pipeline(["GET k", "GET k"]))
        _ = client.call("CONFIG", "RESETSTAT")
        client.writeDelay = .microseconds(5)
        _ = client.call("GET", "k")
        let histogram = try #require(
            try client.value("LATENCY HISTOGRAM get").elements?[1].elements)
        #expect(histogram[1] == .integer(1) && histogram[3].elements == [.integer(8), .integer(1)])
        #expect(summary(client.test)["get"] == "3/3/5000")
    }

    @Test("a command's latency includes the wait for replicas and for earlier replies")
    func replicated() {
        let cluster = ThreeNodeCluster()
        _ = cluster.client.send(pipeline(["SET a 1", "SET b 2", "GET c", "PING"]))
        #expect(summary(cluster.nodes[0]).isEmpty)
        cluster.advance(.microseconds(300))
        _ = cluster.call([])
        #expect(
            summary(cluster.nodes[0]) == [
                "set": "2/2/600000", "get": "1/1/300000", "ping": "1/1/300000",
            ])
        let samples = cluster.nodes[0].samples
        #expect(samples[#"replica_round_trip_seconds_sum{peer="n3"}"#] == "0.0003")
        #expect(samples[#"replica_round_trip_seconds_count{peer="n2"}"#] == "2")
    }

    @Test("reads that share one request to the replicas are each a hit or a miss")
    func sharedReads() {
        let cluster = ThreeNodeCluster()
        _ = cluster.call([["SET", "k", "v"]])
        _ = cluster.call(Array(repeating: ["GET", "k"], count: 5))
        _ = cluster.call(Array(repeating: ["GET", "absent"], count: 4))
        let samples = cluster.nodes[0].samples
        #expect(samples["keyspace_hits_total"] == "5" && samples["keyspace_misses_total"] == "4")
    }

    @Test("a command with more keys than the reply queue holds counts once")
    func manyKeys() {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["MGET"] + (0..<3000).map { "k\($0)" })
        #expect(summary(client.test) == ["mget": "1/1/0"])
    }

    @Test("blocking commands and greps are counted but not timed")
    func waiting() {
        let client = TestRedisClient(TestNode())
        #expect(client.send(pipeline(["BLPOP list 1", "PING"])) == "")
        client.test.advance(.seconds(2))
        #expect(client.proceed() + client.proceed() == "*-1\r\n+PONG\r\n")
        _ = client.complete(["GREP", "needle"])
        #expect(summary(client.test) == ["blpop": "1/0/0", "ping": "1/1/0", "grep": "1/0/0"])
        let samples = client.test.samples
        #expect(!samples.keys.contains { $0.contains("seconds") && $0.contains("blpop") })
        #expect(samples["grep_duration_seconds_count"] == "1")
    }

    @Test("errors count by code, and a client cannot create a label")
    func redisErrors() {
        let client = TestRedisClient(TestNode())
        for line in ["LPUSH list a", "GET list", "INCR list", "NOSUCH", "GET", "EVALSHA 0 0"] {
            _ = client.complete(line.split(separator: " ").map(String.init))
        }
        _ = client.complete(["EVAL", "return redis.error_reply('MINE mine')", "0"])
        _ = client.send(pipeline(["INCR n", "NOSUCH"]))
        #expect(
            errors(client.test) == [
                "redis wrong-type": 2, "redis command-error": 4, "redis no-script": 1,
            ])
        #expect(summary(client.test).keys.sorted() == ["eval", "evalsha", "get", "incr", "lpush"])
    }

    @Test("a failed write has the code of its failure, and is timed")
    func failure() {
        let cluster = ThreeNodeCluster()
        cluster.isolated = [1, 2]
        _ = cluster.call([["SET", "k", "v"]])
        cluster.advance(.seconds(6))
        #expect(cluster.client.proceed().hasPrefix("-INDETERMINATE"))
        #expect(errors(cluster.nodes[0]) == ["redis timed-out": 1])
        #expect(summary(cluster.nodes[0]) == ["set": "1/1/6000000000"])
    }

    @Test("the number of error codes is bounded")
    func boundedCodes() {
        var metrics = OperationMetrics()
        for number in 0..<200 { metrics.recordErrors(.rpc, code: "code\(number)", count: 1) }
        let counts = metrics.errorCounts.filter { $0.frontend == .rpc }
        #expect(counts.count == 65 && counts.map(\.count).reduce(0, +) == 200)
    }

    @Test("a reply that waits for an fsync is timed until it is released")
    func withheld() {
        var answered = AnsweredRequests(.rpc) { RPCOperation.allCases[$0].name }
        var metrics = OperationMetrics()
        func at(_ nanoseconds: Int64) -> Instant { Instant(nanoseconds: nanoseconds) }
        answered.add(RPCOperation.set.rawValue, startedAt: at(10), count: 2)
        answered.record(in: &metrics, at: at(20), outputEnd: 100, durableEnd: 0)
        answered.add(RPCOperation.delete.rawValue, startedAt: at(30))
        answered.record(in: &metrics, at: at(50), outputEnd: 150, durableEnd: 100)
        #expect(summary(metrics) == ["set": "2/2/80"] && !answered.isEmpty)
        answered.record(in: &metrics, at: at(90), outputEnd: 150, durableEnd: 150)
        #expect(summary(metrics) == ["set": "2/2/80", "delete": "1/1/60"] && answered.isEmpty)
    }

    @Test("RPC requests count by kind, and each item of a direct batch counts")
    func rpc() throws {
        let client = TestRPCClient(TestNode())
        try client.logIn()
        _ = try client.call(.set("k", value: [1], .bytes, .never, nil))
        _ = try client.call(.get("k", nil))
        #expect(try client.failure(of: .grepNext(stream: 1)) == .unknownStream)
        let keys = (0..<5).flatMap { [UInt8($0), 0, 0, 0, 0, 0, 0, 0, 1, 0, UInt8(ascii: "k")] }
        _ = client.send(.readBatch, keys)
        _ = client.send(.versionBatch, keys)
        #expect(
            summary(client.test) == [
                "set": "1/1/0", "get": "1/1/0", "grepNext": "1/0/0", "directGet": "5/5/0",
            ])
        #expect(errors(client.test) == ["rpc unknown-stream": 1])
    }

    @Test("RPC requests keep their own start times when their numbers collide")
    func collisions() {
        var timers = RPCRequestTimers()
        var answered = AnsweredRequests(.rpc) { RPCOperation.allCases[$0].name }
        var metrics = OperationMetrics()
        timers.start(.invalidations, 1, at: Instant(nanoseconds: 1))
        timers.start(.get, 257, at: Instant(nanoseconds: 10))
        timers.start(.set, 513, at: Instant(nanoseconds: 30))
        for number: UInt64 in [513, 1, 257, 257] { timers.stop(number, .entry(nil), in: &answered) }
        answered.record(in: &metrics, at: Instant(nanoseconds: 100))
        #expect(summary(metrics) == ["invalidations": "1/0/0", "get": "1/1/90", "set": "1/1/70"])
    }

    @Test("an HTTP request is timed from the end of its body, and probes and misses are no errors")
    func http() {
        let client = TestHTTPClient(TestNode())
        client.feed(Array("PUT /v1/keys/k HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na".utf8))
        client.test.advance(.seconds(1))
        _ = client.send("b")
        let targets = ["/v1/keys/k", "/v1/keys/absent", "/livez", "/mine", "/v1/keys/k?x=1"]
        #expect(targets.map { client.get($0).status } == [200, 404, 200, 404, 400])
        #expect(client.get("/v1/grep?pattern=a").status == 200)
        #expect(summary(client.test) == ["putKey": "1/1/0", "getKey": "3/3/0", "grep": "1/0/0"])
        #expect(errors(client.test) == ["http bad-request": 1])
    }

    @Test("a batch of documents is timed until the runtime has finished its turn")
    func ingest() {
        let fixture = IngestFixture(TestNode())
        let test = fixture.nodes[0]
        let start = fixture.nodes[0].now.instant
        #expect(fixture.post("key=id", IngestFixture.lines(0..<3)).status == 200)
        test.node.metrics.ingest.recordFinishedBatches(at: start + .microseconds(70))
        let samples = test.samples
        #expect(samples["ingest_duration_seconds_count"] == "1")
        #expect(samples["ingest_duration_seconds_sum"] == "0.00007")
    }
}
