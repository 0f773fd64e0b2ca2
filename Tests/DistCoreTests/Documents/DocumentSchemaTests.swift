import GrepvineDistCore
import GrepvineDocuments
import Testing

@Suite("Schemas of documents")
struct DocumentSchemaTests {
    /// Returns the stored document, `unchanged`, or the reason for the rejection.
    private static func outcome(_ schema: String, _ document: some Sequence<UInt8>) throws -> String
    {
        let compiled = try DocumentSchema(Array(schema.utf8))
        do {
            let stored = try compiled.apply(to: Array(document))
            return stored.map { String(decoding: $0, as: UTF8.self) } ?? "unchanged"
        } catch {
            return error.reason
        }
    }

    @Test(
        "values at a limit are accepted, and the next value is rejected",
        arguments: [
            (#"{"maximum":9007199254740992}"#, "9007199254740992.0", "9007199254740993"),
            (#"{"maximum":0.1}"#, "0.010e1", "0.10000000000000000001"),
            (#"{"minimum":-1e2}"#, "-100", "-100.5"), (#"{"minimum":0}"#, "-0.0", "-1e-999"),
            (#"{"maximum":1}"#, "-1E99999999999999999999", "1e+99999999999999999999"),
            (#"{"type":"integer"}"#, "1.5e1", "15e-1"), (#"{"type":["null"]}"#, "null", "0"),
            (#"{"maxLength":2}"#, #""\ud83d\ude00é""#, #""e\u0301e""#),
            (#"{"minLength":2.0}"#, #""\\\n""#, #""\ud83d\ude00""#),
            (#"{"minItems":1,"maxItems":1}"#, "[[1,2]]", "[]"), (#"{"maxItems":1}"#, "[]", "[1,2]"),
            (#"{"enum":[[1]]}"#, "[1.0]", "[true]"),
            (#"{"const":"é"}"#, #""\u00e9""#, #""e\u0301""#),
            (#"{"const":{"a":1,"b":2}}"#, #"{"b":2,"a":1}"#, #"{"a":1,"a":1,"b":2}"#),
            (#"{"enum":[1,2],"const":2}"#, "2", "1"),
            (#"{"exclusiveMinimum":0}"#, "1e-999", "0.0"), (#"{"exclusiveMaximum":1}"#, "0.9", "1"),
            (#"{"anyOf":[{"type":"integer"},{"minimum":5}]}"#, "5.5", "4.5"),
            (#"{"anyOf":[{"required":["a"]},{"required":["b"]}]}"#, #"{"b":1}"#, #"{"c":1}"#),
            (##"{"type":"array","items":{"$ref":"#"}}"##, "[[[]],[]]", "[[[1]]]"),
            (##"{"$ref":"#/$defs/a~1%20~0","$defs":{"a/ ~":{"type":"null"}}}"##, "null", "1"),
            (
                ##"""
                {"$schema": "http://json-schema.org/draft-07/schema#", "title": "A",
                 "allOf": [{"$ref": "#/definitions/A"}], "definitions": {"A": {"required": ["a"]}}}
                """##, #"{"a":1}"#, "{}"
            ),
        ])
    func limits(schema: String, accepted: String, rejected: String) throws {
        #expect(try Self.outcome(schema, accepted.utf8) == "unchanged")
        #expect(throws: SchemaViolation.self) {
            try DocumentSchema(Array(schema.utf8)).apply(to: Array(rejected.utf8))
        }
    }

    @Test(
        "a violation names the value, whatever its name's spelling and however often it occurs",
        arguments: [
            (#"{"id":1,"a/b":[1,"x"]}"#, "/a~1b/1: expected integer, found string (type)"),
            (#"{"\u0069d":"x"}"#, "/id: expected number, found string (type)"),
            (#"{"id":1,"\u0069d":2}"#, "/id: the member occurs more than once"),
            (#"{"id":1,"x":null,"x":2}"#, "/x: expected null, found number (type)"),
            ("{}", "/id: the member is missing (required)"),
            (#"{"id":1} 2"#, "invalid JSON at byte 9: unexpected characters after the value"),
        ])
    func violations(document: String, reason: String) throws {
        let schema = #"""
            {"required": ["id"], "additionalProperties": {"type": "null"}, "properties":
              {"id": {"type": "number", "default": 0}, "a/b": {"items": {"type": "integer"}}}}
            """#
        #expect(try Self.outcome(schema, document.utf8) == reason)
    }

    @Test(
        "normalisation keeps the bytes of everything else",
        arguments: [
            (#"{ "n" : 1.50 , "s":"\u0041" }"#, "unchanged"),
            (#"{ "s" : " \t\u0041b  cd", "n":1e0 }"#, #"{ "s" : "\u0041b", "n":1e0 }"#),
            (#"{"s":"ab\ud83d\ude00c","n":0}"#, #"{"s":"ab\ud83d\ude00","n":0}"#),
            (#"{"x":[{}], "y":2, "n":1, "z":3 }"#, #"{"n":1 }"#),
            (#"{"x":1}"#, #"{"n":[1,"a b"]}"#), (#"{"s":"" }"#, #"{"s":"","n":[1,"a b"] }"#),
        ])
    func normalization(document: String, stored: String) throws {
        let schema = #"""
            {"x-drop-unknown": true, "additionalProperties": false, "properties": {
              "s": {"x-trim": true, "x-truncate": true, "maxLength": 3},
              "n": {"default": [1,
                "a b"]}}}
            """#
        #expect(try Self.outcome(schema, document.utf8) == stored)
    }

    /// The output of Pydantic 2 for a model with nested, optional, dated and recursive fields.
    private static let generated = ##"""
        {"$defs": {
          "Address": {"properties": {"city": {"title": "City", "type": "string"},
            "zip": {"anyOf": [{"type": "string"}, {"type": "null"}], "default": null}},
            "required": ["city"], "title": "Address", "type": "object"},
          "User": {"properties": {
            "born": {"format": "date-time", "title": "Born", "type": "string"},
            "flat": {"anyOf": [{"$ref": "#/$defs/Address"}, {"type": "null"}], "default": null},
            "kids": {"items": {"$ref": "#/$defs/User"}, "title": "Kids", "type": "array"}},
            "required": ["born"], "title": "User", "type": "object"}},
         "$ref": "#/$defs/User"}
        """##

    @Test(
        "a generated schema checks nested and optional members",
        arguments: [
            (#"{"born":"2026-01-02T03:04:05","flat":null}"#, "unchanged"),
            (#"{"born":"","flat":{"city":"a"}}"#, #"{"born":"","flat":{"city":"a","zip":null}}"#),
            (#"{"born":1}"#, "/born: expected string, found number (type)"),
            (#"{"born":"","flat":1}"#, "/flat: expected null or object, found number (type)"),
            (#"{"born":"","flat":{}}"#, "/flat/city: the member is missing (required)"),
            (#"{"born":"","kids":[{}]}"#, "/kids/0/born: the member is missing (required)"),
        ])
    func generatedSchema(document: String, expected: String) throws {
        #expect(try Self.outcome(Self.generated, document.utf8) == expected)
    }

    @Test("only the alternative that accepts a value normalises it")
    func alternatives() throws {
        let schema = ##"""
            {"items": {"anyOf": [
              {"properties": {"s": {"x-trim": true}, "kind": {"const": 1}}},
              {"properties": {"kind": {"const": 2}, "d": {"$ref": "#/$defs/d", "default": {}}}}]},
             "$defs": {"d": {"properties": {"n": {"default": 0}}}}}
            """##
        #expect(
            try Self.outcome(schema, #"[{"s":" a","kind":1},{"s":" a","kind":2}]"#.utf8)
                == #"[{"s":"a","kind":1},{"s":" a","kind":2,"d":{"n":0}}]"#)
        #expect(
            try Self.outcome(schema, #"[{"kind":3}]"#.utf8)
                == "/0: the value satisfies none of the alternatives (anyOf)")
    }

    @Test("nested alternatives take no exponential time")
    func nestedAlternatives() throws {
        let branch = ##"{"type":"array","items":{"$ref":"#"}}"##
        let schema = #"{"anyOf":[\#(branch),\#(branch)]}"#
        let open = String(repeating: "[", count: DocumentSchema.maxDocumentDepth)
        let close = String(repeating: "]", count: DocumentSchema.maxDocumentDepth)
        #expect(try Self.outcome(schema, (open + close).utf8) == "unchanged")
        #expect(try Self.outcome(schema, (open + "1" + close).utf8).contains("too many"))
    }

    @Test("depth, encoding and the growth by defaults are limited")
    func hostileDocuments() throws {
        #expect(try Self.outcome("true", repeatElement(0x5b, count: 100_000)).contains("of 128"))
        #expect(try Self.outcome("true", [0x22, 0xf0, 0x22]).contains("not valid UTF-8"))
        let text = String(repeating: "x", count: 1000)
        let schema = #"{"items":{"properties":{"a":{"default":"\#(text)"}}}}"#
        let document = "[" + String(repeating: "{},", count: 2000) + "{}]"
        #expect(try Self.outcome(schema, document.utf8).contains("defaults would add more than"))
    }

    @Test(
        "a schema is refused with the position of what is not supported",
        arguments: [
            (#"{"items":{"pattern":"a"}}"#, #"/items/pattern: the keyword "pattern" is not"#),
            (#"{"properties":{"a":{"$ref":"b"}}}"#, "/properties/a/$ref: expected a reference"),
            (##"{"items":{"$ref":"#/$defs/a"}}"##, "/items/$ref: the reference leads to no"),
            (##"{"$ref":"#"}"##, "the schema refers only to itself"),
            (##"{"items":{"$ref":"#","maxItems":1}}"##, "/items/maxItems: the keyword is not"),
            (##"{"items":{"$id":"a","items":{"$ref":"#"}}}"##, "/items/items/$ref: the keyword"),
            (#"{"allOf":[{},{}]}"#, "/allOf: "), (#"{"anyOf":[]}"#, "/anyOf: expected an array"),
            (#"{"anyOf":[{},{"not":{}}]}"#, "/anyOf/1/not: the keyword"),
            (#"{"exclusiveMinimum":true}"#, "/exclusiveMinimum: expected a number"),
            (#"{"$schema":"http://json-schema.org/draft-04/schema#"}"#, "/$schema: "),
            (##"{"properties":{"a":{"$ref":"#","default":{}}}}"##, "defaults add further"),
            (
                ##"{"const":[],"items":{"$ref":"#/$defs/a"},"$defs":{"a":{"x-trim":true}}}"##,
                "enum and const cannot apply"
            ),
            (#"{"x-trimm":true}"#, "/x-trimm: "),
            (#"{"items":[{}]}"#, "/items: expected a schema"), (#"{"type":"int"}"#, "/type: "),
            (#"{"maxLength":-1}"#, "/maxLength: "), (#"{"required":["a","a"]}"#, "/required: "),
            (#"{"type":"null","type":"null"}"#, "/type: the member occurs more than once"),
            (#"{"$schema":"draft-04"}"#, "/$schema: "), (#"{"x-truncate":true}"#, "/x-truncate: "),
            (#"{"properties":{"a":{"type":"null","default":1}}}"#, "/properties/a/default: "),
            (#"{"const":[],"items":{"x-trim":true}}"#, "enum and const cannot apply"),
            (#"{"title":"\#(String(repeating: "x", count: 16 << 10))"}"#, "the schema is 16396"),
        ])
    func refused(schema: String, reason: String) {
        let error = #expect(throws: SchemaViolation.self) { try DocumentSchema(Array(schema.utf8)) }
        #expect(error?.reason.hasPrefix(reason) == true, "\(error?.reason ?? "")")
    }

    @Test("a value with more elements than a schema can have is not decoded to its end")
    func hugeValueUnderEnum() throws {
        // Decoding the last element would give another reason, because it repeats a name.
        let elements = String(repeating: "0,", count: DocumentSchema.maxSize)
        let document = "[" + elements + #"{"a":1,"a":2}]"#
        let reason = try Self.outcome(#"{"enum":["a",[0]]}"#, document.utf8)
        #expect(reason == "the value is larger than those allowed (enum, const)")
    }
}
