/// The entry point of `grepvine`: finds the subcommand, resolves its settings, runs it, and
/// converts any error into a message and an exit code.
enum CommandLineTool {
    static func run(_ words: [Word], on console: Console) async -> ExitCode {
        do {
            let code = try await dispatch(words, on: console)
            return console.output.flush() ? code : .failure
        } catch let stop as Stop {
            return report(stop.message, stop.code, on: console)
        } catch {
            return report("\(error)", .failure, on: console)
        }
    }

    private static func report(
        _ message: String, _ code: ExitCode, on console: Console
    ) -> ExitCode {
        _ = console.output.flush()
        console.say("grepvine: \(message)")
        return code
    }

    private static func dispatch(_ words: [Word], on console: Console) async throws -> ExitCode {
        let words = commandFirst(words)
        guard let first = words.first else {
            console.output.write(HelpPage.overview)
            return .failure
        }
        if first == "help" || first == "--help" || first == "-h" {
            return try help(Array(words.dropFirst()), on: console)
        }
        if first == "--version" || first == "-V" {
            return try await dispatch(["version"] + words.dropFirst(), on: console)
        }
        if words.count == 2, ["--help", "-h", "--help-all"].contains(words[1]) {
            return try help([first], isWhole: words[1] == "--help-all", on: console)
        }
        let (command, rest) = try find(words)
        if let help = help(in: rest, of: command) {
            console.output.write(HelpPage.page(for: command, isWhole: help == .whole))
            return .success
        }
        var parser = ArgumentParser(
            command, rest, over: try settle(command, words: rest, on: console))
        try parser.parse()
        try checkArity(command, parser.arguments)
        var values = parser.values
        for notice in values.notices { console.say("grepvine: \(notice)") }
        values.fillDefaults(hostName: console.hostName)
        return try await command.run(
            Invocation(
                command: command, values: values, arguments: parser.arguments, console: console))
    }

    /// Detects a help flag before settings are loaded, so that help works despite an invalid
    /// environment or configuration file.
    private static func help(
        in words: ArraySlice<Word>, of command: Command
    ) -> ArgumentParser.Help? {
        var parser = ArgumentParser(command, words, over: Values(command.settings))
        try? parser.parse()
        return parser.help
    }

    /// Moves flags that precede the command name behind it, since other tools accept them in that
    /// position.
    private static func commandFirst(_ words: [Word]) -> [Word] {
        var place = 0
        while place < words.count, words[place].hasPrefix("--") {
            let (flag, value) = words[place].flagAndValue
            guard let setting = Setting.all.first(where: { $0.flag == flag }) else { break }
            place += setting.kind == .toggle || value != nil ? 1 : 2
        }
        guard place > 0, place < words.count, let (_, rest) = try? find(Array(words[place...]))
        else { return words }
        return Array(words[place..<rest.startIndex + place] + words[..<place] + rest)
    }

    /// Returns the command named by the leading arguments, and the remaining arguments.
    static func find(_ words: [Word]) throws(Stop) -> (Command, ArraySlice<Word>) {
        if let command = Command.all.first(where: {
            $0.name == words.prefix(2).map(\.description).joined(separator: " ")
        }) {
            return (command, words.dropFirst(command.name.contains(" ") ? 2 : 1))
        }
        guard let first = words.first?.description else { throw Stop("no command given") }
        if let command = Command.all.first(where: { $0.name == first }) {
            return (command, words.dropFirst())
        }
        let below = Command.all.map(\.name).filter { $0.hasPrefix(first + " ") }
        if !below.isEmpty {
            throw Stop("`\(first)` requires a subcommand: \(below.joined(separator: ", "))")
        }
        if let name = Command.synonyms[first.lowercased()] {
            throw Stop("unknown command `\(first)`; did you mean `grepvine \(name)`?")
        }
        let hint = Suggestion.hint(
            for: first, among: Command.all.map(\.name), shown: { "`grepvine \($0)`" })
        throw Stop(
            "unknown command `\(first)`" + (hint.isEmpty ? "; see `grepvine help`" : hint))
    }

    /// Loads the settings from the configuration file and the environment; flags are applied later.
    private static func settle(
        _ command: Command, words: ArraySlice<Word>, on console: Console
    ) throws(Stop) -> Values {
        var values = Values(command.settings)
        guard command.settings.contains(where: { $0.flag == "config" }) else { return values }
        let path =
            ArgumentParser.configPath(in: words)
            ?? console.variables["GREPVINE_CONFIG"].flatMap { $0.isEmpty ? nil : $0 }
        if let path {
            let file = ConfigurationFile.self
            try file.init(path: "\(path)", bytes: console.readFile(path)).apply(to: &values)
        }
        try EnvironmentSource.apply(console.variables, to: &values)
        return values
    }

    private static func checkArity(_ command: Command, _ arguments: [Word]) throws(Stop) {
        guard !command.arity.contains(arguments.count) else { return }
        let usage = "usage: grepvine \(command.name) [FLAGS] \(command.arguments)".trimmed
        if arguments.count > command.arity.upperBound {
            throw Stop("unexpected argument `\(arguments[command.arity.upperBound])`; \(usage)")
        }
        throw Stop("too few arguments; \(usage)")
    }

    private static func help(
        _ words: [Word], isWhole: Bool = false, on console: Console
    ) throws(Stop) -> ExitCode {
        if words.isEmpty {
            console.output.write(HelpPage.overview)
            return .success
        }
        let group = Command.all.filter { $0.name.hasPrefix("\(words[0]) ") }
        if words.count == 1, !group.isEmpty {
            console.output.write(HelpPage.group(group))
        } else {
            console.output.write(HelpPage.page(for: try find(words).0, isWhole: isWhole))
        }
        return .success
    }
}
