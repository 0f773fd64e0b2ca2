import GrepvineTools

/// Parses the arguments after a command's name: `--flag value`, `--flag=value`, `--no-flag`, `-n`,
/// combined short flags such as `-inC2`, and `--` to end the flags.
struct ArgumentParser {
    let command: Command
    private(set) var values: ResolvedSettings
    private(set) var arguments: [RawArgument] = []
    private(set) var help: HelpLevel?
    private var rest: ArraySlice<RawArgument>

    /// The help page requested: `--help` or `--help-all`.
    enum HelpLevel { case short, full }

    /// Creates a parser for a command's arguments. `values` holds the settings from the
    /// configuration file and the environment, which flags override.
    init(_ command: Command, _ words: some Sequence<RawArgument>, over values: ResolvedSettings) {
        self.command = command
        self.values = values
        rest = ArraySlice(Array(words))
    }

    mutating func parse() throws(CommandError) {
        while let word = rest.popFirst() {
            if word == "--" {
                arguments += rest
                rest = []
            } else if word == "--help" || word == "-h" {
                help = .short
            } else if word == "--help-all" {
                help = .full
            } else if word.hasPrefix("--") {
                try parseLong(word)
            } else if word.hasPrefix("-"), word != "-" {
                try parseShort(word)
            } else {
                arguments.append(word)
            }
        }
    }

    private mutating func parseLong(_ word: RawArgument) throws(CommandError) {
        let (flag, inlineValue) = word.flagAndValue
        if let setting = command.settings.first(where: { $0.flag == flag }) {
            // `git grep` writes `--and -e PATTERN` and `--and --not -e PATTERN`.
            if word == "--and", rest.first == "--not" { return }
            if word == "--and" || word == "--not", rest.first == "-e" { rest.removeFirst() }
            try set(setting, "--\(flag)", inlineValue)
        } else if flag.hasPrefix("no-"), inlineValue == nil,
            let setting = command.settings.first(where: {
                $0.flag == flag.dropFirst(3) && $0.kind == .toggle
            })
        {
            try values.set(setting, to: "false", from: .flag("--\(flag)"))
        } else {
            throw unknown("--\(flag)")
        }
    }

    private mutating func parseShort(_ word: RawArgument) throws(CommandError) {
        var letters = word.bytes.dropFirst()
        while let byte = letters.popFirst() {
            let letter = Character(UnicodeScalar(byte))
            if let setting = command.settings.first(where: { $0.shortNegation == letter }) {
                try values.set(setting, to: "false", from: .flag("-\(letter)"))
                continue
            }
            guard let setting = command.settings.first(where: { $0.short == letter }) else {
                throw unknown(byte < 0x80 ? "-\(letter)" : "\(word)")
            }
            if setting.kind == .toggle {
                try set(setting, "-\(letter)", nil)
                continue
            }
            if letters.first == UInt8(ascii: "=") { letters.removeFirst() }
            let inlineValue = letters.isEmpty ? nil : RawArgument(Array(letters))
            return try set(setting, "-\(letter)", inlineValue)
        }
    }

    private mutating func set(
        _ setting: Setting, _ flag: String, _ inlineValue: RawArgument?
    ) throws(CommandError) {
        if setting.kind == .toggle {
            return try values.set(setting, to: inlineValue ?? "true", from: .flag(flag))
        }
        guard let word = inlineValue ?? rest.popFirst() else {
            throw CommandError("\(flag) requires a value: \(setting.kind.expectedDescription)")
        }
        try values.set(setting, to: word, from: .flag(flag))
    }

    private func unknown(_ flag: String) -> CommandError {
        if let reason = command.unsupportedFlags[flag] {
            return CommandError("`\(command.name)` does not support \(flag): \(reason)")
        }
        let ownFlags = command.settings.map { "--\($0.flag)" }
        let others = Setting.all.filter { "--\($0.flag)" == flag }.flatMap(\.commands)
        if !ownFlags.contains(flag), !others.isEmpty {
            let commandNames = others.joined(separator: ", ")
            return CommandError(
                "`\(command.name)` does not support \(flag) (supported by: \(commandNames))")
        }
        let hint = flag.hasPrefix("--") ? SpellingSuggestion.hint(for: flag, among: ownFlags) : ""
        return CommandError(
            "unknown flag \(flag)\(hint)"
                + (hint.isEmpty ? "; see `grepvine \(command.name) --help`" : ""))
    }
}

extension RawArgument {
    /// Splits `--flag` or `--flag=value` into the flag name and its value.
    var flagAndValue: (flag: String, value: RawArgument?) {
        let index = bytes.firstIndex(of: UInt8(ascii: "=")) ?? bytes.count
        let flag = String(decoding: bytes[..<index].dropFirst(2), as: UTF8.self)
        return (flag, index < bytes.count ? dropFirst(index + 1) : nil)
    }
}
