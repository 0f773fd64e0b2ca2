import Foundation
import Testing

@testable import grepvine

@Suite("What shells and man are told")
struct CompletionTests {
    private static func find(_ program: String) -> String? {
        ["/bin", "/usr/bin", "/usr/local/bin"].map { "\($0)/\(program)" }
            .first { FileManager.default.isExecutableFile(atPath: $0) }
    }

    /// The words that bash offers for the last of these.
    private static func offered(_ words: [String]) throws -> [String] {
        let folder = try TemporaryFolder()
        let script = folder.url.appending(path: "script")
        let line = words.map(Completion.quoted).joined(separator: " ")
        let call = """
            \(Completion.bash)
            COMP_WORDS=(\(line)); COMP_CWORD=\(words.count - 1); _grepvine
            printf '%s\\n' "${COMPREPLY[@]}"
            """
        try Data(call.utf8).write(to: script)
        let run = try ToolStream(try #require(find("bash")), [script.path], in: folder.url)
        var offered: [String] = []
        while let line = try run.line() { offered.append(String(decoding: line, as: UTF8.self)) }
        #expect(run.end() == 0)
        return offered
    }

    @Test(
        "bash completes commands, flags and the words that flags take",
        .enabled(if: find("bash") != nil),
        arguments: [
            ("grepvine me", "members"), ("grepvine keyring ge", "generate"),
            ("grepvine serve --resp-m", "--resp-mode"), ("grepvine serve --resp-mode c", "cluster"),
            ("grepvine config show --ev", "--eviction"),
            ("grepvine chaos set --dir", "--direction"),
            ("grepvine set --typ", "--type"),
        ])
    func bash(_ line: String, _ word: String) throws {
        #expect(try Self.offered(line.split(separator: " ").map(String.init)) == [word])
    }

    @Test("shells read their scripts without complaint", arguments: ["bash", "zsh", "fish"])
    func syntax(_ shell: String) async throws {
        let run = await ToolRun(["completion", shell])
        #expect(run.code == .success)
        for command in Command.all {
            #expect(run.output.contains(command.name.split(separator: " ").last ?? ""))
            for setting in command.settings { #expect(run.output.contains(setting.flag)) }
        }
        guard let program = Self.find(shell) else { return }
        let folder = try TemporaryFolder()
        try Data(run.bytes).write(to: folder.url.appending(path: "script"))
        #expect(try ToolStream(program, ["-n", "script"], in: folder.url).end() == 0)
    }

    @Test("the manual page names every command and flag, and its lines begin with no stray macro")
    func manual() async {
        let page = await ToolRun(["man"]).output
        let macros: Set = [".TH", ".SH", ".SS", ".TP", ".PP", ".B", ".I"]
        for line in page.split(separator: "\n") where line.hasPrefix(".") || line.hasPrefix("'") {
            #expect(macros.contains(String(line.prefix { $0 != " " })), "\(line)")
        }
        let text = page.replacing("\\-", with: "-")
        for command in Command.all {
            #expect(text.contains(".SS grepvine \(command.name)"))
            for setting in command.settings { #expect(text.contains("--\(setting.flag)")) }
        }
    }

    @Test("another shell is refused with those that there are")
    func otherShell() async {
        let run = await ToolRun(["completion", "tcsh"])
        #expect(run.code == .failure)
        #expect(run.errors.contains("supported shells: bash, zsh, fish"))
    }
}
