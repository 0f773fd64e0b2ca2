import Testing

@testable import grepvine

@Suite("Commands")
struct CommandTreeTests {
    @Test(
        "every command has help with examples, and all of its flags are a flag away",
        arguments: Command.all.map(\.name))
    func help(_ name: String) async throws {
        let words = name.split(separator: " ").map(String.init)
        let short = await ToolRun(words + ["--help"])
        let whole = await ToolRun(words + ["--help-all"], variables: ["GREPVINE_PORT": "wrong"])
        let command = try #require(Command.all.first { $0.name == name })
        for run in [short, whole] {
            #expect(run.code == .success)
            #expect(run.errors == "")
            #expect(run.output.contains("Examples:\n  grepvine \(name)"))
            #expect(run.output.split(separator: "\n").allSatisfy { $0.count <= 110 })
        }
        for setting in command.settings { #expect(whole.output.contains("--\(setting.flag)")) }
        let isShort = !command.commonFlags.isEmpty
        #expect(short.output.contains("more flags: grepvine \(name) --help-all") == isShort)
        #expect(isShort || command.settings.count <= 16, "too many flags for a short help")
        #expect(await ToolRun(["help"] + words).output == short.output)
    }

    @Test("every example and every common flag is understood", arguments: Command.all)
    func examples(_ command: Command) throws {
        #expect(!command.examples.isEmpty)
        for example in command.examples {
            let words = Self.words(of: example.line)
            let (found, rest) = try CommandLineTool.find(words)
            #expect(found.name == command.name, "\(example.line)")
            var parser = ArgumentParser(found, rest, over: ResolvedSettings(found.settings))
            try parser.parse()
            #expect(found.arity.contains(parser.arguments.count), "\(example.line)")
        }
        let flags = Set(command.settings.map(\.flag))
        #expect(flags.isSuperset(of: command.commonFlags))
    }

    /// As a shell splits them, up to where the output goes; there are only single quotes.
    private static func words(of line: String) -> [RawArgument] {
        var words: [String] = []
        let command = line.prefix { $0 != ">" && $0 != "|" }
        for (index, part) in command.split(separator: "'", omittingEmptySubsequences: false)
            .enumerated()
        {
            if index.isMultiple(of: 2) {
                words += part.split(separator: " ").map(String.init)
            } else {
                words.append(String(part))
            }
        }
        return words.map { RawArgument($0) }
    }

    @Test("what other tools call a thing leads to what it is called here")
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

    @Test("every setting is taken by a command that exists")
    func settingsHaveTakers() {
        let names = Set(Command.all.map(\.name))
        for setting in Setting.all {
            #expect(!setting.commands.isEmpty)
            #expect(names.isSuperset(of: setting.commands), "\(setting.flag)")
        }
    }

    @Test(
        "a word that is no command is refused with the nearest that is",
        arguments: [
            ("confg show", "unknown command `confg`; see `grepvine help`"),
            ("verison", "unknown command `verison`; did you mean `grepvine version`?"),
            ("config", "`config` requires a subcommand: config show"),
        ])
    func unknownCommand(words: String, message: String) async {
        let run = await ToolRun(words.split(separator: " ").map(String.init))
        #expect(run.code == .failure)
        #expect(run.output == "")
        #expect(run.errors == "grepvine: \(message)\n")
    }

    @Test("no words at all show the overview, as a mistake; asking for it is none")
    func overview() async {
        let bare = await ToolRun([])
        #expect(bare.code == .failure)
        #expect(bare.output.contains("Usage: grepvine COMMAND"))
        let asked = await ToolRun(["--help"])
        #expect(asked.code == .success)
        #expect(asked.output == bare.output)
    }

    @Test("version is data: plain or JSON")
    func version() async {
        #expect(await ToolRun(["version"]).output == "grepvine \(ToolVersion.number)\n")
        #expect(
            await ToolRun(["version", "--json"]).output
                == "{\"version\":\"\(ToolVersion.number)\"}\n")
    }
}
