package import GrepvineDistCore
import GrepvineTransport

/// The source of a setting's value: its default, a file, an environment variable or a flag.
package enum SettingOrigin: Hashable, Sendable {
    case defaultValue
    /// A default that is derived from the limits of the process's control group.
    case cgroup
    case file(String)
    case environment(String)
    case flag(String)

    /// The source as `config show` prints it.
    var description: String {
        switch self {
        case .defaultValue: "default"
        case .cgroup: "cgroup"
        case .file(let path): "file \(path)"
        case .environment(let name): "environment \(name)"
        case .flag(let flag): "flag \(flag)"
        }
    }
}

/// The validated setting values of one command, each with its source. Precedence is flag, then
/// environment, then configuration file, then default.
package struct ResolvedSettings: Sendable {
    /// The value of one setting and its source.
    package struct Value: Hashable, Sendable {
        /// The setting's raw values: exactly one, unless the setting is a list.
        var parts: [RawArgument]
        package var origin: SettingOrigin
    }

    /// The settings that the command accepts, in table order.
    package let settings: [Setting]
    private var values: [String: Value] = [:]
    /// The flags given on the command line, in order.
    private var flagOrder: [String] = []
    /// Warnings to print, such as for a flag that was given twice.
    package private(set) var warnings: [String] = []

    package init(_ settings: [Setting]) { self.settings = settings }

    /// Returns the value of the setting with this flag name; nil if it is unset and has no default.
    package subscript(flag: String) -> Value? { values[flag] }

    /// Validates and sets a value, replacing any from an earlier source. A repeated flag
    /// accumulates, overrides or is rejected, according to the setting's repeat policy.
    package mutating func set(
        _ setting: Setting, to argument: RawArgument, from origin: SettingOrigin
    )
        throws(CommandError)
    {
        let parts = setting.kind.parts(of: argument).map(setting.kind.canonical)
        for part in parts where !setting.kind.accepts(part) {
            let shown = setting.isSecret ? "…" : "\(part)"
            let expected = part.text == nil ? "UTF-8" : setting.kind.expectedDescription
            throw CommandError(
                "\(origin.source(of: setting)): invalid value `\(shown)`; expected \(expected)")
        }
        if case .flag(let flag) = origin {
            flagOrder.append(setting.flag)
            if case .flag = values[setting.flag]?.origin {
                switch setting.repeatPolicy {
                case .accumulate:
                    values[setting.flag]?.parts += parts
                    return
                case .lastWins: break
                case .lastWinsWithWarning:
                    warnings.append("\(flag) was given more than once; using the last value")
                case .reject:
                    throw CommandError("\(flag) cannot be given more than once")
                }
            }
        }
        values[setting.flag] = Value(parts: parts, origin: origin)
    }

    /// Applies defaults to unset settings: constant defaults first, then those derived from other
    /// settings. `hostName` is the local machine's name.
    package mutating func fillDefaults(hostName: String) {
        let isDerived = Dictionary(grouping: settings) { $0.defaultValue.isDerived }
        for setting in (isDerived[false] ?? []) + (isDerived[true] ?? [])
        where values[setting.flag] == nil {
            guard let text = text(of: setting.defaultValue, hostName: hostName) else { continue }
            let parts = setting.kind.parts(of: RawArgument(text))
            values[setting.flag] = Value(parts: parts, origin: .defaultValue)
        }
    }

    private func text(of defaultValue: Setting.DefaultValue, hostName: String) -> String? {
        switch defaultValue {
        case .none: nil
        case .text(let text): text
        case .hostName: hostName
        case .hostAndPort: HostName.withPort(optionalText("port") ?? "", of: hostName)
        case .same(let flag): optionalText(flag)
        case .byPreset(let local, let lan, let wan):
            switch optionalText("gossip-preset") {
            case "local": local
            case "wan": wan
            default: lan
            }
        }
    }
}

extension ResolvedSettings {
    package func optionalText(_ flag: String) -> String? {
        assertKnown(flag)
        return values[flag].map(\.text)
    }

    package func text(_ flag: String) -> String { unwrap(flag, optionalText(flag)) }

    package func texts(_ flag: String) -> [String] { rawValues(flag).map(\.description) }

    /// Returns the setting's values as raw bytes.
    func rawValues(_ flag: String) -> [RawArgument] {
        assertKnown(flag)
        return values[flag]?.parts ?? []
    }

    /// Returns the value of a single-valued setting as raw bytes.
    package func rawValue(_ flag: String) -> RawArgument? { rawValues(flag).first }

    func optionalToggle(_ flag: String) -> Bool? { optionalText(flag).flatMap(BoolFormat.parse) }

    /// Returns a boolean setting; false if it is unset.
    package func toggle(_ flag: String) -> Bool { optionalToggle(flag) ?? false }

    /// Returns whether a flag is on the command line, unless it is a toggle that is turned off.
    func isGiven(_ flag: String) -> Bool {
        assertKnown(flag)
        guard case .flag = values[flag]?.origin else { return false }
        return !settings.contains { $0.flag == flag && $0.kind == .toggle } || toggle(flag)
    }

    /// The `--timeout` on the command line; nil if the default applies.
    var givenTimeout: Duration? { isGiven("timeout") ? duration("timeout") : nil }

    /// Throws if `flag` is given together with one of `others`.
    func refuse(_ others: [String], with flag: String) throws(CommandError) {
        guard isGiven(flag), let other = others.first(where: isGiven) else { return }
        throw CommandError("--\(other) cannot be used with --\(flag)")
    }

    /// Returns whichever of these mutually exclusive flags was enabled last on the command line.
    func lastEnabled(of flags: [String]) -> String? {
        flagOrder.last { flags.contains($0) && toggle($0) }
    }

    func optionalInteger(_ flag: String) -> Int? {
        optionalText(flag).map { unwrap(flag, Int($0)) }
    }

    package func integer(_ flag: String) -> Int { unwrap(flag, optionalInteger(flag)) }

    func integers(_ flag: String) -> [Int] { texts(flag).map { unwrap(flag, Int($0)) } }

    func optionalByteCount(_ flag: String) -> Int? {
        optionalText(flag).map { unwrap(flag, ByteSizeFormat.parse($0)) }
    }

    func byteCount(_ flag: String) -> Int { unwrap(flag, ByteSizeFormat.parse(text(flag))) }

    package func duration(_ flag: String) -> Duration { unwrap(flag, optionalDuration(flag)) }

    func optionalDuration(_ flag: String) -> Duration? {
        optionalText(flag).map { unwrap(flag, DurationFormat.parse($0)) }
    }

    func probability(_ flag: String) -> Probability {
        unwrap(flag, PercentFormat.parse(text(flag)))
    }

    package func address(_ flag: String) -> Address? {
        addresses(flag).first
    }

    func addresses(_ flag: String) -> [Address] {
        texts(flag).map { unwrap(flag, AddressFormat.parse($0, port: defaultPort(flag))) }
    }

    private func defaultPort(_ flag: String) -> UInt16? {
        settings.first { $0.flag == flag }?.kind.defaultPort
    }

    /// The level given to `grep` or `keys`.
    var grepConsistency: GrepQuery.Consistency {
        optionalText("consistency").map { unwrap("consistency", .init($0)) } ?? .one
    }

    package func consistency(_ flag: String) -> Consistency? {
        optionalText(flag).map { unwrap(flag, Consistency($0)) }
    }

    /// Every setting that has a configuration key, with its value and source, in table order.
    /// Secrets are redacted, and so are URLs with a user or a query.
    package var listed: [SettingReport] {
        settings.filter { $0.key != nil }.map { setting in
            let value = values[setting.flag]
            let text = value?.text ?? ""
            let mayHaveCredentials =
                text.lowercased().hasPrefix("http") && text.contains(where: "@?".contains)
            let isHidden = setting.isSecret && !text.isEmpty || mayHaveCredentials
            return SettingReport(
                name: setting.name, value: isHidden ? "hidden" : text,
                origin: (value?.origin ?? .defaultValue).description)
        }
    }

    /// Names the source of a setting's value, for an error message.
    package func source(of flag: String) -> String {
        let setting = unwrap(flag, settings.first { $0.flag == flag })
        return (values[flag]?.origin ?? .defaultValue).source(of: setting)
    }

    /// Traps if the command does not declare `flag`, which is a programming error.
    private func assertKnown(_ flag: String) {
        precondition(
            settings.contains { $0.flag == flag }, "the command does not declare --\(flag)")
    }

    private func unwrap<Parsed>(_ flag: String, _ value: Parsed?) -> Parsed {
        guard let value else {
            preconditionFailure(
                "--\(flag) passed validation but has no value of the requested type")
        }
        return value
    }
}

extension SettingOrigin {
    /// Names the source in an error message: the flag, the environment variable, or the file and
    /// key.
    fileprivate func source(of setting: Setting) -> String {
        switch self {
        case .defaultValue, .cgroup: "default of \(setting.name)"
        case .file(let path): "\(path): \(setting.name)"
        case .environment(let name): name
        case .flag(let flag): flag
        }
    }
}

extension ResolvedSettings.Value {
    /// The value as text; list elements are joined with commas.
    fileprivate var text: String { parts.map(\.description).joined(separator: ",") }
}
