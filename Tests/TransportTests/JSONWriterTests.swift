import GrepvineJSON
import GrepvineTransport
import Testing

@Suite("JSON writer")
struct JSONWriterTests {
    struct Case: Sendable, CustomTestStringConvertible {
        let testDescription: String
        let write: @Sendable (inout JSONWriter) -> Void

        init(_ expected: String, _ write: @escaping @Sendable (inout JSONWriter) -> Void) {
            testDescription = expected
            self.write = write
        }
    }

    static let members: [Case] = [
        Case("") { _ in },
        Case(#""a":-9223372036854775808"#) { $0.member("a", Int.min) },
        Case(#""a":18446744073709551615"#) { $0.member("a", UInt64.max) },
        Case(#""a":null"#) { $0.member("a", Int?.none) },
        Case(#""a":null"#) { $0.member("a", String?.none) },
        Case(#""a":0.25"#) { $0.member("a", 0.25) },
        Case(#""a":null"#) { $0.member("a", Double.nan) },
        Case(#""a":1.500"#) { $0.member("a", literal: "1.500") },
        Case(#""\"":false"#) { $0.member("\"", false) },
        Case(#""a":["x","y"]"#) { $0.member("a", ["x", "y"]) },
        Case(#""a":{"text":"é"}"#) { $0.member("a", data: [0xc3, 0xa9]) },
        Case(#""a":{"bytes":"/w=="}"#) { $0.member("a", data: [0xff]) },
        Case(#""a":[{"n":1},{"n":2}]"#) { $0.objects("a", of: [1, 2]) { $0.member("n", $1) } },
        Case(#""a":[],"b":{},"c":null"#) { json in
            json.array("a") { _ in }
            json.object("b") { _ in }
            json.null("c")
        },
    ]

    @Test("members are written in order, with commas only between them", arguments: members)
    func member(_ example: Case) {
        #expect(JSONWriter.line(example.write) == "{\(example.testDescription)}\n")
    }

    @Test(
        "only quotes, backslashes and control characters are escaped",
        arguments: [
            ("", #""""#), ("é/😀\u{7f}", "\"é/😀\u{7f}\""), ("a\"b\\c", #""a\"b\\c""#),
            ("\u{8}\t\n\u{c}\r", #""\b\t\n\f\r""#), ("\0x\u{1f}", #""\u0000x\u001f""#),
        ])
    func escapes(_ text: String, _ expected: String) {
        #expect(JSONWriter.quoted(text) == expected)
    }

    @Test("the item-per-line layout breaks only the outermost container")
    func layout() {
        let text = JSONWriter.text(layout: .itemPerLine) { json in
            json.object { json in
                json.member("a", ["x", "y"])
                json.member("b", 1)
            }
        }
        #expect(text == "{\n  \"a\":[\"x\",\"y\"],\n  \"b\":1\n}")
    }

    @Test(
        "a member that exceeds the limit leaves no trace",
        arguments: [(7, #">{"a":1,"b":2}"#), (6, #">{"b":2}"#)])
    func limit(_ limit: Int, _ expected: String) {
        var bytes = Array(">".utf8)
        var fits = false
        JSONWriter.appendLine(to: &bytes) { json in
            fits = json.write(within: limit) { $0.member("a", 1) }
            json.member("b", 2)
        }
        #expect(fits == (limit == 7))
        #expect(String(decoding: bytes, as: UTF8.self) == expected + "\n")
    }
}
