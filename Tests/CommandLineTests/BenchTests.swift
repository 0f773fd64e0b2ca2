import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineTools
@testable import grepvine

@Suite("The bench command")
struct BenchTests {
    @Test("benchmark keys are distinct hex strings and are drawn uniformly")
    func keys() {
        #expect(Set((0..<50_000).map(BenchKey.key)).count == 50_000)
        #expect(BenchKey.key(3).bytes.allSatisfy { "0123456789abcdef".utf8.contains($0) })
        var draws = KeySequence.uniform(over: 10, seed: 1)
        var counts = [Int](repeating: 0, count: 10)
        for _ in 0..<10_000 { counts[draws.next()] += 1 }
        #expect(counts.allSatisfy { (850...1150).contains($0) })
        var each = KeySequence.each(of: 3)
        #expect([each.next(), each.next(), each.next()] == [0, 1, 2])
        #expect(each.remaining == 0)
    }

    @Test("a batch encodes the commands that a Redis client would send")
    func batch() {
        var keys = KeySequence.each(of: 2)
        let batch = BenchPipelineBuffer(.set, capacity: 4, valueSize: 20)
        let text = String(decoding: batch.fill(2, from: &keys), as: UTF8.self)
        let first = "\(BenchKey.key(0))"
        let second = "\(BenchKey.key(1))"
        #expect(
            text
                == [first, second].map {
                    "*3\r\n$3\r\nSET\r\n$16\r\n\($0)\r\n$20\r\n\($0)vvvv\r\n"
                }.joined())
        #expect(String(decoding: batch.key(of: 1), as: UTF8.self) == second)
        var one = KeySequence.each(of: 1)
        let reads = BenchPipelineBuffer(.get, capacity: 1, valueSize: 20)
        let get = String(decoding: reads.fill(1, from: &one), as: UTF8.self)
        #expect(get == "*2\r\n$3\r\nGET\r\n$16\r\n\(first)\r\n")
        withExtendedLifetime((batch, reads)) {}
    }

    @Test(
        "the reply scanner classifies RESP replies",
        arguments: [
            ("$3\r\nabc\r\n+OK", .expected(9)), ("$3\r\nabc\r", .incomplete),
            ("$3\r\nabcd\r\n", .malformed),
            ("$-1\r\n", .miss(5)), ("_\r\n", .miss(3)), ("$4\r\nabcd\r\n", .unexpected(10)),
            ("$4\r\nab", .incomplete), ("-ERR no\r\n", .unexpected(9)), ("-ERR", .incomplete),
            ("$x\r\n", .malformed), ("\n", .malformed), ("x\r\n", .malformed),
            ("$99999999999999999999\r\n", .malformed), ("", .incomplete),
            ("+OK\r\n", .unexpected(5)),
        ] as [(String, BenchReplyScanner.Reply)])
    func replies(text: String, expected: BenchReplyScanner.Reply) {
        let scanner = BenchReplyScanner(.get, valueSize: 3)
        let reply = Array(text.utf8).withUnsafeBytes { scanner.reply(in: $0) }
        #expect(reply == expected)
    }

    @Test("benchmarking a correct server reports no errors", .long)
    func measures() async throws {
        let server = try FakeRedisServer()
        defer { server.stop() }
        let run = await bench(server, ["--test", "get", "--pipeline", "16"])
        #expect(run.code == .success, "\(run.errors)")
        let rows = run.output.split(separator: "\n").dropFirst().map { $0.split(separator: " ") }
        #expect(rows.map { $0.prefix(2) } == [["get", "16"]])
        #expect(rows.allSatisfy { $0.suffix(3) == ["0", "0", "0"] && $0[2] != "0" })
    }

    @Test(
        "a benchmark deletes its keys unless --keep-keys is given",
        arguments: [([], 0), (["--keep-keys"], 200)] as [([String], Int)])
    func deletesKeys(flags: [String], left: Int) async throws {
        let server = try FakeRedisServer()
        defer { server.stop() }
        let run = await bench(server, ["--test", "get"] + flags)
        #expect(run.code == .success, "\(run.errors)")
        #expect(server.keyCount == left)
    }

    @Test("several servers are measured in turn and compared with the first", .long)
    func compares() async throws {
        let servers = try (0..<2).map { _ in try FakeRedisServer() }
        defer { for server in servers { server.stop() } }
        let addresses = servers.map { "127.0.0.1:\($0.port)" }
        let argv = [
            "bench", "--resp", addresses.joined(separator: ","), "--clients", "3", "--keys", "200",
            "--seconds", "1", "--rounds", "1", "--test", "get",
        ]
        let run = await ToolRun(argv)
        #expect(run.code == .success, "\(run.errors)")
        let rows = run.output.split(separator: "\n").dropFirst().map { $0.split(separator: " ") }
        #expect(rows.map { String($0[0]) } == addresses)
        #expect(rows.map { $0[2] } == ["get", "get"])
        #expect(rows[0][1] == "1.00")
        #expect(rows[1][1].contains(".") && rows[1][1] != "0.00")
        let refused = await ToolRun(argv + ["--server-pid", "1"])
        #expect(refused.code == .failure)
        #expect(refused.errors.contains("1 processes, but --resp lists 2 servers"))
    }

    @Test(
        "the load generator counts misses, errors and wrong values from a faulty server",
        arguments: [
            (nil, []), (FakeRedisServer.Fault.missingValues, [200, 0, 0]),
            (.readErrors, [0, 200, 0]),
            (.wrongValues, [0, 0, 50]),
        ] as [(FakeRedisServer.Fault?, [Int])])
    func detectsFaults(_ fault: FakeRedisServer.Fault?, expected: [Int]) throws {
        let server = try FakeRedisServer(fault)
        defer { server.stop() }
        let generator = try connected(to: server)
        var keys = KeySequence.each(of: 200)
        let written = try generator.run(
            LoadGenerator.RoundOptions(operation: .set, pipeline: 4, valueSize: 64), keys: &keys)
        #expect(written.operations == 200)
        #expect(written.errors == 0)
        keys = .each(of: 200)
        let read = try generator.run(
            LoadGenerator.RoundOptions(operation: .get, pipeline: 4, valueSize: 64), keys: &keys)
        #expect(read.operations == 200)
        #expect(
            [read.misses, read.errors, read.wrongValues] == (fault == nil ? [0, 0, 0] : expected))
    }

    @Test("an open-loop run does not exceed the requested rate")
    func openLoop() throws {
        let server = try FakeRedisServer(.missingValues)
        defer { server.stop() }
        var keys = KeySequence.each(of: 200)
        let round = try connected(to: server).run(
            LoadGenerator.RoundOptions(
                operation: .get, pipeline: 4, valueSize: 64, rate: 1000,
                duration: .seconds(120)),
            keys: &keys)
        #expect(round.operations == 200)
        #expect(round.elapsed >= 199_000_000)
    }

    @Test("benchmarking a stopped server exits as unreachable")
    func unreachable() async throws {
        let server = try FakeRedisServer()
        server.stop()
        let run = await bench(server, [])
        #expect(run.code == .unreachable)
        #expect(run.output == "")
    }

    @Test("increments are refused with --resp before any key is loaded")
    func refusesIncrements() async throws {
        let server = try FakeRedisServer()
        defer { server.stop() }
        let run = await bench(server, ["--test", "get,incr", "--keep-keys"])
        #expect(run.code == .failure)
        #expect(run.errors.contains("--test incr cannot be used with --resp"))
        #expect(server.keyCount == 0)
    }

    private func connected(to server: FakeRedisServer) throws -> LoadGenerator {
        try .connected(
            to: Address(host: "127.0.0.1", port: server.port), connections: 3,
            timeout: .seconds(120))
    }

    private func bench(_ server: FakeRedisServer, _ argv: [String]) async -> ToolRun {
        await ToolRun(
            [
                "bench", "--resp", "127.0.0.1:\(server.port)", "--clients", "3", "--keys", "200",
                "--seconds", "1", "--rounds", "1",
            ] + argv)
    }
}
