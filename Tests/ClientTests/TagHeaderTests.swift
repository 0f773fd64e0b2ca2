import Foundation
import GrepvineDistCore
import TestSupport
import Testing

@testable import Grepvine

@Suite("The header of a value with tags")
struct TagHeaderTests {
    private static let generation = GrepvineVersion(
        clock: HybridTimestamp(rawValue: 0x0123_4567_89ab_cdef), origin: 5)
    private static let member = #""$grepvine":"<#>\t!#%&()*+;<=>?^|~!!!!!!!!!!!!!!!)ada@x""#

    private static func header(_ names: [String], grace: Duration = .zero) -> TagHeader {
        let tags = TagSet(names).keys.map { ($0, generation) }
        return TagHeader(generations: Dictionary(uniqueKeysWithValues: tags), grace: grace)
    }

    @Test(
        "each form has the bytes that later releases must read",
        arguments: [
            (#"{"a":1}"#, GrepvineContentType.json, "{\(member),\"a\":1}"),
            ("{}", .json, "{\(member)}"),
            ("[1]", .json, "{\(member),\"$grepvine:\":[1]}"),
            ("text", .text, "text\n\(member)<#>"),
        ])
    func layout(value: String, type: GrepvineContentType, stored: String) {
        let bytes = Self.header(["ada@x"]).attached(to: Array(value.utf8), type)
        #expect(String(decoding: bytes, as: UTF8.self) == stored)
    }

    @Test("any value and any names come back as they were, also if they imitate a header")
    func roundTrip() {
        var random = SeededGenerator(testSeed: 136)
        let pieces = [
            "{", "}", "\"", "\\", "\\t", "\n", " ", ",", "é", "\0", "<#>", "\"<#>", Self.member,
            "{" + Self.member, "\"$grepvine:\":", "\\u0041",
        ]
        func text() -> String {
            (0..<Int.random(in: 0...4, using: &random))
                .compactMap { _ in pieces.randomElement(using: &random) }.joined()
        }
        for round in 0..<3000 {
            let value = Array(text().utf8)
            let header = Self.header(
                (0..<round % 3).map { _ in text() }, grace: .seconds(round % 2))
            var bytes = header.attached(to: value, round % 5 < 2 ? .json : .bytes)
            let found = TagHeader.Layout(bytes).map { $0.detach(from: &bytes) } ?? TagHeader()
            #expect(found == header && bytes == value, "round \(round)")
        }
    }

    @Test(
        "JSON stays JSON",
        arguments: ["{}", "{ }", #"{ "a": 1 }"#, "7", "[]", #"{"$grepvine:":1}"#])
    func json(value: String) throws {
        let bytes = Self.header(["\"\\\n", "é"], grace: .seconds(1))
            .attached(to: Array(value.utf8), .json)
        #expect(try JSONSerialization.jsonObject(with: Data(bytes)) is [String: Any])
    }
}
