import GrepvineDistCore
import GrepvineJSON
import Testing

@Suite("JSON tokenizer")
struct JSONTokenizerTests {
    /// The tokens of `text` separated by spaces, or the offset of the error.
    private static func tokens(_ text: String, _ options: JSONTokenizer.Options = []) -> String {
        var tokenizer = JSONTokenizer(Array(text.utf8), maxDepth: 3, options: options)
        do {
            let tokens = try readValue(&tokenizer)
            try tokenizer.finish()
            return tokens.joined(separator: " ")
        } catch {
            return "error at \(error.offset)"
        }
    }

    private static func readValue(_ tokenizer: inout JSONTokenizer) throws(JSONError) -> [String] {
        var items: [String] = []
        switch try tokenizer.nextValue() {
        case .null: return ["null"]
        case .bool(let value): return ["\(value)"]
        case .number: return ["\(tokenizer.number)"]
        case .string: return ["<\(String(decoding: tokenizer.string, as: UTF8.self))>"]
        case .array:
            while try tokenizer.nextElement() { items += try readValue(&tokenizer) }
            return ["["] + items + ["]"]
        case .object:
            while try tokenizer.nextMember() {
                items.append(String(decoding: tokenizer.string, as: UTF8.self) + ":")
                items += try readValue(&tokenizer)
            }
            return ["{"] + items + ["}"]
        }
    }

    @Test(
        "valid JSON yields its tokens in order",
        arguments: [
            (" null\r\n", "null"), ("[true,\tfalse]", "[ true false ]"), ("-0.5e+2", "-50.0"),
            ("1e999", "inf"), ("[[],{},[[]],1]", "[ [ ] { } [ [ ] ] 1.0 ]"),
            (#"{"a":1, "\u0061" : {"b":[]}}"#, "{ a: 1.0 a: { b: [ ] } }"), (#""""#, "<>"),
            (#""a\n\"\\\/é""#, "<a\n\"\\/é>"), (#""\ud83d\ude00!""#, "<😀!>"),
        ])
    func valid(_ text: String, _ expected: String) {
        #expect(Self.tokens(text) == expected)
    }

    @Test(
        "invalid JSON is rejected at the offending byte, whatever the options",
        arguments: [
            ("", 0), ("tru", 0), ("01", 1), ("1.", 2), ("[", 1), ("[,]", 1), ("[1,,]", 3),
            ("[1}", 2), ("[[] 1]", 4), ("{1:2}", 1), (#"{"a" 1}"#, 5), (#"{"a":}"#, 5),
            ("\"a", 2), ("\"\n\"", 1), (#""\x""#, 3), (#""\ud800\u12""#, 11), ("[[[[]]]]", 4),
            ("1 /", 2), ("1 /*/", 2),
        ])
    func invalid(_ text: String, _ offset: Int) {
        #expect(Self.tokens(text) == "error at \(offset)")
        #expect(
            Self.tokens(text, [.comments, .trailingCommas, .loneSurrogates]) == "error at \(offset)"
        )
    }

    @Test(
        "each deviation is accepted only with its option",
        arguments: [
            ("// a\n1 // b", JSONTokenizer.Options.comments, "1.0"),
            (#"{/**/"//"/* * */:/*"*/"/*"}"#, .comments, "{ //: </*> }"),
            ("[1, ]", .trailingCommas, "[ 1.0 ]"), (#"{"a":1,}"#, .trailingCommas, "{ a: 1.0 }"),
            (#""\udc00""#, .loneSurrogates, "<\u{fffd}>"),
            (#""\ud800\u0041""#, .loneSurrogates, "<\u{fffd}A>"),
            (#""\ud800\n""#, .loneSurrogates, "<\u{fffd}\n>"),
        ])
    func options(_ text: String, _ option: JSONTokenizer.Options, _ expected: String) {
        let all: JSONTokenizer.Options = [.comments, .trailingCommas, .loneSurrogates]
        #expect(Self.tokens(text, option) == expected)
        #expect(Self.tokens(text, all.subtracting(option)).hasPrefix("error"))
    }
}
