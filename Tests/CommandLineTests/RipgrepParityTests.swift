import Foundation
import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineTools

/// Runs ripgrep, and the flag parser, matcher and printer of `grep`, on the same files with the
/// same flags. The output, including colours, and the exit codes must be identical.
@Suite("grep's parity with ripgrep", .long, .enabled(if: Ripgrep.isInstalled))
struct RipgrepParityTests {
    /// Flags that make ripgrep search the same files in the same order. They also disable memory
    /// mapping, which changes where NUL bytes are detected, and byte order mark detection.
    private static let theirs = [
        "--no-config", "-uu", "--sort", "path", "--no-mmap", "-H", "-E", "none",
    ]

    static let flags: [String] = [
        "", "-n", "-N", "-i", "-S", "-w", "-x", "-v", "-c", "-cv", "-l", "-o", "-on", "-co",
        "--count-matches", "--files-without-match", "-q", "-m1", "-m2 -A3 -n", "-m1 -c", "-A2",
        "-B2", "-C1", "-nC2", "-A1 -B3", "-C1 --no-context-separator",
        "-C1 --context-separator ~~", "--column", "--column -n", "-b", "-ob", "--vimgrep",
        "--heading", "--heading -n", "-p", "-pC1", "-0", "-0l", "-0c", "-I", "-H", "-In", "--trim",
        "--trim -n -C1", "-M 40", "-M 40 -C1", "-M 40 --max-columns-preview",
        "-M 30 --max-columns-preview --column", "-M 20 -o", "-a", "--binary", "--binary -c",
        "--binary -l", "--crlf", "--crlf -o", "--crlf -C1", "-F", "-v -n -C1", "-vm2 -A2",
        "--field-match-separator = --field-context-separator + -nC1",
        "--json", "--json -C1", "--json --binary", "--json -v", "-i -s", "-s -i", "-i -S", "-S -s",
    ]

    @Test(
        "the output matches ripgrep's for every flag combination", arguments: flags,
        ["", "--color always"])
    func equalFlags(_ flags: String, _ color: String) throws {
        guard !(flags.contains("--json") && !color.isEmpty) else { return }
        for words in color.isEmpty ? ["foo", "-e fo+ -e x$"] : ["foo|[0-9]{3}-"] {
            try expectEqual(Self.words(flags) + Self.words(color) + Self.words(words))
        }
    }

    @Test("explicitly named files are searched regardless of their content")
    func named() throws {
        for flags in [
            "", "-n", "-c", "-l", "-o", "--color always", "-a", "--json", "-v -c",
        ] {
            for files in [
                "code/main.c", "binary/early", "binary/late nofeed.txt",
            ] {
                try expectEqual(Self.words(flags) + ["foo"], Self.words(files))
            }
        }
    }

    @Test("a pattern file may have LF or CRLF line endings", arguments: ["\n", "\r\n"])
    func patternFile(_ end: String) throws {
        let file = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-patterns-\(UUID())")
        defer { try? FileManager.default.removeItem(at: file) }
        try "foo\(end)x$\(end)".write(to: file, atomically: true, encoding: .utf8)
        for flags in ["-n", "-F -n", "-S"] {
            try expectEqual(Self.words(flags) + ["-f", file.path])
        }
    }

    @Test("lines and matches equal ripgrep's for every pattern", arguments: ParityPatterns.all)
    func equalPattern(_ pattern: String) throws {
        let (flags, text) = Self.split(pattern)
        let counts = flags.contains("-c")
        let shape = counts ? [] : ["-n", "--color", "always"]
        // Skip the long filler files, which add little pattern coverage.
        try expectEqual(flags + shape + ["-e", text], skipping: ["binary", "zz"])
    }

    @Test("the parity tests cover at least 200 patterns and 40 flag combinations")
    func caseCounts() {
        #expect(Set(ParityPatterns.all).count >= 200)
        #expect(Set(Self.flags).count >= 40)
    }

    /// Compares document by document, so that memory use does not grow with the tree.
    private func expectEqual(
        _ words: [String], _ paths: [String] = [], skipping folders: [String] = []
    ) throws {
        let corpus = ParityCorpus.shared
        let request = try Self.request(words, isNamed: !paths.isEmpty)
        let theirs = try ChildProcessStream(
            try #require(Ripgrep.path), Self.theirs + folders.map { "-g!\($0)" } + words + paths,
            in: corpus.folder)
        guard var matcher = try? LineMatcher(request.query) else {
            #expect(try theirs.finish().code == 2, "ripgrep accepts \(words)")
            return
        }
        var printer = GrepPrinter(request.style)
        for path in paths.isEmpty ? try corpus.files(at: "") : paths
        where !path.split(separator: "/").contains(where: { folders.contains(String($0)) }) {
            let text = [UInt8](try Data(contentsOf: corpus.folder.appendingPathComponent(path)))
            guard let hit = matcher.search(text.span.bytes, key: GrepvineKey(path), version: .zero)
            else { continue }
            var bytes: [UInt8] = []
            printer.print(hit, to: &bytes)
            if request.query.binary == .skip, hit.binaryOffset != nil {
                bytes.replace(
                    "binary file matches (".utf8,
                    with: "WARNING: stopped searching binary file after match (".utf8)
            }
            if !request.isQuiet { try Self.require(bytes, from: theirs, words + [path]) }
        }
        var summary: [UInt8] = []
        printer.finish(GrepSummary(), elapsed: .zero, to: &summary)
        try Self.require(summary, from: theirs, words)
        #expect(try theirs.peek().isEmpty, "\(words) \(paths)")
        let outcome = GrepOutcome(
            GrepSummary(), hasMatches: printer.statistics.documents > 0, query: nil)
        #expect(theirs.waitForExit() == outcome.code.rawValue, "\(words) \(paths)")
    }

    /// Parses the flags, with ripgrep's default for binary files that are named or found.
    private static func request(_ words: [String], isNamed: Bool) throws -> GrepCommandOptions {
        let path = words.firstIndex(of: "-f").map { words[$0 + 1] }
        let console = ToolRun.console(
            variables: ProcessInfo.processInfo.environment,
            files: try path.map { [$0: try String(contentsOfFile: $0, encoding: .utf8)] } ?? [:])
        let (values, arguments) = try ToolRun.values(
            "grep", (isNamed ? ["--raw", "--binary"] : ["--raw"]) + words)
        var request = try GrepCommandOptions(values, arguments: arguments, console: console)
        if request.style.escapesBinaryLines {
            request.query.binary = .skip
            request.style.escapesBinaryLines = false
        }
        return request
    }

    /// Requires that ripgrep's output continues with these bytes, or with equal JSON records.
    private static func require(
        _ bytes: [UInt8], from theirs: ChildProcessStream, _ words: [String]
    ) throws {
        guard !words.contains("--json") else {
            for line in bytes.split(separator: 10) {
                let ours = try record(Data(line))
                let expected = try theirs.line().map(record)
                try #require(ours == expected, "\(words)")
            }
            return
        }
        var rest = Data(bytes)
        while !rest.isEmpty {
            let chunk = try theirs.peek().prefix(rest.count)
            func shown(_ data: Data) -> String {
                let equal = zip(rest, chunk).prefix { $0 == $1 }.count
                return String(
                    decoding: data.dropFirst(max(0, equal - 100)).prefix(200), as: UTF8.self)
            }
            let isEqual = !chunk.isEmpty && chunk == rest.prefix(chunk.count)
            try #require(isEqual, "\(words)\nours:   \(shown(rest))\ntheirs: \(shown(chunk))")
            rest = rest.dropFirst(chunk.count)
            theirs.skip(chunk.count)
        }
    }

    private static func words(_ text: String) -> [String] {
        text.split(separator: " ").map(String.init)
    }

    /// Splits `text` into its leading flags and a pattern that may contain spaces.
    private static func split(_ text: String) -> ([String], String) {
        var flags: [String] = []
        var rest = text[...]
        while rest.hasPrefix("-"), let space = rest.firstIndex(of: " "), space < rest.endIndex {
            let flag = String(rest[..<space])
            guard flag.dropFirst().allSatisfy({ $0.isLetter || $0 == "-" }), flag != "--" else {
                break
            }
            rest = rest[rest.index(after: space)...]
            if flag == "-e" { break }
            flags.append(flag)
        }
        return (flags, String(rest))
    }

    /// Normalises a JSON record by removing timings and grepvine-only fields.
    private static func record(_ line: Data) throws -> String {
        var record = try #require(JSONSerialization.jsonObject(with: line) as? [String: Any])
        var data = record["data"] as? [String: Any] ?? [:]
        let stats = data["stats"] as? [String: Any] ?? [:]
        for name in [
            "version", "complete", "cursor", "deadline_passed", "limit_reached",
            "missing_partitions", "reasons", "elapsed_total", "unreadable_values",
            "untested_values",
        ] { data[name] = nil }
        let kept = ["matches", "matched_lines", "searches_with_match"]
        data["stats"] = kept.map { "\(stats[$0] as? Int ?? 0)" }
        record["data"] = data
        return String(
            decoding: try JSONSerialization.data(withJSONObject: record, options: .sortedKeys),
            as: UTF8.self)
    }
}
