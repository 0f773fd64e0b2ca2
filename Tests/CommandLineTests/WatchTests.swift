import Foundation
import GrepvineDistCore
import GrepvineServer
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("watch and grep --follow", .timeLimit(.minutes(15)))
struct WatchTests {
    /// Returns the fields of each line that `watch` printed, without the version.
    private func changes(_ run: ToolRun) -> [String] {
        #expect(run.code == .success, "\(run.errors)")
        return run.output.split(separator: "\n").map { line in
            let fields = line.split(separator: "\t")
            return (fields.prefix(1) + fields.dropFirst(2)).joined(separator: " ")
        }
    }

    @Test("runs with a cursor file print each change once, whatever their limits")
    func cursorFile() async throws {
        let node = try SingleNodeFixture()
        let path = FileManager.default.temporaryDirectory.path + "/cursor-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        func watch(_ end: RawArgument) async -> ToolRun {
            let saved = try? String(contentsOfFile: path, encoding: .utf8)
            return await ToolRun(
                raw: [
                    "watch", "k", "--existing", "--values", "--cursor-file", RawArgument(path), end,
                    "--server", RawArgument("\(node.server.address)"),
                ], variables: ["GREPVINE_TIMEOUT": "120s"], files: saved.map { [path: $0] } ?? [:])
        }
        for key: RawArgument in ["k1", "other"] { _ = await node.run("set", key, "one") }
        #expect(changes(await watch("--once")) == ["set k1 one"])
        for key: RawArgument in ["k2", "k3"] { _ = await node.run("set", key, "a\nb") }
        _ = await node.run("del", "k1")
        #expect(changes(await watch("--limit=1")) == [#"set k2 a\nb"#])
        #expect(changes(await watch("--once")) == [#"set k3 a\nb"#, "delete k1"])
        #expect(changes(await watch("--once")) == [])

        try Data().write(to: URL(fileURLWithPath: path))
        #expect(await watch("--once").errors.contains("does not hold a cursor"))
        let damaged = await node.run("watch", "--cursor", "nonsense")
        #expect(damaged.code == .failure && damaged.errors.contains("cursor"))
    }

    @Test("a limit that is reached among the existing keys is an incomplete result")
    func limitedListing() async throws {
        let node = try SingleNodeFixture()
        for key: RawArgument in ["a", "b", "c"] { _ = await node.run("set", key, "one") }
        #expect(await node.run("watch", "--existing", "--limit=2").code == .partial)
        #expect(await node.run("grep", "one", "--follow", "--limit=2").code == .partial)
        #expect(await node.run("watch", "--existing", "--limit=4", "--once").code == .success)
    }

    @Test("a followed grep has the output and the exit codes of grep", .long)
    func follow() async throws {
        let node = try SingleNodeFixture()
        _ = await node.run("set", "a", "hay\nneedle\nhay")
        _ = await node.run("set", "b", "needle needle")
        for flag: RawArgument in ["-n", "-c", "-l", "-C1", "-o", "--heading", "-v", "-q"] {
            let followed = await node.run("grep", "needle", flag, "--follow", "--once")
            #expect(followed.code == .success, "\(flag): \(followed.errors)")
            #expect(await node.run("grep", "needle", flag).output == followed.output, "\(flag)")
        }
        let none = await node.run("grep", "needle", "--follow", "--skip-existing", "--once")
        #expect(none.code == .negative && none.output == "")
        let cursor = RawArgument(String(none.errors.dropLast().split(separator: " ").last ?? ""))
        _ = await node.run("set", "c", "needle")
        let json = await node.run(
            "grep", "needle", "--follow", "--json", "--limit=1", "--cursor", cursor)
        #expect(json.output.contains(#"{"type":"begin","data":{"path":{"text":"c"}"#))
        #expect(json.output.contains(#""type":"checkpoint""#))
    }

    @Test(
        "incompatible flags are refused",
        arguments: [
            "grep x --follow --delete", "grep x --follow --explain", "grep x --follow --stats",
            "grep x --follow --explain", "grep x --follow --expire 1h", "grep x --once",
            "grep x --follow --sort path", "grep x --follow --consistency one",
            "grep x --skip-existing", "watch --existing --cursor c",
            "watch --cursor c --cursor-file f",
        ])
    func refused(_ line: String) async {
        let run = await ToolRun(line.split(separator: " ").map(String.init))
        #expect(run.code == .failure)
        #expect(run.errors.contains(line.hasPrefix("grep") ? "--follow" : "--cursor"))
    }

    @Test(
        "bytes that could forge a line or control a terminal are escaped",
        arguments: [
            (Array("größe \"日本\" 🙂".utf8), "größe \"日本\" 🙂"),
            (Array("a\tb\r\n\\".utf8), #"a\tb\r\n\\"#),
            (Array("\u{1b}[2J\u{7f}\0".utf8), #"\x1b[2J\x7f\x00"#),
            (Array("\u{9b}\u{202e}".utf8), #"\xc2\x9b\xe2\x80\xae"#),
            ([0xff, 0x61, 0xe2, 0x82], #"\xffa\xe2\x82"#),
        ] as [([UInt8], String)])
    func escaping(bytes: [UInt8], expected: String) {
        var output: [UInt8] = []
        TerminalText.append(bytes[...], as: .field, to: &output)
        #expect(output == Array(expected.utf8))
    }
}
