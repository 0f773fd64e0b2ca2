import GrepvineDistCore
import Testing

@testable import GrepvineSimulation

@Suite("The checker of greps at QUORUM")
struct QuorumGrepCheckerTests {
    @Test(
        "the version of a Paxos round holds the value of one of its exchanges",
        arguments: [
            (["red"], true, true), (["blue"], false, false), (["red", "dark red"], true, true),
            (["red", "blue"], true, false), (["blue", "red"], true, false),
            (["blue", "green"], false, false),
        ])
    func exchanges(_ values: [String], mayFind: Bool, mustFind: Bool) {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 5), origin: 1)
        let time = GrepvineTime(milliseconds: 1000)
        let query = GrepQuery("red")
        var checker = QuorumGrepChecker()
        for (call, value) in values.enumerated() {
            checker.invoke(.init(.exchange(Array(value.utf8)), "k", .quorum), call)
            checker.complete(call, of: "k", .exchanged(nil, version))
        }
        let start = QuorumGrepChecker.Start(time: time, committed: ["k": version])
        let hit = GrepHit(key: "k", version: version, matchingLines: 1)
        #expect((checker.fault(of: hit, query, start, skew: .zero) == nil) == mayFind)
        #expect(checker.mustFind("k", query, start, end: time) == mustFind)
    }
}
