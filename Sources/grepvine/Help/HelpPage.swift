import GrepvineTools

/// Generates the `--help` pages from the command and setting tables.
enum HelpPage {
    private static let layout = TextLayout(width: 100)

    /// The page of `grepvine --help`, which fits 24 lines of 80 columns.
    static var overview: String {
        let groups = Command.groups.map { title, commands in
            var words: [Substring] = []
            for word in commands.map({ $0.name.prefix { $0 != " " } }) where word != words.last {
                words.append(word)
            }
            return TextLayout.padded(title + ":", 21) + words.joined(separator: " ")
        }
        return """
            grepvine: a peer-to-peer cache for keys and documents that you can grep.

            Usage: grepvine COMMAND [FLAGS] [ARGUMENTS]

            \(list(Command.everyday))

            \(groups.joined(separator: "\n"))

            `grepvine help COMMAND` explains a command; `grepvine --help-all` lists all.

            """
    }

    /// The page of `grepvine --help-all`.
    static var allCommands: String {
        """
        \(group(Command.everyday))
        \(Command.groups.map { "\($0.title):\n\(list($0.commands))" }.joined(separator: "\n\n"))

        Run `grepvine help COMMAND` for details. Settings are read from flags, GREPVINE_*
        environment variables and the --config file, in that order of precedence.
        Exit codes: 0 success, 1 negative result (such as no match), 2 usage or other error,
        3 incomplete result, 4 no node reachable, 5 temporary failure of a node.

        """
    }

    static func group(_ commands: [Command]) -> String {
        "Usage: grepvine COMMAND [FLAGS] [ARGUMENTS]\n\n" + list(commands) + "\n"
            + commands.prefix(1).flatMap(\.groupDetails).map {
                "\n" + layout.paragraph($0, indent: 0)
            }.joined()
    }

    private static func list(_ commands: [Command]) -> String {
        let widest = commands.map { usage($0).count }.max() ?? 0
        return commands.map { "  " + TextLayout.padded(usage($0), widest) + "  " + $0.summary }
            .joined(separator: "\n")
    }

    /// Returns a command's help page, with examples and its common flags, or all flags for
    /// `--help-all`.
    static func page(for command: Command, showsAllFlags: Bool = false) -> String {
        var text = "Usage: grepvine \(command.name) [FLAGS] \(command.arguments)".trimmed + "\n\n"
        text += layout.paragraph(command.summary, indent: 0)
        for paragraph in command.stabilityNote + command.details {
            text += "\n" + layout.paragraph(paragraph, indent: 0)
        }
        if !command.subcommands.isEmpty {
            text += "\nSubcommands:\n" + list(command.subcommands) + "\n"
        }
        text += "\nExamples:\n" + command.examples.map(entry).joined()
        let settings = command.settings
        let shown: [Setting] = showsAllFlags ? [] : command.commonFlags
        let common = shown.compactMap { flag in settings.first { $0 == flag } }
        guard common.isEmpty else {
            text += "\nCommon flags:\n" + common.map(entry).joined()
            let rest = settings.count - common.count
            return text + "\n\(rest) more flags: grepvine \(command.name) --help-all\n"
        }
        for section in Setting.Section.allCases {
            let settings = settings.filter { $0.section == section }
            guard !settings.isEmpty else { continue }
            text += "\n\(section.rawValue):\n" + settings.map(entry).joined()
        }
        return text
    }

    private static func usage(_ command: Command) -> String {
        "\(command.name) \(command.arguments)".trimmed
    }

    private static func entry(_ example: (line: String, explanation: String)) -> String {
        "  grepvine \(example.line)\n" + indented(example.explanation)
    }

    private static func entry(_ setting: Setting) -> String {
        var line = setting.short.map { "  -\($0), " } ?? "      "
        line += "--\(setting.flag)"
        if let placeholder = setting.kind.placeholder { line += " \(placeholder)" }
        if let off = setting.shortNegation { line += ", -\(off), --no-\(setting.flag)" }
        let notes = setting.notes
        let help = setting.help + (notes.isEmpty ? "" : " [\(notes.joined(separator: ", "))]")
        return line + "\n" + indented(help)
    }

    private static func indented(_ text: String) -> String {
        layout.paragraph(text, prefix: String(repeating: " ", count: 10), indent: 10)
    }
}

extension Setting {
    /// The setting's default value, environment variable and stability, as shown after its help.
    var notes: [String] {
        var notes: [String] = []
        if case .text(let text) = defaultValue, !text.isEmpty { notes.append("default: \(text)") }
        if case .byPreset(_, let local, let lan, let wan) = defaultValue {
            notes.append(
                Set([local, lan, wan]).count == 1
                    ? "default: \(lan)" : "default: local \(local), lan \(lan), wan \(wan)")
        }
        if let name = environmentName { notes.append(name) }
        if !isStable { notes.append("unstable") }
        return notes
    }
}
