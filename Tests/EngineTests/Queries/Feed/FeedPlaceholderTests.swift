import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

extension FeedCluster {
    fileprivate func send(_ command: ComputeCommand) {
        request(.atomic("k", AtomicCommand(command)))
        run()
    }

    fileprivate func version(on node: Int) -> GrepvineVersion? {
        nodes[node].node.replica.store.find(GrepvineKey("k"))?.version
    }

    /// Writes a placeholder and renews it.
    fileprivate func beginComputation() throws {
        send(.placeholder)
        let first = try #require(version(on: 0))
        send(.fill(ifVersion: first, nil))
        #expect(version(on: 0) != first)
    }
}

@Suite("Placeholders in the change feed (F6)")
struct FeedPlaceholderTests {
    @Test("no placeholder is a change, but the delete of one is")
    func silence() throws {
        let feed = FeedCluster()
        let reader = feed.open()
        feed.send(.sharedPlaceholder)
        try feed.beginComputation()
        #expect(reader.lines.isEmpty)
        feed.request(.delete("k", .quorum))
        feed.run()
        try feed.beginComputation()
        #expect(reader.lines == ["delete k"])
    }

    @Test("a replica that gets a placeholder by repair reports no change")
    func repair() throws {
        let feed = FeedCluster()
        let reader = feed.open()
        feed.disconnect(2)
        try feed.beginComputation()
        feed.reconnect(2)
        feed.request(.get("k", .all))
        feed.run(for: .seconds(1))
        #expect(feed.version(on: 2) == feed.version(on: 0) && reader.lines.isEmpty)
    }

    enum Removal: CaseIterable {
        case delete, plainDelete, expiry, computation
    }

    @Test(
        "a placeholder hides no removal from a reader that is behind", arguments: Removal.allCases)
    func removal(_ removal: Removal) throws {
        let feed = FeedCluster()
        let first = feed.open { $0.includesExpiries = true }
        feed.set("k", "1", ttl: removal == .expiry ? .milliseconds(300) : nil)
        feed.run()
        #expect(first.lines == ["set k"])
        let cursor = feed.close(first)
        switch removal {
        case .delete: feed.request(.delete("k", .quorum))
        case .plainDelete: feed.request(.delete("k", .quorum, retrying: feed.nextVersion))
        case .expiry: feed.cluster.advance(.milliseconds(400))
        case .computation: feed.send(.fill(ifVersion: try #require(feed.version(on: 0)), nil))
        }
        try feed.beginComputation()
        let resumed = feed.open(.cursor(cursor), at: 1) { $0.includesExpiries = true }
        #expect(resumed.lines == [removal == .expiry ? "expire k" : "delete k"])
    }

    @Test(
        "a delete is not lost in silence with the journals of the only owners that had it", .long,
        arguments: [false, true])
    func hiddenDelete(learnsAfterRestarts: Bool) throws {
        let feed = FeedCluster()
        let first = feed.open()
        feed.disconnect(2)
        feed.set("k", "1")
        feed.run()
        #expect(first.lines == ["set k"])
        let cursor = feed.close(first)
        feed.request(.delete("k", .quorum))
        try feed.beginComputation()
        func repair() {
            feed.reconnect(2)
            feed.request(.get("k", .all))
            feed.run(for: .seconds(1))
        }
        // Hints would bring the value or the delete.
        feed.nodes[0].node.handoff = HintedHandoff(seed: 1)
        if !learnsAfterRestarts { repair() }
        for node in 0..<2 { feed.restart(node) }
        if learnsAfterRestarts { repair() }
        #expect(feed.version(on: 2) == feed.version(on: 0))
        let resumed = feed.open(.cursor(cursor))
        feed.run(for: .seconds(3))
        #expect(resumed.lines == ["gap lost"])
    }

    @Test("placeholders cause no gap in a rolling restart", .long)
    func rollingRestart() throws {
        let feed = FeedCluster()
        var reader = feed.open()
        for node in 0..<3 {
            try feed.beginComputation()
            let cursor = feed.close(reader)
            feed.restart(node)
            reader = feed.open(.cursor(cursor))
            feed.run(for: .seconds(6))
            #expect(reader.lines.isEmpty && reader.isCaughtUp)
        }
    }

    @Test("a placeholder that removes a value from only one replica is a delete")
    func minority() throws {
        let feed = FeedCluster()
        let first = feed.open()
        feed.store("k", "1", feed.nextVersion, on: [2])
        feed.run()
        #expect(first.lines == ["set k"])
        let cursor = feed.close(first)
        feed.disconnect(2)
        feed.run(for: .milliseconds(100))
        try feed.beginComputation()
        feed.reconnect(2)
        feed.request(.get("k", .all))
        feed.run(for: .seconds(1))
        #expect(feed.open(.cursor(cursor)).lines == ["delete k"])
    }
}
