import GrepvineServer

/// The declaration of one setting or flag. Its flag, environment variable, configuration key, type,
/// default, help text and `config show` entry all derive from it.
struct Setting: Sendable {
    /// The value that a setting takes when no source sets it.
    enum Fallback: Hashable, Sendable {
        /// No default; the help text describes the behaviour when the setting is unset.
        case none
        case text(String)
        /// The host name and the value of `port`, which is unique among the nodes of a machine.
        case hostAndPort
        case hostName
        /// The value of another setting.
        case same(as: String)
        /// A value that depends on `gossip.preset`.
        case byPreset(local: String, lan: String, wan: String)

        var isDerived: Bool {
            switch self {
            case .none, .text, .hostName: false
            case .hostAndPort, .same, .byPreset: true
            }
        }
    }

    /// The effect of giving a flag more than once.
    enum Repetition: Hashable, Sendable {
        case addsUp
        /// The last value wins silently, as in ripgrep, so that users can override the flags of an
        /// alias.
        case lastCounts
        /// The last value wins, with a warning. Used for node settings, which operators override in
        /// wrapper scripts.
        case lastCountsAloud
        case refused
    }

    /// The heading under which help lists a setting.
    enum Section: String, CaseIterable, Sendable {
        case node = "Node"
        case cluster = "Cluster"
        case gossip = "Gossip"
        case storage = "Storage"
        case limits = "Limits"
        case logs = "Logs"
        case connection = "Connection"
        case matching = "Matching"
        case output = "Output"
        case load = "Load"
        case general = "General"
    }

    /// The flag without its dashes.
    let flag: String
    /// The key in the configuration file, such as `resp.port`; nil for a command-line-only flag.
    let key: String?
    let short: Character?
    /// The short form of `--no-FLAG`.
    let shortOff: Character?
    let kind: SettingKind
    let fallback: Fallback
    let section: Section
    /// The names of the commands that accept this setting.
    let commands: [String]
    let help: String
    /// The property of the server configuration that receives the value; nil if a command reads it
    /// by name.
    let destination: Destination?
    /// Whether the value is redacted in error messages and `config show`.
    let isSecret: Bool
    private let isRipgreps: Bool

    /// Declares a setting that can come from a flag, the environment, the configuration file or a
    /// default. The names derive from the key: `resp.port` is `--resp-port` and
    /// `GREPVINE_RESP_PORT`.
    init(
        key: String, _ kind: SettingKind, default fallback: Fallback, _ section: Section,
        for commands: [String], short: Character? = nil, isSecret: Bool = false, _ help: String
    ) {
        self.init(key, kind, nil, fallback, section, commands, short, isSecret: isSecret, help)
    }

    /// Declares a node setting that is bound to the configuration property at `path`. Unless a
    /// default is given, the property's initial value is used.
    init<Value: Settable>(
        key: String, _ kind: SettingKind, to path: Destination.Path<Value>,
        default fallback: Fallback? = nil, _ section: Section, for commands: [String],
        _ help: String
    ) {
        let destination = Destination(path, kind)
        let own = destination.text(ServerConfiguration()).map(Fallback.text) ?? .none
        self.init(
            key, kind, destination, fallback ?? own, section, commands, nil, isSecret: false, help)
    }

    private init(
        _ key: String, _ kind: SettingKind, _ destination: Destination?, _ fallback: Fallback,
        _ section: Section, _ commands: [String], _ short: Character?, isSecret: Bool,
        _ help: String
    ) {
        self.key = key
        flag = Self.flag(of: key)
        self.short = short
        shortOff = nil
        self.kind = kind
        self.destination = destination
        self.fallback = fallback
        self.section = section
        self.commands = commands
        self.help = help
        self.isSecret = isSecret
        isRipgreps = false
    }

    /// Declares a command-line-only flag, without an environment variable or configuration key.
    init(
        flag: String, short: Character? = nil, shortOff: Character? = nil, _ kind: SettingKind,
        default fallback: Fallback = .none, _ section: Section, for commands: [String],
        isRipgreps: Bool = false, _ help: String
    ) {
        self.flag = flag
        key = nil
        self.short = short
        self.shortOff = shortOff
        self.kind = kind
        self.fallback = fallback
        self.section = section
        self.commands = commands
        self.help = help
        destination = nil
        isSecret = false
        self.isRipgreps = isRipgreps
    }

    var repetition: Repetition {
        if kind.isList { return .addsUp }
        if kind == .toggle || isRipgreps { return .lastCounts }
        return commands.contains("serve") ? .lastCountsAloud : .refused
    }

    /// The environment variable, such as `GREPVINE_RESP_PORT`; nil for a command-line-only flag.
    var environmentName: String? {
        guard key != nil else { return nil }
        return "GREPVINE_" + String(flag.uppercased().map { $0 == "-" ? "_" : $0 })
    }

    /// The name used in `config show` and in error messages.
    var name: String { key ?? flag }

    private static func flag(of key: String) -> String {
        var flag = ""
        for letter in key {
            if letter == "." {
                flag += "-"
            } else if letter.isUppercase {
                flag += "-" + letter.lowercased()
            } else {
                flag.append(letter)
            }
        }
        return flag
    }
}
