import GrepvineReports
import GrepvineTools

/// The entry point of `grepvine`: finds the subcommand, resolves its settings, runs it, and
/// converts any error into a message and an exit code.
enum CommandLineTool {
    static func run(_ arguments: [RawArgument], on console: Console) async -> ExitCode {
        do {
            let code = try await dispatch(arguments, on: console)
            try require(console.output.flush(), "cannot write to standard output")
            return code
        } catch {
            let failure = error as? CommandError ?? CommandError("\(error)")
            _ = console.output.flush()
            console.warn(failure.message)
            return failure.code
        }
    }

    private static func dispatch(_ arguments: [RawArgument], on console: Console) async throws
        -> ExitCode
    {
        let arguments = commandFirst(arguments)
        guard let first = arguments.first else {
            console.output.write(HelpPage.overview)
            return .failure
        }
        if first == "help" || first == "--help" || first == "-h" {
            return try help(Array(arguments.dropFirst()), on: console)
        }
        if first == "--help-all" {
            console.output.write(HelpPage.allCommands)
            return .success
        }
        if first == "--version" || first == "-V" {
            return try await dispatch(["version"] + arguments.dropFirst(), on: console)
        }
        if arguments.count == 2, ["--help", "-h", "--help-all"].contains(arguments[1]) {
            return try help([first], showsAllFlags: arguments[1] == "--help-all", on: console)
        }
        let (command, rest) = try find(arguments)
        // A first pass finds the configuration file, which the flags override, and a help flag,
        // which must work despite invalid settings. The second pass reports errors.
        var flags = ArgumentParser(command, rest, over: ResolvedSettings(command.settings))
        try? flags.parse()
        if let help = flags.help {
            console.output.write(HelpPage.page(for: command, showsAllFlags: help == .full))
            return .success
        }
        var parser = ArgumentParser(
            command, rest, over: try loadSettings(command, flags: flags.values, on: console))
        try parser.parse()
        try checkArity(command, parser.arguments)
        var values = parser.values
        let ignored = OpenTelemetryEnvironment(console: console).apply(to: &values)
        let notices = values.warnings + ignored
        for notice in notices { console.warn(notice) }
        func parts(of settings: Setting...) -> [RawArgument] {
            settings.flatMap { values.input(of: $0).parts }
        }
        let prefixes = parts(
            of: .keyPrefix, .addedPrefix, .rolePrefixes, .benchPrefix, .grep(.prefix))
        if prefixes.contains(where: { $0.bytes.contains(UInt8(ascii: "*")) }) {
            console.warn("the * in --prefix is a plain character, not a wildcard")
        }
        if parts(of: .glob, .grep(.glob)).contains(where: { $0.hasPrefix("@db") }) {
            console.warn("--glob matches names without their @dbN/; select a database with --db")
        }
        values.fillDefaults(hostName: console.hostName)
        try values.followCgroupLimit(on: console)
        return try await command.run(
            Invocation(
                command: command, values: values, arguments: parser.arguments, console: console))
    }

    /// Moves flags that precede the command name behind it, since other tools accept them in that
    /// position.
    private static func commandFirst(_ arguments: [RawArgument]) -> [RawArgument] {
        var index = 0
        while index < arguments.count, arguments[index].hasPrefix("--") {
            let (flag, value) = arguments[index].flagAndValue
            guard let setting = Setting.all.first(where: { $0.flag == flag }) else { break }
            index += setting.kind == .toggle || value != nil ? 1 : 2
        }
        guard index > 0, index < arguments.count,
            let (_, rest) = try? find(Array(arguments[index...]))
        else { return arguments }
        return Array(arguments[index..<rest.startIndex + index] + arguments[..<index] + rest)
    }

    /// Returns the command named by the leading arguments, and the remaining arguments.
    static func find(_ arguments: [RawArgument]) throws(CommandError) -> (
        Command, ArraySlice<RawArgument>
    ) {
        for length in [2, 1] {
            let name = arguments.prefix(length).map(\.description).joined(separator: " ")
            guard let command = Command.all.first(where: { $0.name == name }) else { continue }
            return (command, arguments.dropFirst(length))
        }
        guard let first = arguments.first?.description else {
            throw CommandError("no command given")
        }
        let subcommands = Command.all.map(\.name).filter { $0.hasPrefix(first + " ") }
        if !subcommands.isEmpty {
            throw CommandError(
                "`\(first)` requires a subcommand: \(subcommands.joined(separator: ", "))")
        }
        if let name = Command.synonyms[first.lowercased()] {
            throw CommandError("unknown command `\(first)`; did you mean `grepvine \(name)`?")
        }
        let hint = SpellingSuggestion.hint(
            for: first, among: Command.all.map(\.name), format: { "`grepvine \($0)`" })
        throw CommandError(
            "unknown command `\(first)`" + (hint.isEmpty ? "; see `grepvine help`" : hint))
    }

    /// Loads the settings from the configuration file and the environment; flags are applied later.
    private static func loadSettings(
        _ command: Command, flags: ResolvedSettings, on console: Console
    ) throws(CommandError) -> ResolvedSettings {
        var values = ResolvedSettings(command.settings)
        guard values.accepts(.config) else { return values }
        let path =
            flags[.config] ?? console.variables["GREPVINE_CONFIG"].flatMap { $0.isEmpty ? nil : $0 }
        if let path {
            let text = try console.readText(path, limit: Console.maxSettingsFileSize)
            try ConfigurationFile(path: path.inputName, bytes: text).apply(to: &values)
        }
        try EnvironmentSource.apply(console.variables, to: &values)
        return values
    }

    private static func checkArity(_ command: Command, _ arguments: [RawArgument])
        throws(CommandError)
    {
        guard !command.arity.contains(arguments.count) else { return }
        let usage = "usage: grepvine \(command.name) [FLAGS] \(command.arguments)".trimmed
        if arguments.count > command.arity.upperBound {
            throw CommandError(
                "unexpected argument `\(arguments[command.arity.upperBound])`; \(usage)")
        }
        throw CommandError("too few arguments; \(usage)")
    }

    private static func help(
        _ arguments: [RawArgument], showsAllFlags: Bool = false, on console: Console
    ) throws(CommandError) -> ExitCode {
        if arguments.isEmpty {
            console.output.write(HelpPage.overview)
            return .success
        }
        let group = Command.all.filter { $0.name.hasPrefix("\(arguments[0]) ") }
        let isCommand = Command.all.contains { $0.name == "\(arguments[0])" }
        if arguments.count == 1, !group.isEmpty, !isCommand {
            console.output.write(HelpPage.group(group))
        } else {
            console.output.write(
                HelpPage.page(for: try find(arguments).0, showsAllFlags: showsAllFlags))
        }
        return .success
    }
}
