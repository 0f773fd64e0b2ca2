import Foundation
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Shell completion and the man page", .long)
struct CompletionTests {
    private static func find(_ program: String) -> String? {
        ["/bin", "/usr/bin", "/usr/local/bin"].map { "\($0)/\(program)" }
            .first { FileManager.default.isExecutableFile(atPath: $0) }
    }

    /// Returns bash's completions for the last of `words`.
    private static func completions(_ words: [String]) throws -> [String] {
        let folder = try TemporaryFolder()
        let script = folder.url.appending(path: "script")
        let line = words.map(ShellCompletion.quoted).joined(separator: " ")
        let call = """
            \(ShellCompletion.bash)
            COMP_WORDS=(\(line)); COMP_CWORD=\(words.count - 1); _grepvine
            printf '%s\\n' "${COMPREPLY[@]}"
            """
        try Data(call.utf8).write(to: script)
        let run = try ChildProcessStream(try #require(find("bash")), [script.path], in: folder.url)
        var completions: [String] = []
        while let line = try run.line() {
            completions.append(String(decoding: line, as: UTF8.self))
        }
        #expect(run.waitForExit() == 0)
        return completions
    }

    @Test(
        "bash completes commands, flags and flag values",
        .enabled(if: find("bash") != nil),
        arguments: [
            ("grepvine me", "members"), ("grepvine keyring ge", "generate"),
            ("grepvine serve --resp-m", "--resp-mode"), ("grepvine serve --resp-mode c", "cluster"),
            ("grepvine config show --ev", "--eviction"),
            ("grepvine chaos set --dir", "--direction"),
            ("grepvine topology ap", "apply"), ("grepvine topology --wa", "--wait"),
            ("grepvine topology plan --fo", "--force"),
            ("grepvine set --typ", "--type"),
        ])
    func bash(_ line: String, _ word: String) throws {
        #expect(try Self.completions(line.split(separator: " ").map(String.init)) == [word])
    }

    @Test(
        "each shell's completion script covers all commands and has valid syntax",
        arguments: ["bash", "zsh", "fish"])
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
        #expect(
            try ChildProcessStream(program, ["-n", "script"], in: folder.url).waitForExit() == 0)
    }

    @Test("the man page lists every command and flag and contains no stray macros")
    func manual() async {
        let page = await ToolRun(["man"]).output
        let macros: Set = [".TH", ".SH", ".SS", ".TP", ".PP", ".B", ".I"]
        for line in page.split(separator: "\n") where line.hasPrefix(".") || line.hasPrefix("'") {
            #expect(macros.contains(String(line.prefix { $0 != " " })), "\(line)")
        }
        let prose = page.split(separator: "\n").filter { !$0.hasPrefix(".") }
        #expect(prose.filter { $0.utf8.count > 80 } == [])
        let text = page.replacing("\\-", with: "-")
        for command in Command.all {
            #expect(text.contains(".SS grepvine \(command.name)"))
            for setting in command.settings { #expect(text.contains("--\(setting.flag)")) }
        }
    }

    @Test("an unsupported shell is rejected with the list of supported shells")
    func otherShell() async {
        let run = await ToolRun(["completion", "tcsh"])
        #expect(run.code == .failure)
        #expect(run.errors.contains("supported shells: bash, zsh, fish"))
    }
}
