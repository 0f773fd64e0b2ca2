import GrepvineDistCore
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Foreign text on a terminal", .timeLimit(.minutes(5)))
struct TerminalTests {
    private static let key = "k\u{1b}]0;title\u{7}\nforged\u{9b}"
    private static let value = "needle\u{1b}[8m a\rb \u{202e}c\r\nplain\r\n"

    private func run(_ words: [String], on node: SingleNodeFixture, isTerminal: Bool = true) async
        -> String
    {
        let console = ToolRun.console(
            isTerminal: isTerminal, variables: ["GREPVINE_TIMEOUT": "120s"])
        let arguments = words + ["--server", "\(node.server.address)"]
        _ = await CommandLineTool.run(arguments.map { RawArgument($0) }, on: console)
        return String(decoding: console.output.written + console.errors.written, as: UTF8.self)
    }

    @Test("no result or message passes a control character or begins a line with foreign text")
    func commands() async throws {
        let node = try SingleNodeFixture()
        let key = Self.key
        _ = await run(["set", key, Self.value], on: node)
        let commands: [[String]] = [
            ["get", key], ["get", key + "x"], ["get", key, "--json"], ["keys"], ["keys", "-l"],
            ["keys", "--json"], ["grep", "needle"], ["grep", "-a", "needle"],
            ["grep", "-l", "needle"],
            ["grep", "-c", "needle"], ["grep", "-o", "needle.*"], ["grep", "--json", "needle"],
            ["grep", "--keys", "title"], ["grep", "needle", "--follow", "--limit", "1"],
            ["grep", "needle", "-M", "20", "--max-columns-preview"], ["explain", key], ["export"],
            ["rule", "set", key, "--ttl", "1h"], ["rule", "list"], ["rule", "show", key],
            ["del", "--prefix", "k"], ["top", "--once"], ["expire", "k", key], ["get", "k", key],
        ]
        for words in commands {
            let text = await run(words, on: node)
            let comment: Comment = "\(words.debugDescription): \(text.debugDescription)"
            let shown = text.replacing("\r\n", with: "\n")
            #expect(text.contains("title") || text.contains("needle"), comment)
            #expect(!shown.contains("\nforged"), comment)
            let controls = shown.unicodeScalars.filter {
                "\u{1b}\u{7}\r\u{9b}\u{202e}".unicodeScalars.contains($0)
            }
            // `export` erases its progress line.
            #expect(controls.count == (words == ["export"] ? 2 : 0), comment)
        }
    }

    @Test("grep keeps its own colours, and a pipe gets the exact bytes")
    func exactBytes() async throws {
        let node = try SingleNodeFixture()
        _ = await run(["set", Self.key, Self.value], on: node)
        let coloured = await run(["grep", "-IN", "--color", "always", "needle|plain"], on: node)
        let start = "\u{1b}[0m\u{1b}[1m\u{1b}[31m"
        #expect(
            coloured == start + "needle\u{1b}[0m" + #"\x1b[8m a\rb \u202ec"# + "\n" + start
                + "plain\u{1b}[0m\n")
        #expect(await run(["get", Self.key], on: node, isTerminal: false) == Self.value)
        for words in [["keys"], ["grep", "-l", "needle"]] {
            #expect(await run(words, on: node, isTerminal: false) == Self.key + "\n")
        }
    }

    @Test("a message continues only on indented lines, and can replace a progress line")
    func messages() {
        let console = ToolRun.console(isTerminal: true)
        console.printMessage("\r\u{1b}[Kkeys:\n  a\ngrepvine: b\r\u{1b}[K")
        let expected = "\r\u{1b}[Kkeys:\n" + #"  a\ngrepvine: b\r\x1b[K"# + "\n"
        #expect(console.errors.written == Array(expected.utf8))
    }

    @Test("JSON on a terminal stays valid")
    func json() {
        let output = BufferedOutput(isTerminal: true)
        output.write("[\"\\\\é\u{7f}\u{9b}\u{200f}\"]\n")
        #expect(output.written == Array((#"["\\é\u007f\u009b\u200f"]"# + "\n").utf8))
    }
}
