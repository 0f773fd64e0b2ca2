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

    @Test(
        "a deletion selects a value by its own bytes or a tag's name, and not by its header",
        arguments: [false, true], [GrepQuery.Target.values, .rawValues])
    func change(compresses: Bool, target: GrepQuery.Target) throws {
        let fixture = SearchFixture(compresses: compresses)
        for number in 0..<90 {
            fixture.set(GrepvineKey("\(number)"), Array(Self.value(number).stored.utf8))
        }
        fixture.set("untagged", Array("grepvine".utf8))
        if compresses { fixture.compressAll() }
        fixture.indexEverySegment(blockSize: 512)
        let cases: [(pattern: String, required: [String], excluded: [String], count: Int)] = [
            ("grepvine", [], [], 1), ("[<#%]", [], [], 0), ("u0022", [], [], 0),
            ("lamp", ["grepvine"], [], 0), ("lamp", [], ["grepvine"], 90),
            (#"^cat"s$"#, [], [], 90), ("cat", [], ["dog"], 0),
            (#"^\{"lamp":"#, [], [], 30), (#"^\["lamp"\]$"#, [], [], 30),
        ]
        for (pattern, required, excluded, count) in cases {
            var query = GrepQuery(pattern)
            query.target = target
            query.filter.required = required
            query.filter.excluded = excluded
            query = GrepJob(query, .delete).searchQuery
            for withIndex in [false, true] {
                let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: withIndex)).hits
                #expect(hits.count { $0.matchingLines > 0 } == count, "\(pattern) \(withIndex)")
            }
        }
    }

    @Test("a deletion finds an encoded value that has tags")
    func encodedChange() throws {
        let fixture = SearchFixture()
        // Base64 of "a letter to ada@example.org, and more".
        let encoded = "YSBsZXR0ZXIgdG8gYWRhQGV4YW1wbGUub3JnLCBhbmQgbW9yZQ=="
        fixture.set("plain", Array(encoded.utf8))
        fixture.set("tagged", Array("\(encoded)\n\(Self.member)<#>".utf8))
        fixture.indexEverySegment(blockSize: 512)
        let query = GrepJob(GrepQuery("ada@example"), .delete).searchQuery
        for withIndex in [false, true] {
            let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: withIndex)).hits
            #expect(hits.map(\.key) == ["plain", "tagged"])
        }
    }

    @Test("a deletion uses the index of a segment without tags")
    func indexedChange() throws {
        let fixture = SearchFixture()
        for number in 0..<90 {
            fixture.set(GrepvineKey("\(number)"), Array(Self.value(number).own.utf8))
        }
        fixture.indexEverySegment(blockSize: 512)
        let query = GrepJob(GrepQuery("absent"), .delete).searchQuery
        #expect(try SearchFixture.run(query, fixture.snapshot(withIndex: true)).work.documents == 0)
    }

    @Test("the search for tags finds the stamps of earlier clients", arguments: [false, true])
    func stamps(compresses: Bool) throws {
        let fixture = SearchFixture(compresses: compresses)
        for number in 0..<900 {
            let value = Array(Self.value(number).own.utf8)
            fixture.set(GrepvineKey("\(number)"), value, stamp: number % 301 == 7 ? 5 : 0)
        }
        if compresses { fixture.compressAll() }
        fixture.indexEverySegment(blockSize: 512)
        var probe = GrepQuery(TagHeader.marker)
        probe.options.isLiteral = true
        probe.target = .rawValues
        probe.output = .keys
        for withIndex in [false, true] {
            let snapshot = fixture.snapshot(withIndex: withIndex)
            #expect(try SearchFixture.run(probe, snapshot).hits.map(\.key) == ["308", "609", "7"])
            #expect(try SearchFixture.run("grepvine", snapshot).hits.isEmpty)
        }
    }
}
