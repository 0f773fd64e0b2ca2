import GrepvineDistCore
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("The stats command")
struct StatisticsCommandTests {
    @Test("stats prints the totals of each type, as a table or as JSON")
    func output() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "a/1", "one", "--type", "text", "--ttl", "1h")
        _ = await node.run("set", "a/2", "{}", "--type", "json")
        _ = await node.run("set", "b", "other")
        let run = await node.run("stats", "a/")
        #expect(run.code == .success && run.errors == "")
        #expect(
            run.output == """
                type   keys  expiring  bytes
                json      1         0      5
                text      1         1      6
                total     2         1     11

                """)
        let json = await node.run("stats", "--json").output
        #expect(json.contains(#""reasons":[],"keys":3,"expiring_keys":1,"bytes":17,"#))
    }

    @Test("top prints once off a terminal, as tables or as JSON")
    func top() async throws {
        let node = try SingleNodeFixture()
        for key in ["a/b:1", "a/b:1", "a/c", "z"] { _ = await node.run("set", .init(key), "one") }
        let run = await node.run("top")
        #expect(run.code == .success && run.output.contains("50.0%"))
        let json = await node.run("top", "--json", "--prefix", "a/", "--limit", "1").output
        #expect(json.hasPrefix(#"{"complete":true,"hot":[{"key":"a/b:1","#))
        #expect(json.contains(#""bytes":8}],"prefixes":[{"prefix":"a/b:","keys":1,"bytes":8}]"#))
    }

    @Test("incomplete totals come with a warning")
    func warning() {
        var statistics = PrefixStatistics()
        #expect(statistics.warning == nil)
        statistics.missingPartitions = 3
        statistics.reasons = [.unreachable]
        #expect(
            statistics.warning
                == "incomplete: 3 of 1024 partitions not counted: too few replicas are reachable")
    }
}
