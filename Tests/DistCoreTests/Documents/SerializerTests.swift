import Foundation
import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import TestSupport
import Testing

@Suite("Serialised values as JSON")
struct SerializerTests {
    /// Reads the output of Tests/Tools/serialized-values.py.
    private func fixtures() throws -> [(writer: String, bytes: [UInt8], json: String)] {
        let file = URL(filePath: #filePath).deletingLastPathComponent().appending(
            path: "serialized-values.txt")
        let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
        try #require(lines.count > 50)
        return try lines.map { line in
            let fields = line.split(separator: "\t").map(String.init)
            return (fields[0], try #require([UInt8](hexadecimal: fields[1])), fields[2])
        }
    }

    private func transcode(_ bytes: [UInt8], limit: Int = 16 << 20) -> Transcoding {
        bytes.withUnsafeBytes { Serializer.transcode($0, limit: limit) }
    }

    private func latin1(_ text: String) -> [UInt8] { text.unicodeScalars.map { UInt8($0.value) } }

    @Test("the output of the real serialisers has the documented form, within an exact limit")
    func realValues() throws {
        for (writer, bytes, expected) in try fixtures() {
            guard
                case .document(let json, let serializer, _) = transcode(
                    bytes, limit: expected.utf8.count)
            else {
                Issue.record("\(writer) is not a document: \(expected)")
                continue
            }
            #expect(String(decoding: json, as: UTF8.self) == expected, "\(writer)")
            #expect(writer.hasPrefix("\(serializer)"))
            #expect(transcode(bytes, limit: json.count - 1) == .oversized)
            #expect(transcode(bytes.dropLast()) == .unrecognized)
            #expect(transcode(bytes + bytes.suffix(1)) == .unrecognized)
        }
    }

    private static let pickle = "\u{80}\u{4}}\u{8c}\u{1}aK\u{1}s."
    private static let php = #"a:1:{s:1:"a";i:1;}"#
    private static let symfony = "\u{9d}1234\0\0\0\u{4}_"
    private static let rails = "\0\u{11}\u{1}12345678\u{2}\0\0\0v1"
    private static let headers: [(String, Serializer)] = [
        (#"{"ct": 1.5, "v": 2}|\#(pickle)"#, .pickle),
        (#"{"ct": 1.5, "v": 2}|{"\u0061": 1}"#, .json),
        ("md5:0123456789abcdef0123456789abcdef_\(pickle)", .pickle),
        ("msgpack:\u{81}\u{a1}a\u{1}", .messagePack),
        ("\(rails)\u{4}\u{8}{\u{6}:\u{6}ai\u{6}", .marshal),
        ("\(rails)\u{cc}\u{80}\u{81}\u{d4}\0a\u{1}", .messagePack),
        ("\(symfony)\0\0\u{6}a:0:{}\(php)", .php),
        ("a:1:{s:10:\"\(symfony)\";\(php)}", .php),
        ("O:1:\"\u{a9}\":1:{s:6:\"expiry\";\(php)}", .php),
    ]

    @Test("a library's header is not part of the document", arguments: headers)
    func header(_ value: String, _ serializer: Serializer) {
        #expect(transcode(latin1(value)) == .document(Array(#"{"a":1}"#.utf8), serializer))
    }

    @Test("a call in a pickle of Python 2 is only its argument")
    func call() {
        let value = latin1("cshop\ngreet\np1\n(S'Zo\\xc3\\xab\\n'\ntR.")
        #expect(transcode(value) == .document(Array(#""Zoë\n""#.utf8), .pickle))
    }

    @Test(
        "text, wrappers and inconsistent values are not documents",
        arguments: [
            "", "N.", "(l.", "(see above).", "cats\ndogs\n.", "a:hover{}", "x|y:z;", "![1]",
            #"{"a":1}"#, #"{"ct": "a|b"}"#, "\u{93}\u{1}\u{2}\u{3}", "\u{dc}\u{1}\0abc",
            #"a:3:{i:0;C:1:"A":2:{N;}i:1;i:5;i:2;R:3;}"#,
            "\u{4}\u{8}o: ActiveSupport::Cache::Entry\u{7}:\u{b}@value\"\u{6}x:\u{10}@compressedT",
        ])
    func unrecognized(_ value: String) {
        #expect(transcode(latin1(value)) == .unrecognized)
    }

    @Test(
        "nesting is limited",
        arguments: [
            ["\u{80}\u{2}N", "\u{85}", "", "."], ["", "\u{81}\u{a1}a", "", "\0"],
            ["\u{4}\u{8}", "[\u{6}", "", "0"], ["", "a:1:{i:0;", "}", "N;"],
            ["\0\0\0\u{2}", "\u{14}\u{1}\u{6}\0", "", "\0"],
        ])
    func nesting(_ parts: [String]) {
        let header = parts[0]
        let opening = parts[1]
        let closing = parts[2]
        let innermost = parts[3]
        func nested(_ depth: Int) -> Transcoding {
            let start = header + String(repeating: opening, count: depth)
            return transcode(latin1(start + innermost + String(repeating: closing, count: depth)))
        }
        #expect(![.oversized, .unrecognized].contains(nested(128)))
        #expect(nested(129) == .oversized)
    }

    @Test("back references expand in proportion to the input, whatever the caller's limit")
    func expansion() {
        let text = String(repeating: "a", count: 255)
        let doublings = String(repeating: "2\u{86}", count: 13)
        #expect(transcode(latin1("\u{80}\u{4}\u{8c}\u{ff}\(text)\(doublings).")) == .oversized)
    }

    @Test("a class that is itself an object is refused without recursion")
    func javaClassChain() {
        #expect(
            transcode([0xac, 0xed, 0, 5] + repeatElement(0x73, count: 100_000)) == .unrecognized)
    }

    @Test("work that leaves no output counts against the limits")
    func hiddenWork() {
        let name = "X\0\u{10}\0\0" + String(repeating: "a", count: 4096)
        let calls = String(repeating: "h\0h\u{1}R0", count: 2000)
        let failing = "\u{80}\u{4}cbuiltins\ngetattr\n\u{94}0\(name)N\u{86}\u{94}0\(calls)N."
        #expect(transcode(latin1(failing)) == .oversized)
        let zero = "\u{8b}\0\u{4}\0\0" + String(repeating: "\0", count: 1024)
        let doublings = String(repeating: "2\u{86}", count: 10)
        #expect(transcode(latin1("\u{80}\u{4}\(zero)\(doublings).")) == .oversized)
    }

    @Test("the content of a string does not hide its attribute of the same name")
    func generatedName() {
        let value = latin1("\u{4}\u{8}I\"\u{6}x\u{6}:\u{b}@valuei\u{6}")
        #expect(transcode(value) == .document(Array(#"{"value":1,"@value":"x"}"#.utf8), .marshal))
    }

    @Test("binary identifiers that start like MessagePack are not documents")
    func randomBytes() {
        var generator = SeededGenerator(testSeed: 76)
        for _ in 0..<5000 {
            var bytes = (0..<16).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
            bytes[0] = 0x80 | bytes[0] & 31
            #expect(transcode(bytes) == .unrecognized)
        }
    }

    @Test("a sparse bitmap that is valid MessagePack is not a document")
    func bitmap() {
        let days = [UInt8](repeating: 0, count: 14) + [0x40]
        let bitmap: [[UInt8]] = [[0x88], days, [0x88], days, [0x88], days, [1]]
        #expect(transcode(Array(bitmap.joined())) == .unrecognized)
    }

    @Test("a corrupt value is refused or becomes valid JSON")
    func mutations() throws {
        var generator = SeededGenerator(testSeed: 76)
        var documents = 0
        for original in try fixtures().map(\.bytes) + Self.headers.map({ latin1($0.0) }) {
            for _ in 0..<60 {
                var bytes = original
                let index = Int.random(in: bytes.indices, using: &generator)
                let noise = (0..<generator.next() % 3).map { _ in
                    UInt8(truncatingIfNeeded: generator.next())
                }
                bytes.replaceSubrange(index...index, with: noise)
                guard case .document(let json, _, _) = transcode(bytes) else { continue }
                documents += 1
                #expect(String(validating: json, as: UTF8.self) != nil)
                _ = try JSONReader(json, maxDepth: 256)
            }
        }
        #expect(documents > 300)
    }
}
