/// Parses the arguments after a command's name: `--flag value`, `--flag=value`, `--no-flag`, `-n`,
/// combined short flags such as `-inC2`, and `--` to end the flags.
struct ArgumentParser {
    let command: Command
    private(set) var values: Values
    private(set) var arguments: [Word] = []
    private(set) var help: Help?
    private var rest: ArraySlice<Word>

    /// The help page requested: `--help` or `--help-all`.
    enum Help { case short, whole }

    /// `values` holds the settings from the file and the environment, which flags override.
    init(_ command: Command, _ words: some Sequence<Word>, over values: Values) {
        self.command = command
        self.values = values
        rest = ArraySlice(Array(words))
    }

    mutating func parse() throws(Stop) {
        while let word = rest.popFirst() {
            if word == "--" {
                arguments += rest
                rest = []
            } else if word == "--help" || word == "-h" {
                help = .short
            } else if word == "--help-all" {
                help = .whole
            } else if word.hasPrefix("--") {
                try parseLong(word)
            } else if word.hasPrefix("-"), word != "-" {
                try parseShort(word)
            } else {
                arguments.append(word)
            }
        }
    }

    /// Returns the value of the last `--config` flag. It skips full parsing, because the file must
    /// be read before the other flags are applied.
    static func configPath(in words: some Sequence<Word>) -> Word? {
        var path: Word?
        var isNext = false
        for word in words {
            if isNext {
                path = word
                isNext = false
            } else if word == "--" {
                break
            } else if word == "--config" {
                isNext = true
            } else if word.hasPrefix("--config=") {
                path = word.dropFirst("--config=".count)
            }
        }
        return path
    }

    private mutating func parseLong(_ word: Word) throws(Stop) {
        let (flag, given) = word.flagAndValue
        if let setting = command.settings.first(where: { $0.flag == flag }) {
            try set(setting, "--\(flag)", given)
        } else if flag.hasPrefix("no-"), given == nil,
            let setting = command.settings.first(where: {
                $0.flag == flag.dropFirst(3) && $0.kind == .toggle
            })
        {
            try values.set(setting, to: "false", from: .flag("--\(flag)"))
        } else {
            throw unknown("--\(flag)")
        }
    }

    private mutating func parseShort(_ word: Word) throws(Stop) {
        var letters = word.bytes.dropFirst()
        while let byte = letters.popFirst() {
            let letter = Character(UnicodeScalar(byte))
            if let setting = command.settings.first(where: { $0.shortOff == letter }) {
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
            let given = letters.isEmpty ? nil : Word(Array(letters))
            return try set(setting, "-\(letter)", given)
        }
    }

    private mutating func set(
        _ setting: Setting, _ flag: String, _ given: Word?
    ) throws(Stop) {
        if setting.kind == .toggle {
            return try values.set(setting, to: given ?? "true", from: .flag(flag))
        }
        guard let word = given ?? rest.popFirst() else {
            throw Stop("\(flag) requires a value: \(setting.kind.allowed)")
        }
        try values.set(setting, to: word, from: .flag(flag))
    }

    private func unknown(_ flag: String) -> Stop {
        if let reason = command.refusals[flag] {
            return Stop("`\(command.name)` does not support \(flag): \(reason)")
        }
        let mine = command.settings.map { "--\($0.flag)" }
        let others = Setting.all.filter { "--\($0.flag)" == flag }.flatMap(\.commands)
        if !mine.contains(flag), !others.isEmpty {
            let takers = others.joined(separator: ", ")
            return Stop("`\(command.name)` does not support \(flag) (supported by: \(takers))")
        }
        let hint = flag.hasPrefix("--") ? Suggestion.hint(for: flag, among: mine) : ""
        return Stop(
            "unknown flag \(flag)\(hint)"
                + (hint.isEmpty ? "; see `grepvine \(command.name) --help`" : ""))
    }
}

extension Word {
    /// Splits `--flag` or `--flag=value` into the flag name and its value.
    var flagAndValue: (flag: String, value: Word?) {
        let place = bytes.firstIndex(of: UInt8(ascii: "=")) ?? bytes.count
        let flag = String(decoding: bytes[..<place].dropFirst(2), as: UTF8.self)
        return (flag, place < bytes.count ? dropFirst(place + 1) : nil)
    }
}
