import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Gaps depend on no clock, and on no assumed repair (rule F4)", .long)
struct FeedCompletenessTests {
    @Test(
        "a restart of all nodes is one gap, wherever the clocks have moved",
        arguments: [-10, 0, 10], [false, true])
    func blackout(seconds: Int, lacksPosition: Bool) {
        let feed = FeedCluster()
        if lacksPosition { feed.disconnect(2) }
        let cursor = feed.close(feed.open())
        feed.set("missed", "v")
        feed.stepClocks(by: .seconds(seconds))
        for node in 0..<3 { feed.restart(node) }
        let reader = feed.open(.cursor(cursor))
        feed.run(for: .seconds(2))
        #expect(reader.lines.prefix(1) == ["gap lost"] && reader.gaps.count == 1)
        let resumed = feed.open(.cursor(feed.close(reader)), at: 1)
        feed.set("next", "v")
        feed.run(for: .milliseconds(200))
        #expect(resumed.gaps.isEmpty && resumed.lines.last == "set next")
    }

    @Test("clocks that move back cause no gap in a rolling restart")
    func rollingRestart() {
        let feed = FeedCluster()
        let reader = feed.open()
        for node in [1, 2, 0] {
            feed.stepClocks(by: .seconds(-4))
            feed.restart(node)
            feed.run(for: .seconds(2))
        }
        #expect(reader.lines.isEmpty && reader.batches.last?.missingPartitions == 0)
    }

    @Test(
        "a change that the last complete journal lacks is delivered or is a gap",
        arguments: [false, true])
    func lastCompleteJournal(isRepaired: Bool) {
        let feed = FeedCluster { $0.repair.gracePeriod = .seconds(isRepaired ? 1 : 60) }
        let cursor = feed.close(feed.open())
        feed.store("a", "v", feed.nextVersion, on: [1, 2])
        feed.restart(1)
        feed.restart(2)
        let reader = feed.open(.cursor(cursor))
        feed.run(for: .seconds(7))
        feed.restart(0)
        feed.run(for: .seconds(3))
        #expect(reader.lines == [isRepaired ? "set a" : "gap lost"])
    }

    @Test("journals become complete before a reader stops as caught up, also without equal records")
    func shortRuns() throws {
        let feed = FeedCluster {
            $0.repair.gracePeriod = .seconds(60)
            $0.timeouts.operation = .milliseconds(500)
        }
        for node in 0..<3 { feed.store("a", "v", feed.nextVersion, on: [node]) }
        var cursor = feed.close(feed.open())
        for node in 0..<3 {
            feed.restart(node)
            feed.run(for: .milliseconds(800))
            let reader = feed.open(.cursor(cursor))
            feed.close(reader)
            cursor = try #require(reader.batches.first(where: \.isCaughtUp)?.cursor)
            #expect(reader.lines.isEmpty)
        }
    }

    @Test("a partition that differs is no match when it moves away before the recheck")
    func movedBeforeRecheck() {
        let cluster = ThreeNodeCluster { $0.repair.gracePeriod = .seconds(1) }
        let test = cluster.nodes[0]
        let peer = cluster.nodes[1].node.id
        cluster.run(for: .milliseconds(200))
        cluster.store("a", on: [0])
        let storedAt = test.now.instant
        test.change { $0.antiEntropy.compareNow($0.context) }
        cluster.run(for: .milliseconds(300))
        cluster.install(cluster.topology(ownedBy: [0, 2]))
        cluster.run(for: .milliseconds(1200))
        let index = Int(Partition(of: GrepvineKey("a")).number)
        let verifiedAt: Instant? = test.node.antiEntropy.peerStates[peer]?.verifiedAt[index]
        #expect((verifiedAt ?? Instant.start) <= storedAt)
    }

    @Test("a round of probes waits for a reply on a link that is still delivering (rule A4)")
    func slowProbe() throws {
        let feed = FeedCluster()
        let reader = feed.open()
        let stream = try #require(feed.stream(of: reader))
        let slow = feed.nodes[1].node.id
        feed.cluster.delayed = (1, 0)
        feed.restart(2)
        for _ in 0..<7 {
            feed.nodes[0].node.context.recordPartialFrame(from: slow)
            feed.run(for: .milliseconds(500))
        }
        #expect(stream.probes.finished == 0)
        feed.cluster.delayed = nil
        feed.run(for: .seconds(2))
        #expect(stream.probes.finished > 0)
        #expect(reader.gaps.isEmpty)
    }
}
