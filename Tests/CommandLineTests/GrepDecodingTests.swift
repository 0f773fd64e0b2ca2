import Foundation
import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Encoded and binary values on the command line")
struct GrepDecodingTests {
    private static let text = "first\nneedle, needle\n"
    /// `text` in zlib and in gzip, and the start of an xz stream, each in base64.
    private static let zlib = "eJxLyywqLuHKS01NyUnVUYDQXABVcwdj"
    private static let gzip = "H4sIAAAAAAACA0vLLCou4cpLTU3JSdVRgNBcALInj38VAAAA"
    private static let xz = "/Td6WFoAAATm1rRGAgAhARYAAAB0L+WjAQAFbmVl"

    @Test("grep and get --decode agree on lines, and only people and JSON see the encodings")
    func decoded() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "user:7", RawArgument(Self.zlib))
        #expect(await node.run("grep", "-n", "needle").output == "user:7:2:needle, needle\n")
        #expect(await node.run("get", "--decode", "user:7").output == Self.text)
        #expect(await node.run("grep", "-l", "needle").output == "user:7\n")
        let pretty = await node.run("grep", "-lp", "--color=never", "needle")
        #expect(pretty.output == "user:7 (base64, zlib)\n")
        let json = await node.run("grep", "--json", "needle")
        #expect(json.output.contains(#""encodings":["base64","zlib"]"#))
        #expect(await node.run("grep", "--raw", "needle").code == .negative)
        #expect(await node.run("grep", "--keys", ":7$").output == "user:7\n")
    }

    @Test("an unreadable value makes a search incomplete, but not a listing", .long)
    func unreadable() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "x", RawArgument(Self.xz))
        let search = await node.run("grep", "--stats", "needle")
        #expect(search.code == .partial && search.output.hasSuffix("1 unreadable value\n"))
        #expect(search.errors.contains("--unreadable") && !search.errors.contains("partition"))
        #expect(await node.run("get", "--decode", "x").code == .partial)
        for listing in [await node.run("grep", "--unreadable"), await node.run("keys")] {
            #expect(listing.output == "x\n" && listing.code == .success)
        }
    }

    @Test("a search for keys counts binary values of unknown format, which one option lists")
    func unrecognized() async throws {
        let node = try SingleNodeFixture()
        for key in ["img:1", "img:2"] { _ = await node.run("set", RawArgument(key), "\u{1}\u{2}") }
        _ = await node.run("set", "text", "plain")
        let search = await node.run("grep", "-l", "needle")
        #expect(
            search.code == .negative && search.errors.contains("not recognized: 2 binary values"))
        #expect(await node.run("grep", "needle").errors == "")
        #expect(await node.run("grep", "--unrecognized").output == "2 img:\n")
        #expect(await node.run("grep", "--unrecognized", "-l").output == "img:1\nimg:2\n")
    }

    @Test("a value without a document is reported, and a serialized one is printed as JSON")
    func documents() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "php", #"a:1:{s:2:"id";i:7;}"#)
        _ = await node.run("set", "text", "seven")
        for level: RawArgument in ["one", "quorum"] {
            let run = await node.run("grep", "--json-path", "$.id != 8", "--consistency", level)
            #expect(run.output == "php:{\"id\":7}\n" && run.code == .success)
            #expect(run.errors.contains("not tested: 1 value "))
        }
        #expect(await node.run("get", "--decode", "php").output == #"{"id":7}"#)
    }

    @Test("a decoded element of a collection remains one line")
    func collection() {
        var entry = StoredEntry(
            value: Array("a\t\(Self.zlib)\nb\tplain\n".utf8), contentType: .hash, version: .zero,
            expiry: nil, mayBeStale: false)
        let encodings = entry.removeEncodings(at: SystemClock.wall())
        #expect(encodings == [.base64, .zlib])
        #expect(
            entry.value == Array("{\"a\":\"first\\nneedle, needle\\n\",\n \"b\":\"plain\"}\n".utf8))
    }

    @Test(
        "a read shows the document within a string, and remains JSON",
        arguments: [
            (.json, "%", "%"), (.list, "%\n", "%\n"), (.sortedSet, "%\t1\n", "%\t1\n"),
            (.hash, "f\t%\n", "{\"f\":%}\n"),
        ] as [(GrepvineContentType, String, String)])
    func embedded(_ type: GrepvineContentType, stored: String, shown: String) {
        let message = #"{"body":"W1s0NzExXSx7Im9rIjp0cnVlfV0=","id":"[1]"}"#
        var entry = StoredEntry(
            value: Array(stored.replacing("%", with: message).utf8), contentType: type,
            version: .zero, expiry: nil, mayBeStale: false)
        let encodings = entry.removeEncodings(at: SystemClock.wall())
        let expected = shown.replacing("%", with: #"{"body":[[4711],{"ok":true}],"id":"[1]"}"#)
        #expect(encodings == .base64 && entry.value == Array(expected.utf8))
    }

    @Test("a binary line is printed as the text around its match, except with -a")
    func binary() async throws {
        let node = try SingleNodeFixture()
        let long = String(repeating: "é", count: 99)
        let shown = String(repeating: "é", count: 29)
        let value: [UInt8] = Array("\(long)\0needle\r".utf8) + [0x94]
        _ = await node.run("set", "k", RawArgument(value))
        #expect(await node.run("grep", "needle").output == "k:…\(shown)\\x00needle\\x0d\\x94\n")
        #expect(await node.run("grep", "-ob", "needle").output == "k:199:needle\n")
        #expect(await node.run("grep", "-aI", "needle").bytes == value + [10])
        let coloured = "\u{1b}[1;31mneedle\u{1b}[0m \(long)\n"
        _ = await node.run("set", "k", RawArgument(Array(coloured.utf8)))
        #expect(await node.run("grep", "-I", "needle").output == coloured)
    }

    @Test(
        "flags that do not suit the target are refused",
        arguments: [
            ["--raw", "--keys", "x"], ["--keys", "-z", "x"], ["--unreadable", "x"],
            ["--unreadable", "-c"], ["--keys", "--json-path=$.a", "x"],
        ])
    func conflicts(_ argv: [String]) throws {
        let (values, arguments) = try ToolRun.values("grep", argv)
        #expect(throws: CommandError.self) {
            try GrepCommandOptions(values, arguments: arguments, console: ToolRun.console())
        }
    }
}
