import GrepvineDocuments
import Testing

@Suite("JSON reader")
struct JSONReaderTests {
    /// The tokens of `text` separated by spaces, or the offset of the error.
    private static func tokens(_ text: String, isLenient: Bool = false) -> String {
        do {
            var reader = try JSONReader(
                Array(text.utf8), maxDepth: 3, allowsLoneSurrogates: isLenient)
            return readValue(&reader).joined(separator: " ")
        } catch {
            return "error at \(error.offset)"
        }
    }

    private static func readValue(_ reader: inout JSONReader) -> [String] {
        var items: [String] = []
        switch reader.nextValue() {
        case .null: return ["null"]
        case .bool(let value): return ["\(value)"]
        case .number: return ["\(reader.number)"]
        case .string: return ["<\(String(decoding: reader.string, as: UTF8.self))>"]
        case .array:
            while reader.nextElement() { items += readValue(&reader) }
            return ["["] + items + ["]"]
        case .object:
            while reader.nextMember() {
                items.append(String(decoding: reader.string, as: UTF8.self) + ":")
                items += readValue(&reader)
            }
            return ["{"] + items + ["}"]
        }
    }

    @Test(
        "valid JSON yields its tokens in order",
        arguments: [
            (" null\r\n", "null"), ("[true,\tfalse]", "[ true false ]"), ("-0.5e+2", "-50.0"),
            ("1e999", "inf"), ("-0", "-0.0"), ("[[],{},[[]],1]", "[ [ ] { } [ [ ] ] 1.0 ]"),
            (#"{"a":1, "\u0061" : {"b":[]}}"#, "{ a: 1.0 a: { b: [ ] } }"), (#""""#, "<>"),
            (#""a\n\"\\\/é""#, "<a\n\"\\/é>"), (#""\ud83d\ude00!""#, "<😀!>"),
        ])
    func valid(_ text: String, _ expected: String) {
        #expect(Self.tokens(text) == expected)
    }

    @Test(
        "invalid JSON is rejected at the offending byte",
        arguments: [
            ("", 0), ("tru", 0), ("01", 1), ("1.", 2), ("[", 1), ("[,]", 1), ("[1,,]", 3),
            ("[1}", 2), ("[[] 1]", 4), ("{1:2}", 1), (#"{"a" 1}"#, 5), (#"{"a":}"#, 5),
            ("\"a", 2), ("\"\n\"", 1), (#""\x""#, 3), (#""\ud800\u12""#, 11), ("[[[[]]]]", 4),
            ("1 /", 2), ("1 /*/", 2), ("[1, ]", 4), ("[fals]", 1), (#""a\"#, 3),
        ])
    func invalid(_ text: String, _ offset: Int) {
        #expect(Self.tokens(text) == "error at \(offset)")
        #expect(
            Self.tokens(text, isLenient: true) == "error at \(offset)"
        )
    }

    @Test(
        "an unpaired surrogate is accepted only on request",
        arguments: [
            (#""\udc00""#, "<\u{fffd}>"), (#""\ud800\u0041""#, "<\u{fffd}A>"),
            (#""\ud800\n""#, "<\u{fffd}\n>"),
            (#"["\\ud800\n","\ud800"]"#, "[ <\\ud800\n> <\u{fffd}> ]"),
        ])
    func loneSurrogates(_ text: String, _ expected: String) {
        #expect(Self.tokens(text, isLenient: true) == expected)
        #expect(Self.tokens(text).hasPrefix("error"))
    }
}
