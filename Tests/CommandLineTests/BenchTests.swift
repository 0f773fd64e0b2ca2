import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineTools
@testable import grepvine

@Suite("The bench command")
struct BenchTests {
    @Test("benchmark keys are distinct hex strings")
    func keys() {
        #expect(Set((0..<50_000).map(BenchKey.key)).count == 50_000)
        #expect(BenchKey.key(3).bytes.allSatisfy { "0123456789abcdef".utf8.contains($0) })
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
