import GrepvineDistCore
import GrepvineReports

/// The declaration of one setting or flag. Its flag, environment variable, configuration key, type,
/// default, help text and `config show` entry all derive from it.
///
/// `@unchecked Sendable`: all properties are constant, and the only subclass, `Flag`, adds none.
package class Setting: Hashable, @unchecked Sendable {
    /// The value that a setting takes when no source sets it.
    package enum DefaultValue: Hashable, Sendable {
        /// No default; the help text describes the behaviour when the setting is unset.
        case none
        case text(String)
        /// The default is the host name combined with a port, so that nodes on one
        /// machine differ.
        case hostAndPort(Setting)
        case hostName
        case same(as: Setting)
        /// The default depends on a setting that names a preset.
        case byPreset(Setting, local: String, lan: String, wan: String)

        var isDerived: Bool {
            switch self {
            case .none, .text, .hostName: false
            case .hostAndPort, .same, .byPreset: true
            }
        }
    }

    /// The heading under which help lists a setting.
    package enum Section: String, CaseIterable, Sendable {
        case node = "Node"
        case cluster = "Cluster"
        case gossip = "Gossip"
        case security = "Security"
        case storage = "Storage"
        case limits = "Limits"
        case logs = "Logs"
        case tracing = "Tracing"
        case connection = "Connection"
        case matching = "Matching"
        case following = "Following"
        case output = "Output"
        case load = "Load"
        case general = "General"
    }

    /// The flag without its dashes.
    package let flag: String
    /// The key in the configuration file, such as `resp.port`; nil for a command-line-only flag.
    package let key: String?
    package let short: Character?
    /// The short form of `--no-FLAG`.
    package let shortNegation: Character?
    package let kind: SettingKind
    package let defaultValue: DefaultValue
    package let section: Section
    package let commands: [String]
    package let help: String
    /// The `SettingBinding` of a node setting; nil if a command reads it as a `Flag`. Its type
    /// is erased, because it names the server's configuration, which this module does not import.
    package let binding: (any Sendable)?
    /// Whether later releases keep the flag, its key and its environment variable
    /// (docs/reference/compatibility.md).
    package let isStable: Bool
    /// Whether the value is redacted in error messages and `config show`.
    let isSecret: Bool
    /// Whether a repeated flag overrides silently, as in ripgrep, where it may follow an alias.
    let isRipgrepFlag: Bool
    /// The declaration through which a variant is read.
    private let original: Setting?

    /// Declares a setting that can come from a flag, the environment, the configuration file or a
    /// default. The names derive from the key: `resp.port` is `--resp-port` and
    /// `GREPVINE_RESP_PORT`.
    package convenience init(
        key: String, _ kind: SettingKind, default defaultValue: DefaultValue = .none,
        _ section: Section, for commands: [String], isSecret: Bool = false,
        binding: (any Sendable)? = nil, isStable: Bool = true, _ help: String
    ) {
        self.init(
            flag: SettingReport.flag(of: key), key: key, kind, default: defaultValue, section,
            for: commands, isSecret: isSecret, binding: binding, isStable: isStable, help)
    }

    /// Declares a flag. Without a key, only the command line can set it.
    package init(
        flag: String, key: String? = nil, short: Character? = nil, shortNegation: Character? = nil,
        _ kind: SettingKind, default defaultValue: DefaultValue = .none, _ section: Section,
        for commands: [String], isSecret: Bool = false, binding: (any Sendable)? = nil,
        isRipgrepFlag: Bool = false, original: Setting? = nil, isStable: Bool = true, _ help: String
    ) {
        self.flag = flag
        self.key = key
        self.short = short
        self.shortNegation = shortNegation
        self.kind = kind
        self.defaultValue = defaultValue
        self.section = section
        self.commands = commands
        self.help = help
        self.binding = binding
        self.isStable = isStable
        self.isSecret = isSecret
        self.isRipgrepFlag = isRipgrepFlag
        self.original = original
    }

    /// Returns this flag with another range, default or help for some commands. The variant equals
    /// this flag, so code that these commands share with others reads both alike.
    func variant(
        _ kind: SettingKind, default defaultValue: DefaultValue = .none, _ section: Section,
        for commands: [String], _ help: String
    ) -> Setting {
        Setting(
            flag: flag, kind, default: defaultValue, section, for: commands, original: self,
            isStable: isStable, help)
    }

    package static func == (left: Setting, right: Setting) -> Bool {
        (left.original ?? left) === (right.original ?? right)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(flag) }

    /// The environment variable, such as `GREPVINE_RESP_PORT`; nil for a command-line-only flag.
    package var environmentName: String? {
        guard key != nil else { return nil }
        return "GREPVINE_" + String(flag.uppercased().map { $0 == "-" ? "_" : $0 })
    }

    /// The name used in `config show` and in error messages.
    var name: String { key ?? flag }
}

/// A setting that a command reads as a `Value`, as in `values[.timeout]`. Without a default,
/// `Value` must be an optional, an array or `Bool`.
///
/// `@unchecked Sendable`: see `Setting`.
package final class Flag<Value: SettingValue>: Setting, @unchecked Sendable {}
