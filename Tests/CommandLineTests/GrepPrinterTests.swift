import Foundation
import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

/// Uses ripgrep as the oracle: with the same documents as files and the same flags, the output must
/// be identical.
@Suite("grep output matches ripgrep's", .long, .enabled(if: Ripgrep.isInstalled))
struct GrepPrinterTests {
    static let documents: [(key: String, text: [UInt8])] = [
        ("a.txt", Array("alpha foo\nbeta\ngamma foo foo\nx\ny\nz\nlast Foo and food\n".utf8)),
        ("b.txt", Array("nothing here\n".utf8)),
        (
            "c.txt",
            Array("foo ".utf8) + [0xff, 0xfe] + Array(" bad\nb2\n\tfoo \"quoted\" \\\n".utf8)
        ),
        ("dir/deep.md", Array("one\ntwo\nthree\nfoofoo\nfive\nsix\nseven\nfoo".utf8) + [0x0a]),
        ("e.txt", Array("crlf foo\r\nplain\r\n\u{e9}t\u{e9} foo\u{1}\u{8}\u{c}\r\n".utf8)),
    ]

    static let plain = [
        "foo", "-n foo", "-N foo", "-i foo", "-in foo", "-w foo", "-vn foo", "-c foo", "-cv foo",
        "-ci foo", "-l foo", "-lc foo", "-lv foo", "-o foo", "-on foo", "-con foo", "-ovn foo",
        "-A1 foo", "-B 1 foo", "-n -C1 foo", "-C2 foo", "-A1 -B2 foo", "-m1 foo", "-m1 -A1 foo",
        "-m 2 -c foo", "-oC1 foo", "-S Foo", "-S foo", "-M 12 -n foo", "-M 8 -C1 foo",
        "-M 8 -o foo", "-F -e foo", "-v -c foo", "-q foo", "nomatch", "-c nomatch",
        "-x beta", "-xi last.*", "-e beta -e foo", "-F -e a.b -e foo", "-w -e foo -e be.*",
        "-o f.o*",
        #"-n --field-match-separator=\x09| foo"#, #"-C1 --context-separator=\t\q\\ foo"#,
        #"-C1 --field-context-separator=\r\x4 foo"#, "-on [a-z]{4,}", "^$", "-n ^", "-c $",
        "-x -F foo", "-vx beta", "-S -e Foo -e beta",
    ]

    static let layoutFlags = [
        "", "--heading", "--heading -n", "--color always", "--color always --heading -n",
        "--color=always --no-heading -n",
    ]

    static let cases = plain.flatMap { flags in layoutFlags.map { "\($0) \(flags)".trimmed } }

    @Test("the output matches ripgrep's byte for byte", arguments: cases)
    func equalBytes(_ flags: String) throws {
        let argv = flags.split(separator: " ").map(String.init)
        let ours = try Self.ours(["-a"] + argv)
        let theirs = try Ripgrep.run(argv, over: Self.documents)
        #expect(ours.code.rawValue == theirs.code)
        #expect(
            String(decoding: ours.bytes, as: UTF8.self).debugDescription
                == String(decoding: theirs.bytes, as: UTF8.self).debugDescription)
        #expect(ours.bytes == theirs.bytes)
    }

    @Test(
        "JSON Lines output matches ripgrep's except for timings and cluster-only fields",
        arguments: ["--json foo", "--json -C1 foo", "--json -v foo", "--json -io foo"])
    func equalJSON(_ flags: String) throws {
        let argv = flags.split(separator: " ").map(String.init)
        let ours = try Self.lines(Self.ours(argv).bytes)
        let theirs = try Self.lines(Ripgrep.run(argv, over: Self.documents).bytes)
        #expect(ours == theirs)
    }

    @Test("a quiet search with statistics prints only the totals of all documents")
    func quietStatistics() throws {
        let argv = ["-q", "--stats", "foo"]
        let ours = try Self.ours(argv).bytes.split(separator: 0x0a)
        let theirs = try Ripgrep.run(argv, over: Self.documents).bytes.split(separator: 0x0a)
        #expect(ours.count == theirs.count)
        for (line, expected) in zip(ours, theirs).prefix(3) { #expect(line == expected) }
    }

    @Test("with --binary, a value with a NUL byte is reported as a binary match")
    func binaryValue() throws {
        let documents = [(key: "a", text: Array("x\0foo\n".utf8)), (key: "b", text: [0x66, 0])]
        #expect(
            try Self.ours(["--binary", "^foo"], over: documents).bytes
                == Ripgrep.run(["--no-mmap", "^foo"], over: documents).bytes)
    }

    @Test(
        "with --binary, a matching element with a NUL byte is replaced by a notice",
        arguments: [["-N"], ["-N", "-C", "1"]])
    func binaryElement(flags: [String]) throws {
        let (values, arguments) = try ToolRun.values("grep", flags + ["--binary", "foo"])
        let request = try GrepCommandOptions(
            values, arguments: arguments, console: ToolRun.console())
        let lines = ["a\0foo", "foo"].enumerated().map {
            GrepHit.Line(
                number: $0.offset + 1, offset: $0.offset * 6, text: Array($0.element.utf8),
                isMatch: true)
        }
        var printer = GrepPrinter(request.style)
        var bytes: [UInt8] = []
        printer.print(
            GrepHit(key: "h", version: .zero, matchingLines: 2, lines: lines), to: &bytes)
        #expect(
            String(decoding: bytes, as: UTF8.self)
                == "h:foo\nh: binary file matches (found \"\\0\" byte around offset 1)\n")
    }

    /// Re-encodes each JSON record with sorted keys and without the fields that cannot match.
    private static func lines(_ bytes: [UInt8]) throws -> [String] {
        try bytes.split(separator: 0x0a).map { line in
            var record = try #require(
                JSONSerialization.jsonObject(with: Data(line)) as? [String: Any])
            var data = try #require(record["data"] as? [String: Any])
            for name in [
                "version", "complete", "cursor", "deadline_passed", "limit_reached",
                "missing_partitions", "reasons", "elapsed_total", "stats", "unreadable_values",
                "untested_values",
            ] {
                if name == "stats", let stats = data["stats"] as? [String: Any] {
                    data["matches"] = stats["matches"]
                    data["matched_lines"] = stats["matched_lines"]
                    data["searches_with_match"] = stats["searches_with_match"]
                }
                data[name] = nil
            }
            record["data"] = data
            return String(
                decoding: try JSONSerialization.data(withJSONObject: record, options: .sortedKeys),
                as: UTF8.self)
        }
    }

    private static func ours(
        _ argv: [String],
        over documents: [(key: String, text: [UInt8])] = GrepPrinterTests.documents
    ) throws -> (code: ExitCode, bytes: [UInt8]) {
        let (values, arguments) = try ToolRun.values("grep", ["--raw"] + argv)
        let request = try GrepCommandOptions(
            values, arguments: arguments, console: ToolRun.console())
        var matcher = try LineMatcher(request.query)
        var printer = GrepPrinter(request.style)
        var bytes: [UInt8] = []
        for document in documents.sorted(by: { GrepvineKey($0.key) < GrepvineKey($1.key) }) {
            let span = document.text.span.bytes
            guard let hit = matcher.search(span, key: GrepvineKey(document.key), version: .zero)
            else { continue }
            printer.print(hit, to: &bytes)
        }
        let outcome = GrepOutcome(
            GrepSummary(), hasMatches: printer.statistics.documents > 0, query: nil)
        printer.finish(GrepSummary(), elapsed: .zero, to: &bytes)
        return (outcome.code, request.isQuiet ? [] : bytes)
    }
}

/// Runs the installed ripgrep over temporary files that hold the documents.
enum Ripgrep {
    static let path = ["/usr/bin/rg", "/usr/local/bin/rg", "/opt/homebrew/bin/rg"]
        .first { FileManager.default.isExecutableFile(atPath: $0) }

    static var isInstalled: Bool { path != nil }

    static func run(
        _ flags: [String], over documents: [(key: String, text: [UInt8])]
    ) throws -> (code: Int32, bytes: [UInt8]) {
        let folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-rg-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: folder) }
        for document in documents {
            let file = folder.appendingPathComponent(document.key)
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try Data(document.text).write(to: file)
        }
        let arguments = ["--no-config", "--sort", "path"] + flags + documents.map(\.key).sorted()
        let result = try ChildProcessStream(try #require(path), arguments, in: folder).finish()
        return (result.code, Array(result.output))
    }
}
