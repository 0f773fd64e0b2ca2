import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Followers share work and do not delay one another")
struct ChangeMatchSchedulingTests {
    private let fixture = ChangeMatchFixture()

    private func store(_ values: [String]) -> [GrepvineKey] {
        values.enumerated().map { number, value in
            let key = GrepvineKey(Array("key\(number)".utf8))
            fixture.stored.set(key, Array(value.utf8))
            return key
        }
    }

    /// Runs a task of the same keys several times, and returns the searches of the last run.
    private func searches(after rounds: Int, of keys: [GrepvineKey], followers: Int) -> Int {
        let task = fixture.task(keys, for: 0..<followers)
        for _ in 0..<rounds { _ = fixture.run(task) }
        let before = fixture.matcher.searches
        _ = fixture.run(task)
        return fixture.matcher.searches - before
    }

    @Test(
        "a hundred patterns are run only on their candidates", .long,
        arguments: ["order-N-failed", #"order-N-\w+ed"#, "(?i)ORDER-N-"])
    func literals(_ template: String) {
        fixture.follow((0..<100).map { GrepQuery(template.replacing("N", with: "\($0)")) })
        let keys = store((0..<500).map { "order-\($0 * 50)-failed at the gate" })
        #expect(searches(after: 0, of: keys, followers: 100) == 2)
    }

    @Test("patterns without literals share automata, and a frequent one costs only its branch")
    func unions() {
        fixture.follow((1...7).map { GrepQuery("[a-h][0-9]{\($0)}[p-z]") })
        let keys = store((0..<1024).map { "entry \($0) of the log" })
        #expect(searches(after: 1, of: keys, followers: 7) == 0)
        fixture.matcher.submit(.follow(7, GrepQuery("[0-9] [a-z]")))
        #expect(searches(after: 3, of: keys, followers: 8) == 4 * keys.count)
    }

    @Test("a literal that most documents contain is replaced by another of the pattern")
    func commonLiteral() {
        fixture.follow([GrepQuery("request finished.*panic")])
        let keys = store((0..<1024).map { "request finished in \($0) ms" })
        #expect(searches(after: 0, of: keys, followers: 1) == keys.count)
        #expect(searches(after: 8, of: keys, followers: 1) == 0)
    }

    @Test("identical queries are compiled and run once, and released with their last follower")
    func sharing() {
        var paged = GrepQuery("needle")
        paged.limit = 1
        fixture.follow([GrepQuery("needle"), paged])
        let keys = store(["needle\nneedle\nneedle"])
        let outcomes = fixture.run(fixture.task(keys, for: 0..<2))
        #expect(outcomes.map { $0.hits.first?.matchingLines } == [3, 3])
        #expect(fixture.matcher.queries.count == 1 && fixture.matcher.searches == 1)
        fixture.matcher.submit(.unfollow(0))
        #expect(fixture.run(fixture.task(keys, for: 1..<2)).first?.hits.count == 1)
        fixture.matcher.submit(.unfollow(1))
        #expect(fixture.run(fixture.task(keys, for: 1..<2)).first?.hits.count == 0)
        #expect(fixture.matcher.queries.count == 0)
    }

    @Test("a query that does not compile fails only its own follower")
    func invalid() {
        fixture.follow([GrepQuery("("), GrepQuery("needle")])
        let outcomes = fixture.run(fixture.task(store(["needle"]), for: 0..<2))
        #expect(outcomes.map { $0.failure != nil } == [true, false])
    }

    @Test("each follower has its own start and limits, and learns where to resume")
    func limits() {
        fixture.follow(Array(repeating: GrepQuery("needle"), count: 3))
        var task = fixture.task(store(["needle", "x", "needle", "needle", "x"]), for: 0..<0)
        task.followers = [
            .init(id: 0, start: 0, maxHits: 2, maxBytes: .max),
            .init(id: 1, start: 1, maxHits: 2, maxBytes: .max),
            .init(id: 2, start: 0, maxHits: .max, maxBytes: 1),
        ]
        let outcomes = fixture.run(task)
        #expect(outcomes.map(\.positions) == [[0, 2], [2, 3], [0]])
        #expect(outcomes.map(\.resumePosition) == [3, nil, 2])
    }

    /// Follows a pattern that has to read all of a large first document, and a cheap one.
    private func storeLargeDocument() -> [GrepvineKey] {
        fixture.follow([GrepQuery(#"[a-m]\d+[n-z]"#), GrepQuery("needle")])
        return store([String(repeating: "a1 1z\n", count: 600_000) + "a1z", "needle b2y"])
    }

    @Test("other followers finish several tasks during one long search")
    func interruption() {
        let keys = storeLargeDocument()
        fixture.clockStep = .milliseconds(3)
        var submitted = 0
        let outcomes = fixture.run(fixture.task(keys, for: 0..<2)) { outcomes in
            guard submitted < min(20, outcomes.count) else { return }
            submitted += 1
            fixture.matcher.submit(.match(fixture.task([keys[1]], for: 1..<2)))
        }
        #expect(outcomes.map(\.follower) == Array(repeating: 1, count: 21) + [0])
        #expect(outcomes.allSatisfy { $0.hits.count == ($0.follower == 0 ? 2 : 1) })
    }

    @Test("a query whose jobs are slow twice in a row no longer precedes the others")
    func demotion() {
        fixture.follow([GrepQuery("common"), GrepQuery("needle")])
        let keys = store(Array(repeating: "common", count: 10) + ["needle"])
        fixture.clockStep = .microseconds(50)
        let orders = (0..<3).map { _ in fixture.run(fixture.task(keys, for: 0..<2)) }
        #expect(orders.map { $0.map(\.follower) } == [[0, 1], [0, 1], [1, 0]])
    }

    @Test("a search that exceeds its time limit is reported, and the next document is searched")
    func timeout() {
        let keys = storeLargeDocument()
        fixture.clockStep = .seconds(2)
        let outcome = fixture.run(fixture.task(keys, for: 0..<1)).first
        #expect(outcome?.unsearched.map(\.reason) == [.timedOut] && outcome?.positions == [1])
    }

    @Test("a long search ends when its follower leaves")
    func cancellation() {
        let keys = storeLargeDocument()
        fixture.clockStep = .milliseconds(1)
        var polls = 0
        let outcomes = fixture.run(fixture.task(keys, for: 0..<1)) { _ in
            polls += 1
            if polls == 3 { fixture.matcher.submit(.unfollow(0)) }
        }
        #expect(outcomes.count == 1 && outcomes[0].hits.isEmpty && polls < 10)
    }

    @Test("a hit that would not fit into a frame is reported instead")
    func largeHit() {
        fixture.follow([GrepQuery("needle")])
        let line = "needle" + String(repeating: ".", count: ChangeMatchOutcome.maxHitBytes)
        let outcome = fixture.run(fixture.task(store([line, "needle"]), for: 0..<1)).first
        #expect(outcome?.unsearched.map(\.reason) == [.tooLarge] && outcome?.positions == [1])
    }
}
