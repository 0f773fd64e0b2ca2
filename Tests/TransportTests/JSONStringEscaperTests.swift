import GrepvineDistCore
import GrepvineReports
import Testing

@testable import GrepvineJSON
@testable import GrepvineTransport

@Suite("Escaping of JSON strings")
struct JSONStringEscaperTests {
    private static let escapes: [(text: String, escaped: String)] = [
        ("\"", #"\""#), ("\\", #"\\"#), ("\n", #"\n"#), ("\t", #"\t"#), ("\r", #"\r"#),
        ("\u{8}", #"\b"#), ("\u{c}", #"\f"#), ("\0", #"\u0000"#), ("\u{1f}", #"\u001f"#),
        ("\u{85}", #"\u0085"#), ("\u{2028}", #"\u2028"#), ("\u{2029}", #"\u2029"#),
        ("\u{7f}", "\u{7f}"), ("\u{86}", "\u{86}"), ("\u{202a}", "\u{202a}"), ("😀", "😀"),
    ]

    private static func escaped(_ text: [UInt8]) -> (isValid: Bool, output: [UInt8]) {
        var buffer = IOBuffer()
        buffer.append(UInt8(ascii: "\""))
        let isValid = text.withUnsafeBytes { buffer.append(escapingJSON: $0) }
        buffer.append(UInt8(ascii: "\""))
        return (isValid, buffer.bytes)
    }

    @Test("each character is escaped identically at block and step boundaries")
    func everywhere() {
        for (text, escaped) in Self.escapes {
            for offset in Array(0...17) + [126, 127, 128, 1022, 1023, 1024] {
                for rest in ["", "0123456789abcdefgh"] {
                    let head = String(repeating: "x", count: offset)
                    let input = head + text + text + rest
                    let expected = Array("\"\(head)\(escaped)\(escaped)\(rest)\"".utf8)
                    #expect(Self.escaped(Array(input.utf8)) == (true, expected))
                    #expect(Array(JSONWriter.quoted(input).utf8) == expected)
                }
            }
        }
    }

    @Test(
        "match ranges are written as pairs",
        arguments: zip(
            [[], [0..<0], [9..<10, 99..<100, 999..<1000]] as [[Range<Int>]],
            ["[]", "[[0,0]]", "[[9,10],[99,100],[999,1000]]"]))
    func ranges(_ matches: [Range<Int>], _ expected: String) {
        let text = [UInt8](repeating: 97, count: 1000)
        let line = GrepHit.Line(
            number: 1, offset: 0, text: text, isMatch: true, matches: matches)
        var buffer = IOBuffer()
        HitLineCodec.encode([line]).withUnsafeBytes { block in
            var reader = HitLineReader(block)
            while let line = reader.next() { buffer.append(json: line.matches) }
        }
        let written = String(decoding: buffer.bytes, as: UTF8.self)
        #expect(written == expected)
    }

    @Test(
        "invalid UTF-8 appends nothing",
        arguments: [[0xff], [0xc2], [0xe2, 0x80], [0x85], [0xed, 0xa0, 0x80]] as [[UInt8]])
    func invalid(_ bytes: [UInt8]) {
        #expect(Self.escaped(Array(repeating: 34, count: 2000) + bytes) == (false, [34, 34]))
    }
}
