import GrepvineDistCore
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Views of values with tags")
struct TagViewTests {
    private static let member =
        #""$grepvine":"<#>\t\#(String(repeating: "%", count: 32))cat\u0022s""#

    /// Returns a value in one of the three forms, as written and as stored.
    private static func value(_ number: Int) -> (own: String, stored: String) {
        let text = String(repeating: "a lamp\n", count: number % 5 * 100) + "lamp \(number)"
        return switch number % 3 {
        case 0: (#"{"lamp":\#(number)}"#, #"{\#(member),"lamp":\#(number)}"#)
        case 1: (#"["lamp"]"#, #"{\#(member),"$grepvine:":["lamp"]}"#)
        default: (text, "\(text)\n\(member)<#>")
        }
    }

    @Test("the index and compression do not change what a view has", arguments: [false, true])
    func views(compresses: Bool) throws {
        let plain = SearchFixture()
        let tagged = SearchFixture(compresses: compresses)
        for number in 0..<90 {
            plain.set(GrepvineKey("\(number)"), Array(Self.value(number).own.utf8))
            tagged.set(GrepvineKey("\(number)"), Array(Self.value(number).stored.utf8))
        }
        if compresses { tagged.compressAll() }
        tagged.indexEverySegment(blockSize: 512)
        func lines(_ pattern: String, _ fixture: SearchFixture, _ view: TagView?, withIndex: Bool)
            throws -> [[GrepHit.Line]]
        {
            var query = GrepQuery(pattern)
            query.tagView = view
            return try SearchFixture.run(query, fixture.snapshot(withIndex: withIndex)).hits
                .map(\.lines)
        }
        for withIndex in [false, true] {
            for pattern in [#"^\{"lamp":3"#, #"^\["lamp"\]$"#, "lamp 8", "cat", ""] {
                let expected = try lines(pattern, plain, nil, withIndex: false)
                #expect(try lines(pattern, tagged, .value, withIndex: withIndex) == expected)
                #expect(expected.isEmpty == (pattern == "cat"))
            }
            #expect(try lines(#"^cat"s$"#, tagged, .names, withIndex: withIndex).count == 90)
            #expect(try lines("lamp|%", tagged, .names, withIndex: withIndex).isEmpty)
        }
    }

    @Test("a deletion with a negation selects no value for what its header lacks")
    func negatedChange() throws {
        let fixture = SearchFixture()
        for number in 0..<3 {
            fixture.set(GrepvineKey("\(number)"), Array(Self.value(number).stored.utf8))
        }
        var inverted = GrepQuery("lamp")
        inverted.options.inverted = true
        var path = GrepQuery("")
        path.filter.jsonPath = "$[0] != 'lamp'"
        let keys = try [inverted, path].map {
            let query = GrepJob($0, .delete).searchQuery
            let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: false)).hits
            return hits.filter { $0.matchingLines > 0 }.map(\.key)
        }
        #expect(keys == [[], ["0"]])
    }
}
