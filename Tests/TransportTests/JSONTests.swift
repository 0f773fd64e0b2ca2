import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDocuments
@testable import GrepvineJSON
@testable import GrepvineTransport
@testable import NodeTestSupport

@Suite("JSON")
struct JSONTests {
    private static func decode(_ text: some Collection<UInt8>) throws(JSONError) -> JSONValue {
        try JSONValue(decoding: text)
    }

    @Test(
        "valid JSON decodes to the expected value",
        arguments: [
            ("null", JSONValue.null), (" true ", .bool(true)), ("\tfalse\r\n", .bool(false)),
            ("0", .number(0)), ("-0.5e+2", .number(-50)), ("1E3", .number(1000)),
            ("\"\"", .text("")),
            ("\"a\\n\\t\\\"\\\\\\/\\b\\f\\r\"", .text("a\n\t\"\\/\u{8}\u{c}\r")),
            ("\"\\u00e9\\ud83d\\ude00é\"", .text("é😀é")), ("[]", .array([])),
            ("[1, [true], {}]", .array([.number(1), .array([.bool(true)]), .object([])])),
            (
                "{ \"a\" : 1 , \"b\":null}",
                .object([JSONValue.Member("a", .number(1)), JSONValue.Member("b", .null)])
            ),
        ])
    func values(_ text: String, _ value: JSONValue) throws {
        #expect(try Self.decode(text.utf8) == value)
    }

    @Test(
        "invalid JSON is rejected with an offset and a reason",
        arguments: [
            ("", 0, "expected a value"), ("nul", 0, "expected a value"),
            ("01", 1, "unexpected characters after the value"), ("1.", 2, "expected a value"),
            ("-", 1, "expected a value"), ("+1", 0, "expected a value"),
            ("1e999", 5, "number out of range"), ("[1,]", 3, "expected a value"),
            ("[1 2]", 3, "expected a comma or ]"), ("{1:2}", 1, "expected a name"),
            ("{\"a\" 1}", 5, "expected a colon"), ("{\"a\":1,}", 7, "expected a name"),
            ("{\"a\":1,\"a\":2}", 10, "duplicate member name \"a\""),
            ("\"a", 2, "unterminated string"),
            ("\"a\nb\"", 2, "unescaped control character in a string"),
            ("\"\\x\"", 3, "invalid escape sequence"),
            ("\"\\u12\"", 5, "expected four hexadecimal"),
            ("\"\\ud800\"", 7, "unpaired UTF-16 surrogate"),
            ("\"\\ud800\\u0041\"", 7, "unpaired UTF-16 surrogate"),
            ("\"\\udc00\"", 7, "unpaired UTF-16 surrogate"), ("1 1", 2, "unexpected characters"),
        ])
    func errors(_ text: String, _ offset: Int, _ reason: String) {
        do throws(JSONError) {
            let value = try Self.decode(text.utf8)
            Issue.record("\(text) gave \(value)")
        } catch {
            #expect(error.offset == offset && error.reason.hasPrefix(reason), "\(text): \(error)")
        }
    }

    @Test("invalid UTF-8 and excessive nesting are rejected")
    func bounds() {
        #expect(throws: JSONError(reason: "string is not valid UTF-8", offset: 3)) {
            try Self.decode([0x22, 0xff, 0x22])
        }
        let depth = JSONValue.maxDepth
        func nested(_ count: Int) -> String {
            String(repeating: "[", count: count) + String(repeating: "]", count: count)
        }
        #expect(throws: Never.self) { try Self.decode(nested(depth).utf8) }
        #expect(
            throws: JSONError(
                reason: "nesting depth exceeds the limit of \(depth)", offset: depth + 1)
        ) {
            try Self.decode(nested(depth + 1).utf8)
        }
        #expect(throws: JSONError.self) { try Self.decode(nested(1 << 20).utf8) }
    }

    @Test("strings round-trip through the writer and the decoder")
    func strings() throws {
        var generator = SeededGenerator(testSeed: 12)
        for _ in 0..<2000 {
            let scalars = (0..<Int(generator.next() % 12)).compactMap { _ in
                Unicode.Scalar(UInt32(truncatingIfNeeded: generator.next() % 0x300))
            }
            let text = String(String.UnicodeScalarView(scalars))
            let read = try Self.decode(JSONWriter.quoted(text).utf8)
            guard case .text(let same) = read, Array(same.utf8) == Array(text.utf8) else {
                Issue.record("\(scalars)")
                return
            }
        }
    }

    @Test("corrupt or random input gives a value or an error with an offset in bounds")
    func hostile() {
        let corpus = [
            "{\"pattern\":\"a\\u00e9\\ud83d\\ude00\",\"glob\":[\"*\",\"!b\"],\"limit\":10}",
            "[1.5e-3,true,null,{\"a\":{\"b\":[]}}]",
        ].map { Array($0.utf8) }
        func check(_ bytes: UnsafeMutableRawBufferPointer) {
            do throws(JSONError) {
                _ = try JSONValue(decoding: UnsafeRawBufferPointer(bytes))
            } catch {
                if error.offset > bytes.count {
                    Issue.record("the offset is past the input: \(error)")
                }
            }
        }
        for bytes in corpus {
            Hostile.corruptions(of: bytes, check)
            Hostile.prefixes(of: bytes, check)
        }
        Hostile.random(seed: 13, corpus: corpus, check)
    }
}
