import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Followed greps cost little for writes that they do not match")
struct JournalPrefilterTests {
    private let reader = JournalReader()

    /// Follows a query, and runs the task whose report installs the prefilter.
    @discardableResult
    private func follow(_ query: GrepQuery, as id: UInt64 = 1) -> JournalBatchMessage? {
        let first = reader.subscribe(ChangeFilter(grep: query), as: id)
        reader.write("first")
        #expect(reader.read(id).isEmpty)
        return first
    }

    @Test("a value without any follower's literal does not reach the matcher")
    func rulesOut() {
        follow(GrepQuery("needle"))
        reader.write("a", "hay")
        #expect(reader.read().isEmpty && reader.tasks == 1)
        reader.write("b", "a needle")
        #expect(reader.read().map(\.summary) == ["hit b"])
    }

    @Test("a follower that joins later finds the values that were ruled out for the others")
    func laterFollower() throws {
        let start = try #require(follow(GrepQuery("needle"))).reached
        reader.write("a", "hay")
        reader.subscribe(ChangeFilter(grep: GrepQuery("hay")), from: .position(start), as: 2)
        reader.write("b", "hay")
        #expect(reader.read(2).map(\.summary) == ["hit a", "hit b"])
        reader.write("c", "hay")
        #expect(reader.read(2).map(\.summary) == ["hit c"])
    }

    @Test("a pattern without a literal suspends the prefilter")
    func noLiteral() {
        follow(GrepQuery("needle"))
        follow(GrepQuery(#"\d"#), as: 2)
        reader.write("a", "7")
        #expect(reader.read(2).map(\.summary) == ["hit a"])
    }

    @Test("a JSON string is found although it is spelled with an escape")
    func escapes() {
        var query = GrepQuery("")
        query.filter.jsonPath = #"$.a == "error""#
        follow(query)
        reader.write("a", #"{"a":"\u0065rror"}"#)
        #expect(reader.read().map(\.summary) == ["hit a"])
    }

    @Test("values in other forms pass", arguments: [EncodedSample.zlib, EncodedSample.escaped])
    func otherForms(_ value: String) {
        follow(GrepQuery("needle"))
        reader.write("a", value)
        #expect(reader.read().map(\.summary) == ["hit a"])
    }

    @Test("the prefilter is removed with the last follower")
    func removal() {
        follow(GrepQuery("needle"))
        let wasInstalled = reader.owner.node.journalService.journal?.entries.prefilter != nil
        reader.send(.journalCancel)
        let isInstalled = reader.owner.node.journalService.journal?.entries.prefilter != nil
        #expect(wasInstalled && !isInstalled)
    }

    @Test(
        "passes become rarer as the rate of writes grows",
        arguments: [(10_000, 3), (25_000, 5), (500_000, 8)])
    func pacing(_ rate: Int, _ milliseconds: Int) {
        var pacing = PassPacing()
        pacing.update(head: UInt64(rate), now: .start + .seconds(1))
        #expect(pacing.interval == .milliseconds(milliseconds))
    }
}
