import Foundation
import GrepvineDistCore
import GrepvineServer
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Argument parsing")
struct ArgumentParsingTests {
    private static let latin1: [UInt8] = Array("caf".utf8) + [0xe9]

    @Test("the value of another flag is not taken for --config")
    func configAsValue() async {
        let run = await ToolRun(["config", "show", "--zone", "--config=missing"])
        #expect(run.code == .success, "\(run.errors)")
        #expect(run.output.contains("--config=missing"))
    }

    @Test("repeatable flags accumulate, and other repeated flags cause an error or a warning")
    func repeated() async throws {
        let argv = [
            "x", "--json-path", "$.a > 1", "--json-path=$.b", "-m1", "-m2", "-g*.c", "-g*.h",
        ]
        let (values, arguments) = try ToolRun.values("grep", argv)
        let query = try GrepCommandOptions(values, arguments: arguments, console: ToolRun.console())
            .query
        #expect(query.filter.jsonPath == "$.a > 1 && $.b")
        #expect(query.filter.globs == ["*.c", "*.h"])
        #expect(query.limitPerDocument == 2)
        for argv in [
            ["grep", "x", "--prefix", "a", "--prefix", "b"],
            ["grep", "x", "--content-type=json", "--content-type=text"],
            ["grep", "x", "--newer-than=1h", "--newer-than=2h"],
            ["set", "k", "v", "--ttl=1s", "--ttl=2s"], ["load", "x", "--prefix=a", "--prefix=b"],
            ["get", "k", "--consistency=one", "--consistency=all"],
            ["chaos", "heal", "--peer", "a", "--peer", "b"],
        ] {
            let run = await ToolRun(argv)
            #expect(run.code == .failure)
            #expect(run.errors.contains("cannot be given more than once"), "\(argv)")
        }
        let node = await ToolRun(["config", "show", "--port", "1", "--port", "2"])
        #expect(node.errors == "grepvine: --port was given more than once; using the last value\n")
        #expect(node.output.contains("box-2"))
    }

    @Test("the last value wins silently only for the flags where ripgrep does the same")
    func overridden() {
        let silent = Setting.all.filter {
            $0.isRipgrepFlag && !$0.kind.isList && $0.kind != .toggle
        }
        #expect(
            Set(silent.map(\.flag)) == [
                "max-count", "after-context", "before-context",
                "context", "context-separator", "field-match-separator",
                "field-context-separator", "max-columns", "sort", "sortr", "color",
            ])
    }

    @Test("each JSON path must be valid on its own, and their total length is limited")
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

    @Test("keys, values, prefixes and file names preserve non-UTF-8 bytes")
    func bytes() throws {
        let command = try #require(Command.all.first { $0.name == "load" })
        let argv = [
            RawArgument(Self.latin1), RawArgument(Array("--prefix=".utf8) + Self.latin1), "--strip",
            RawArgument(Self.latin1),
        ]
        var parser = ArgumentParser(command, argv, over: ResolvedSettings(command.settings))
        try parser.parse()
        #expect(parser.arguments == [RawArgument(Self.latin1)])
        #expect(parser.values[.addedPrefix].bytes == Self.latin1)
        #expect(parser.values[.strip].bytes == Self.latin1)
        #expect(
            try ValueArgumentReader.bytes(RawArgument(Self.latin1), ToolRun.console())
                == Self.latin1)
    }

    @Test("invalid UTF-8 is rejected where text is required")
    func notText() async {
        for argv: [RawArgument] in [
            ["grep", RawArgument(Self.latin1)], ["grep", "x", "-g", RawArgument(Self.latin1)],
            ["config", "show", "--name", RawArgument(Self.latin1)],
            ["expire", "k", RawArgument(Self.latin1)],
        ] {
            let run = await ToolRun(raw: argv)
            #expect(run.code == .failure)
            #expect(run.errors.contains("caf\u{fffd}"), "\(run.errors)")
        }
    }

    @Test("the binary receives non-UTF-8 arguments unchanged")
    func rawProcessArguments() throws {
        let folder = try TemporaryFolder()
        let node = try SingleNodeFixture()
        defer { withExtendedLifetime(node) {} }
        let script = """
            export GREPVINE_SERVER=\(node.server.address) GREPVINE_TIMEOUT=120s
            "$0" set "$(printf 'caf\\351')" foo >/dev/null && exec "$0" grep foo
            """
        let run = try ChildProcessStream(
            "/bin/sh", ["-c", script, ChildProcessStream.binary], in: folder.url)
        #expect(try run.line().map([UInt8].init) == Self.latin1 + Array(":foo".utf8))
        #expect(run.waitForExit() == 0)
    }

    @Test("every duration, size and integer flag rejects values that are too large", .long)
    func tooLarge() async throws {
        let numbers = ["9223372037s", "9999999999s", "99999999999999999999d", "1e9d"]
        let sizes = ["9007199254740993t", "99999999999999999999999", "8388608t"]
        for command in Command.all {
            for setting in command.settings {
                let texts =
                    switch setting.kind {
                    case .duration, .keyword(_, or: .duration): numbers
                    case .bytes: sizes
                    case .integer: ["9223372036854775808", "-9223372036854775809"]
                    default: [String]()
                    }
                for text in texts {
                    let error = #expect(throws: CommandError.self) {
                        try ToolRun.values(command.name, ["--\(setting.flag)=\(text)"])
                    }
                    #expect(error?.message.contains("invalid value `\(text)`") == true)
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

    @Test("flags may precede the command")
    func leadingFlags() async {
        let run = await ToolRun(["--port", "7", "--json", "config", "show", "--http-port=8"])
        #expect(run.code == .success)
        #expect(run.output.contains("\"port\":{\"value\":\"7\""))
        #expect(run.output.contains("\"http.port\":{\"value\":\"8\""))
        #expect(await ToolRun(["--json", "version"]).output.hasPrefix("{"))
        #expect(await ToolRun(["--nonsense", "get", "k"]).errors.contains("`--nonsense`"))
    }

    @Test("a flag takes a value in every command or in none, so it can precede the command")
    func oneKindOfFlag() {
        // `lock --wait` takes a duration and `topology --wait` does not, so it must follow them.
        // The same goes for `bench --keys` and `grep --keys`.
        for (flag, settings) in Dictionary(grouping: Setting.all, by: \.flag)
        where flag != "wait" && flag != "keys" {
            #expect(Set(settings.map { $0.kind == .toggle }).count == 1, "--\(flag)")
        }
    }

    @Test("an address without a port uses the default port")
    func defaultPort() throws {
        let values = try ToolRun.values("get", ["k", "--server", "n1,[::1],n2:8000"]).values
        #expect(
            values[.server].map(\.description) == ["n1:7946", "[::1]:7946", "n2:8000"])
        for text in ["tcp://n1", "::1", "", "n1:", "n1:0", "n1:70000"] {
            #expect(AddressFormat.parse(text, port: 7946) == nil, "\(text)")
        }
    }
}

/// A temporary directory that is deleted when the object is deallocated.
final class TemporaryFolder {
    let url = FileManager.default.temporaryDirectory
        .appendingPathComponent("grepvine-words-\(UUID().uuidString)")

    init() throws {
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: url) }
}
