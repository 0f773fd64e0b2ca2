import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("The bench command")
struct BenchTests {
    @Test("benchmark keys are distinct hex strings")
    func keys() {
        #expect(Set((0..<50_000).map(BenchKey.key)).count == 50_000)
        #expect(BenchKey.key(3).bytes.allSatisfy { "0123456789abcdef".utf8.contains($0) })
    }

    @Test("the default load is a quarter of the slower mode's throughput, and never zero")
    func defaultLoad() {
        #expect(BenchSchedule.rate(below: [24_000, 40_000]) == 6000)
        #expect(BenchSchedule.rate(below: [40_000, 24_000]) == 6000)
        #expect(BenchSchedule.rate(below: [0.2, 9]) == 1)
    }

    @Test("a schedule offers its rate in whole bursts, and in one at least")
    func bursts() {
        let schedule = BenchSchedule(rate: 8000, calls: 16, duration: 251_000_000)
        #expect(schedule.interval == 2_000_000 && schedule.bursts == 125)
        #expect(BenchSchedule(rate: 1, calls: 50, duration: 250_000_000).bursts == 1)
    }

    @Test("a stall counts against later bursts until they have caught up")
    func backlog() {
        var schedule = BenchSchedule(rate: 1_000_000, calls: 1, duration: 1_000_000)
        let backlogs = ([200, 3000, 200, 200, 200, 1100] as [Int64]).map { duration in
            schedule.recordBurst(lasting: duration)
            return schedule.backlog
        }
        #expect(backlogs == [0, 2000, 1200, 400, 0, 100])
    }

    @Test("a spread has the median, the extremes and half of the interquartile range")
    func spread() {
        let spread = BenchSpread([110, 900, 100, 90, 10, 95, 105])
        #expect([spread.lowest, spread.median, spread.highest] == [10, 100, 900])
        #expect(spread.deviation == 0.1)
        #expect(BenchSpread([30, 10]).median == 20 && BenchSpread([7]).deviation == 0)
    }

    /// Returns a result whose rounds last a second, each with some calls of the same latency.
    private func result(_ mode: BenchMode, rate: Int? = nil, _ rounds: [(Int, Int64)])
        -> BenchResult
    {
        let rounds = rounds.map { calls, microseconds in
            var round = BenchRoundMeasurements()
            round.latencies.record(microseconds * 1000, times: calls)
            round.elapsed = 1_000_000_000
            return round
        }
        return BenchResult(mode: mode, rate: rate, rounds: rounds)
    }

    private func report(_ results: [BenchResult]) -> BenchReport {
        BenchReport(
            environment: BenchEnvironment(commit: "abc", isOptimised: true, machine: "2 cores"),
            nodes: ["a", "b"], proxy: "a", proxyShare: 60, workload: "10",
            rows: [BenchReport.Row(operation: .get, calls: 4, results: results)])
    }

    @Test("the table takes throughput from the closed loop, and latency from the equal load")
    func table() {
        let report = report([
            result(.proxy, [(18_000, 900), (20_000, 900), (22_000, 900)]),
            result(.direct, [(30_000, 800), (30_000, 800), (30_000, 800)]),
            result(.proxy, rate: 5000, [(5000, 100), (5000, 100), (5000, 100)]),
            result(.direct, rate: 5000, [(5000, 75), (5000, 45), (5000, 60)]),
        ])
        #expect(
            report.text == """
                build: grepvine \(ServerVersion.version) (commit abc), optimised
                host:  2 cores
                nodes: 2 (a, b)
                proxy: a, which owns 60 % of the keys
                keys:  10

                test  calls      proxy/s     direct/s  ratio
                get       4  20,000 ±10%  30,000  ±0%   1.50

                test  calls  load/s  proxy p50       p95  p99  direct p50      p95  p99  p95 change
                get       4   5,000        100  100  ±0%  100          60  60 ±25%   60        -40%

                Medians of 3 rounds ± half the interquartile range. Latency is in µs, at load/s.

                """)
        #expect(report.failures.isEmpty && report.overloads.isEmpty)
    }

    @Test("figures whose spreads overlap have no difference")
    func overlap() {
        let report = report([
            result(.proxy, [(100, 20), (200, 100), (300, 270)]),
            result(.direct, [(200, 10), (250, 108), (300, 230)]),
        ])
        let rows = report.text.split(separator: "\n").filter { $0.hasPrefix("get") }
        #expect(rows.count == 2 && rows.allSatisfy { $0.hasSuffix("no difference") })
    }

    @Test("a report describes this machine, and warns of a debug build")
    func environment() {
        var environment = BenchEnvironment(commit: "abc")
        #expect(environment.machine.contains(/\d+ cores?, Linux \d/))
        environment.isOptimised = false
        #expect(environment.warnings.count == 1 && environment.text.contains("abc), debug\n"))
        environment.isOptimised = true
        #expect(environment.warnings.isEmpty)
    }

    @Test("a failed call in any round and a load that was not reached are reported")
    func warnings() {
        var rounds = result(.direct, [(40, 1), (50, 1), (60, 1)]).rounds
        rounds[0].record(.error("timed out"), latency: 1)
        let report = report([BenchResult(mode: .direct, rate: 100, rounds: rounds)])
        let name = "get, 4 concurrent calls, direct: "
        #expect(
            report.failures == [name + "1 error, 0 misses, 0 wrong values; first error: timed out"]
        )
        #expect(report.overloads == [name + "reached only 50 of 100 calls/s"])
    }

    @Test("each number of calls gets a closed loop, and then one load for both modes", .long)
    func comparison() async throws {
        let node = try SingleNodeFixture()
        let run = await node.run(
            "bench", "--keys=20", "--clients=2,3", "--rounds=1", "--test=get", "--json")
        #expect(run.code == .success, "\(run.errors)")
        let results = run.output.matches(
            of: /"clients":(\d+),"mode":"(\w+)","offered_per_second":(\w+)/)
        try #require(results.map { String($0.1) }.joined() == "22223333")
        #expect(results.prefix(4).map { String($0.2) } == ["proxy", "direct", "proxy", "direct"])
        let loads = results.map { Int($0.3) }
        #expect(loads[0] == nil && loads[1] == nil && loads[2] != nil && loads[2] == loads[3])
        #expect(run.output.contains(#""proxy_share_percent":100"#))
    }

    @Test("a run keeps to its rate, deletes its keys, and counts missing keys", .long)
    func run() async throws {
        let node = try SingleNodeFixture()
        func bench(_ flag: RawArgument) async -> ToolRun {
            await node.run(
                "bench", "--keys=20", "--clients=3", "--seconds=1", "--rounds=1", "--test=get",
                "--mode=proxy", "--rate=50", "--json", flag)
        }
        let run = await bench("--no-keep-keys")
        #expect(run.code == .success, "\(run.errors)")
        let count = run.output.firstMatch(of: /"operations":(\d+)/).flatMap { Int($0.1) }
        #expect((1...50).contains(try #require(count)))
        #expect(await node.run("keys", "-c").output == "0\n")
        #expect(await bench("--skip-load").code == .negative)
    }

    @Test(
        "each round deletes each key once",
        .long, arguments: ["--mode=proxy", "--rate=60"])
    func deletes(load: String) async throws {
        let node = try SingleNodeFixture()
        let run = await node.run(
            "bench", "--keys=7", "--clients=3", "--seconds=60", "--rounds=2", "--test=delete",
            "--json", RawArgument(load))
        #expect(run.code == .success, "\(run.errors)")
        #expect(run.output.contains(#""operations":14,"#))
    }

    @Test("a run leaves other keys alone, also under its prefix", .long, arguments: ["", "shop:"])
    func otherKeys(prefix: String) async throws {
        let node = try SingleNodeFixture()
        let keys = [BenchKey.counter(1), BenchKey.key(1)].map { RawArgument(prefix + "\($0)") }
        for key in keys { #expect(await node.run("set", key, "1000").code == .success) }
        let run = await node.run(
            "bench", "--keys=3", "--clients=1", "--seconds=1", "--rounds=1", "--test=incr",
            "--mode=proxy", RawArgument("--prefix=" + prefix))
        #expect(run.code == .success, "\(run.errors)")
        for key in keys { #expect(await node.run("get", key).output.hasPrefix("1000")) }
    }
}
