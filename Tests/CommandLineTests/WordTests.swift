import Foundation
import GrepvineDistCore
import Testing

@testable import grepvine

@Suite("Words of the command line")
struct WordTests {
    private static let latin: [UInt8] = Array("caf".utf8) + [0xe9]

    @Test("flags that add up do, and nothing that was said is dropped without a word")
    func repeated() async throws {
        let words = [
            "x", "--json-path", "$.a > 1", "--json-path=$.b", "-m1", "-m2", "-g*.c", "-g*.h",
        ]
        let (values, arguments) = try ToolRun.values("grep", words)
        let query = try GrepRequest(values, arguments: arguments, console: ToolRun.console()).query
        #expect(query.filter.jsonPath == "$.a > 1 && $.b")
        #expect(query.filter.globs == ["*.c", "*.h"])
        #expect(query.limitPerDocument == 2)
        for words in [
            ["grep", "x", "--prefix", "a", "--prefix", "b"],
            ["grep", "x", "--content-type=json", "--content-type=text"],
            ["grep", "x", "--newer-than=1h", "--newer-than=2h"],
            ["set", "k", "v", "--ttl=1s", "--ttl=2s"], ["load", "x", "--prefix=a", "--prefix=b"],
            ["get", "k", "--consistency=one", "--consistency=all"],
            ["chaos", "heal", "--peer", "a", "--peer", "b"],
        ] {
            let run = await ToolRun(words)
            #expect(run.code == .failure)
            #expect(run.errors.contains("cannot be given more than once"), "\(words)")
        }
        let node = await ToolRun(["config", "show", "--port", "1", "--port", "2"])
        #expect(node.errors == "grepvine: --port was given more than once; using the last value\n")
        #expect(node.output.contains("box-2"))
    }

    @Test("only where ripgrep does it the last of two values counts in silence")
    func overridden() {
        let silent = Setting.all.filter { $0.repeatPolicy == .lastWins && $0.kind != .toggle }
        #expect(
            Set(silent.map(\.flag)) == [
                "max-count", "max-depth", "max-filesize", "after-context", "before-context",
                "context", "context-separator", "field-match-separator",
                "field-context-separator", "max-columns", "sort", "color",
            ])
    }

    @Test("two JSON paths must each be whole, and short enough together")
    func brokenPaths() async {
        for paths in [["$.a == 'x", "$.b'"], ["$.a", "b"], ["$.a", ""]] {
            let run = await ToolRun(["grep", "x"] + paths.map { "--json-path=\($0)" })
            #expect(run.code == .failure)
            #expect(run.errors.hasPrefix("grepvine: --json-path: "), "\(run.errors)")
        }
        let long = "$." + String(repeating: "a", count: 600)
        let run = await ToolRun(["grep", "x", "--json-path", long, "--json-path", long])
        #expect(run.errors.contains("exceed the limit of 1024 bytes in total"))
    }

    @Test("keys, values, prefixes and names of files keep bytes that are no text")
    func bytes() throws {
        let command = try #require(Command.all.first { $0.name == "load" })
        let words = [
            RawArgument(Self.latin), RawArgument(Array("--prefix=".utf8) + Self.latin), "--strip",
            RawArgument(Self.latin),
        ]
        var parser = ArgumentParser(command, words, over: ResolvedSettings(command.settings))
        try parser.parse()
        #expect(parser.arguments == [RawArgument(Self.latin)])
        #expect(parser.values.rawValue("prefix")?.bytes == Self.latin)
        #expect(parser.values.rawValue("strip")?.bytes == Self.latin)
        #expect(try ValueSource.bytes(RawArgument(Self.latin), ToolRun.console()) == Self.latin)
    }

    @Test("what must be text and is not is refused")
    func notText() async {
        for words: [RawArgument] in [
            ["grep", RawArgument(Self.latin)], ["grep", "x", "-g", RawArgument(Self.latin)],
            ["config", "show", "--name", RawArgument(Self.latin)],
            ["expire", "k", RawArgument(Self.latin)],
        ] {
            let run = await ToolRun(raw: words)
            #expect(run.code == .failure)
            #expect(run.errors.contains("caf\u{fffd}"), "\(run.errors)")
        }
    }

    @Test("a process takes the words that it was called with as they are")
    func ofProcess() throws {
        let folder = try TemporaryFolder()
        let script = """
            name=$(printf 'caf\\351'); echo foo > "$name"; exec "$0" grep --files -H foo "$name"
            """
        let run = try ToolStream("/bin/sh", ["-c", script, ToolStream.binary], in: folder.url)
        #expect(try run.line().map([UInt8].init) == Self.latin + Array(":foo".utf8))
        #expect(run.end() == 0)
    }

    @Test("every flag that takes a time, a size or a number refuses what is too large, and says so")
    func tooLarge() async throws {
        let numbers = ["9223372037s", "9999999999s", "99999999999999999999d", "1e9d"]
        let sizes = ["9007199254740993t", "99999999999999999999999", "8388608t"]
        for command in Command.all {
            for setting in command.settings {
                let texts =
                    switch setting.kind {
                    case .duration: numbers
                    case .bytes: sizes
                    case .integer: ["9223372036854775808", "-9223372036854775809"]
                    default: [String]()
                    }
                for text in texts {
                    let stop = #expect(throws: CommandError.self) {
                        try ToolRun.values(command.name, ["--\(setting.flag)=\(text)"])
                    }
                    #expect(stop?.message.contains("invalid value `\(text)`") == true)
                }
            }
        }
        for text in numbers {
            let run = await ToolRun(["expire", "k", text])
            #expect(run.code == .failure)
            #expect(run.errors.contains("invalid duration `\(text)`"))
            #expect(run.errors.contains("at most 36500d"))
        }
    }

    @Test("flags before the command are taken as if they stood behind it")
    func leadingFlags() async {
        let run = await ToolRun(["--port", "7", "--json", "config", "show", "--http-port=8"])
        #expect(run.code == .success)
        #expect(run.output.contains("\"port\":{\"value\":\"7\""))
        #expect(run.output.contains("\"http.port\":{\"value\":\"8\""))
        #expect(await ToolRun(["--json", "version"]).output.hasPrefix("{"))
        #expect(await ToolRun(["--nonsense", "get", "k"]).errors.contains("`--nonsense`"))
    }

    @Test("a flag takes a value in every command or in none, so that it may stand before them")
    func oneKindOfFlag() {
        for (flag, settings) in Dictionary(grouping: Setting.all, by: \.flag) {
            #expect(Set(settings.map { $0.kind == .toggle }).count == 1, "--\(flag)")
        }
    }

    @Test("an address without a port means the one that nodes listen on")
    func assumedPort() throws {
        let values = try ToolRun.values("get", ["k", "--server", "n1,[::1],n2:8000"]).values
        #expect(
            values.addresses("server").map(\.description) == ["n1:7946", "[::1]:7946", "n2:8000"])
        for text in ["tcp://n1", "::1", "", "n1:", "n1:0", "n1:70000"] {
            #expect(AddressFormat.parse(text, port: 7946) == nil, "\(text)")
        }
    }
}

/// A folder that goes with the object.
final class TemporaryFolder {
    let url = FileManager.default.temporaryDirectory
        .appendingPathComponent("grepvine-words-\(UUID().uuidString)")

    init() throws {
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: url) }
}
