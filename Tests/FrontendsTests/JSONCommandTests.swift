import GrepvineDataTypes
import GrepvineDistCore
import GrepvineDocuments
import GrepvineSearch
import Testing

@Suite("JSON commands on one value")
struct JSONCommandTests {
    /// Applies a command whose arguments are separated by spaces.
    private func run(_ line: String, on text: String?) -> (reply: String, value: String?) {
        var value = text.map { StoredValue(Array($0.utf8)) }
        let context = AtomicCommand.Context(
            now: GrepvineTime(milliseconds: 0), maxValueSize: 10_000, pathType: JSONQuery.self)
        let command = AtomicCommand(("json." + line).split(separator: " ").map { Array($0.utf8) })
        let reply =
            switch command.apply(to: &value, context) {
            case .bytes(let bytes), .byProtocol(.bytes(let bytes), _):
                String(decoding: bytes, as: UTF8.self)
            case .error(let text, _): text
            case .integer(let number): "\(number)"
            case let other: "\(other)"
            }
        return (reply, value.map { String(decoding: $0.bytes, as: UTF8.self) })
    }

    private static let edits: [(String?, String, String, String?)] = [
        (nil, "set . [1] NX", "ok", "[1]"), (nil, "set $ 1 XX", "null", nil),
        (nil, "del", "0", nil), (" [1] ", "del", "1", nil), (nil, "get $", "null", nil),
        (nil, #"merge $ {"a":null,"b":1}"#, "ok", #"{"b":1}"#),
        (#" {"a" : 1 ,"b":1.0E2} "#, "set a []", "ok", #" {"a" : [] ,"b":1.0E2} "#),
        (#"{"\u0061":{"a":1}}"#, "set $..a 2", "ok", #"{"\u0061":2}"#),
        (" { }", #"set $['"'] 1"#, "ok", #" {"\"":1 }"#),
        (#"{"a":1 }"#, "set $.b-c 2 NX", "ok", #"{"a":1,"b-c":2 }"#),
        ("[ 1, 2, 3 ]", "del $[0,1]", "2", "[ 3 ]"), ("[1, 2, 3]", "del $[2,0,2]", "2", "[2]"),
        ("[[1],2]", "del $..*", "2", "[]"), ("[1,5,2]", "del $[?(@>2)]", "1", "[1,2]"),
        (#"{"a":1,"b":2,"a":3}"#, #"merge $ {"a":null}"#, "ok", #"{"b":2}"#),
        (#"{"a":1}"#, #"merge $ {"b":1,"a":null,"b":2}"#, "ok", #"{"b":2}"#),
        (#"{"a": {"b": 1}}"#, #"merge $ {"a":{"c":[null]}}"#, "ok", #"{"a": {"b": 1,"c":[null]}}"#),
        (#"{"a":1,"b":{"a":2},"a":3}"#, "del $.a", "1", #"{"b":{"a":2}}"#),
        (#"{"u":{"p":1,"u":{"p":2}}}"#, #"merge $..u {"p":null}"#, "ok", #"{"u":{"u":{}}}"#),
        (#"{"42":{}}"#, "set $.42.a:b 1", "ok", #"{"42":{"a:b":1}}"#),
        (#"{"$ref":1}"#, "numincrby $ref 1", "2", #"{"$ref":2}"#),
        (#"{"a":1,"a":2}"#, "del $[?@==1]", "1", #"{"a":2}"#),
        ("[[]]", #"merge $.[0] {"a":{"b":null}}"#, "ok", #"[{"a":{}}]"#),
        ("[9007199254740992]", "numincrby [0] 1", "9007199254740993", "[9007199254740993]"),
        ("18446744073709551614", "numincrby . 1", "18446744073709551615", "18446744073709551615"),
        (#"[1 ,"2",1.5]"#, "numincrby $.* 0.5", "[1.5,null,2.0]", #"[1.5 ,"2",2.0]"#),
    ]

    @Test("an edit changes only the selected bytes", arguments: edits)
    func edit(old: String?, command: String, reply: String, new: String?) {
        let result = run(command, on: old)
        #expect(result.reply == reply)
        #expect(result.value == new)
    }

    @Test(
        "a read or a refused edit leaves the document alone",
        arguments: [
            ("get", #"{"a":[1,{}],"s":"\" ,\\"}"#), ("get $.a[0]", "[1]"), ("get $.x", "[]"),
            ("get .x", "ERR Path does not exist"), ("get a[0] a[1]", #"{"a[0]":1,"a[1]":{}}"#),
            ("get a[0] $.x", #"{"a[0]":[1],"$.x":[]}"#),
            ("get INDENT > NEWLINE | SPACE _ a a", #"{|>"a":_[|>>1,|>>{}|>]|}"#),
            ("set $.a 1 NX", "null"), ("set $.x 1 XX", "null"), ("set $.x.y 1", "null"),
            ("set $.a.y 1", "null"), ("set $.a 1 NX XX", "ERR syntax error"),
            ("set $.a[2] 1", "ERR array index out of range"), ("del $.x", "0"),
            ("set $..x 1", "ERR wrong static path"), ("numincrby a[0] []", "ERR bad input number"),
            ("numincrby a[0] 9223372036854775807", "ERR numeric overflow"),
            ("numincrby a[0] 1e999", "ERR result is not a number"),
        ])
    func unchanged(command: String, reply: String) {
        let document = #"{"a": [1, { }], "s": "\" ,\\"}"#
        let result = run(command, on: document)
        #expect(result.reply == reply)
        #expect(result.value == document)
    }

    @Test("only commands with simple paths share a time slice as one batch")
    func batching() {
        #expect(AtomicCommand("json.set", "$.a[0]", "[1,2]").isBatchable)
        #expect(!AtomicCommand("json.del", "$..a").isBatchable)
        #expect(!AtomicCommand("json.get", "$.a", "$[?@.a]").isBatchable)
    }

    @Test("invalid input and exceeded limits are errors that change nothing")
    func errors() {
        let deep = String(repeating: "[", count: 128) + String(repeating: "]", count: 128)
        let wide = "[" + String(repeating: "0,", count: 999) + "0]"
        let nulls = (0..<300).map { "\"\($0)\":null" }.joined(separator: ",")
        let cases: [(String?, String, String)] = [
            (nil, "set $.a 1", "ERR new objects"), (nil, "numincrby $ 1", "ERR could not"),
            ("text", "get", "WRONGTYPE"), ("[1", "set $ 1", "WRONGTYPE"), ("", "del", "WRONGTYPE"),
            ("[1]", "set $[0] 1,2", "ERR invalid-json"), ("{}", "merge $ {", "ERR invalid-json"),
            ("{}", "get $[", "ERR invalid JSON path"), ("[]", "numincrby . 1", "ERR Path does"),
            ("[1]", "set $[0] \(deep)", "ERR invalid-json"),
            ("[\(deep)]", "set $[0] 1", "WRONGTYPE the value is not a JSON document: invalid JSON"),
            ("[1]", "del $[?@.a+1!=2]", "ERR invalid JSON path"),
            (wide, "set $.* \(wide)", "ERR too-large"),
            (wide, "merge $.* {\(nulls)}", "ERR too-large"),
            (wide, "get INDENT \(wide)", "ERR too-large"),
            ("1", "get" + String(repeating: " $", count: 257), "ERR 257 paths"),
        ]
        for (document, command, error) in cases {
            let result = run(command, on: document)
            #expect(result.reply.hasPrefix(error) && result.value == document, "\(command)")
        }
        #expect(run("del $..[?length(@)==0]", on: deep).reply == "1")
    }
}
