import GrepvineEngine
import GrepvineNodeCore
import GrepvineServer
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Commands")
struct CommandTreeTests {
    @Test(
        "every command's help has examples, and --help-all lists all its flags", .long,
        arguments: Command.all.map(\.name))
    func help(_ name: String) async throws {
        let argv = name.split(separator: " ").map(String.init)
        let short = await ToolRun(argv + ["--help"])
        let full = await ToolRun(argv + ["--help-all"], variables: ["GREPVINE_PORT": "wrong"])
        let command = try #require(Command.all.first { $0.name == name })
        for run in [short, full] {
            #expect(run.code == .success)
            #expect(run.errors == "")
            #expect(run.output.contains("Examples:\n  grepvine \(name)"))
            #expect(run.output.split(separator: "\n").allSatisfy { $0.count <= 110 })
        }
        for setting in command.settings { #expect(full.output.contains("--\(setting.flag)")) }
        let isShort = !command.commonFlags.isEmpty
        #expect(short.output.contains("more flags: grepvine \(name) --help-all") == isShort)
        #expect(isShort || command.settings.count <= 16, "too many flags for a short help")
        #expect(await ToolRun(["help"] + argv).output == short.output)
    }

    @Test("every example parses and every common flag exists", arguments: Command.all)
    func examples(_ command: Command) throws {
        #expect(!command.examples.isEmpty)
        for example in command.examples {
            let argv = Self.argv(of: example.line)
            let (found, rest) = try CommandLineTool.find(argv)
            #expect(found.name == command.name, "\(example.line)")
            var parser = ArgumentParser(found, rest, over: ResolvedSettings(found.settings))
            try parser.parse()
            #expect(found.arity.contains(parser.arguments.count), "\(example.line)")
        }
        let flags = Set(command.settings)
        #expect(flags.isSuperset(of: command.commonFlags))
    }

    /// Splits `line` as a shell would, up to the first redirection or pipe. Only single quotes are
    /// supported.
    private static func argv(of line: String) -> [RawArgument] {
        var argv: [String] = []
        let command = line.prefix { $0 != ">" && $0 != "|" }
        for (index, part) in command.split(separator: "'", omittingEmptySubsequences: false)
            .enumerated()
        {
            if index.isMultiple(of: 2) {
                argv += part.split(separator: " ").map(String.init)
            } else {
                argv.append(String(part))
            }
        }
        return argv.map { RawArgument($0) }
    }

    @Test("a command name from another tool suggests the grepvine equivalent")
    func synonyms() async {
        let names = Set(Command.all.map(\.name))
        for (word, name) in Command.synonyms {
            #expect(names.contains(name) && !names.contains(word), "\(word)")
        }
        let run = await ToolRun(["ls"])
        #expect(run.code == .failure)
        #expect(run.errors == "grepvine: unknown command `ls`; did you mean `grepvine keys`?\n")
        #expect(await ToolRun(["help", "keyring"]).output.contains("keyring generate"))
        #expect(await ToolRun(["chaos", "--help"]).output.contains("chaos partition"))
    }

    @Test("every setting belongs to an existing command")
    func settingsBelongToCommands() {
        let names = Set(Command.all.map(\.name))
        for setting in Setting.all {
            #expect(!setting.commands.isEmpty)
            #expect(names.isSuperset(of: setting.commands), "\(setting.flag)")
        }
    }

    @Test(
        "an unknown command is rejected with the closest match",
        arguments: [
            ("confg show", "unknown command `confg`; see `grepvine help`"),
            ("verison", "unknown command `verison`; did you mean `grepvine version`?"),
            (
                "config",
                "`config` requires a subcommand: config show, config check, config list, config set"
            ),
        ])
    func unknownCommand(argv: String, message: String) async {
        let run = await ToolRun(argv.split(separator: " ").map(String.init))
        #expect(run.code == .failure)
        #expect(run.output == "")
        #expect(run.errors == "grepvine: \(message)\n")
    }

    @Test("the overview is printed with a failure code without arguments, and with 0 for --help")
    func overview() async {
        let bare = await ToolRun([])
        #expect(bare.code == .failure)
        #expect(bare.output.contains("Usage: grepvine COMMAND"))
        let asked = await ToolRun(["--help"])
        #expect(asked.code == .success)
        #expect(asked.output == bare.output)
    }

    @Test("the overview names every command on one screen, and tools for testing are unstable")
    func oneScreen() async {
        let lines = HelpPage.overview.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(lines.count <= 24 && lines.allSatisfy { $0.count <= 80 })
        let words = Set(lines.flatMap { $0.split(separator: " ") })
        let all = await ToolRun(["--help-all"]).output
        for command in Command.all {
            let word = command.name.prefix { $0 != " " }
            #expect(words.contains(word) && all.contains(command.summary), "\(command.name)")
            let isUnstable = HelpPage.page(for: command).contains("Unstable:")
            #expect(isUnstable == (word == "chaos"), "\(command.name)")
        }
    }

    @Test("the help of the chaos group warns against its use in production")
    func chaosHelp() async {
        let words = await ToolRun(["help", "chaos"]).output.split(whereSeparator: \.isWhitespace)
        let text = words.joined(separator: " ")
        #expect(text.contains("Unstable:") && text.contains("Do not enable that in production"))
        #expect(await !ToolRun(["help", "rule"]).output.contains("production"))
    }

    @Test("the version command names the commit and the formats, as text or JSON")
    func version() async {
        let commit = buildCommit()
        #expect(commit.wholeMatch(of: /[0-9a-f]{12}(-dirty)?|unknown/) != nil)
        #expect(
            await ToolRun(["version"]).output == """
                grepvine \(ServerVersion.version) (commit \(commit))
                protocol versions: 8, 9, 10, 11, 12
                disk formats: GRVSTAT3, GRVSTAT2, GRVRECS2, GRVMARK1, GRVNEWF1, GRVKEYS1
                backup formats: grepvine-backup 1

                """)
        #expect(
            await ToolRun(["version", "--json"]).output
                == #"{"version":"\#(ServerVersion.version)","commit":"\#(commit)","#
                + #""protocol_versions":[8,9,10,11,12],"disk_formats":["GRVSTAT3","GRVSTAT2","#
                + #""GRVRECS2","GRVMARK1","GRVNEWF1","GRVKEYS1"],"backup_formats":["grepvine-backup 1"]}"#
                + "\n")
    }

    @Test("a node of the executable reports the commit")
    func nodeCommit() throws {
        let configuration = try GrepvineServerConfiguration(ToolRun.values("serve", []).values)
        #expect(configuration.node.commit == buildCommit())
    }
}
