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
    private struct Value {
        /// The setting's raw values: exactly one, unless the setting is a list.
        var parts: [RawArgument]
        var origin: SettingOrigin
    }

    /// The settings that the command accepts, in table order.
    package let settings: [Setting]
    private var values: [Setting: Value] = [:]
    /// The flags given on the command line, in order.
    private var flagOrder: [Setting] = []
    /// Warnings to print, such as for a flag that was given twice.
    package private(set) var warnings: [String] = []
    /// The memory that the container leaves for the data and buffers of one `serve`, or of each
    /// node of `dev`, in bytes; nil if it has no limit.
    package var totalMemory: Int?

    package init(_ settings: [Setting]) { self.settings = settings }

    /// Validates and sets a value, replacing any from an earlier source. A repeated flag
    /// accumulates, overrides or is rejected, depending on the setting.
    package mutating func set(
        _ setting: Setting, to argument: RawArgument, from origin: SettingOrigin
    )
        throws(CommandError)
    {
        let parts = setting.kind.parts(of: argument).map(setting.kind.canonical)
        for part in parts {
            guard let problem = setting.problem(with: part) else { continue }
            let shown = setting.isSecret ? "…" : TerminalText.line("\(part)")
            throw CommandError(
                "\(origin.source(of: setting)): invalid value `\(shown)`; \(problem)")
        }
        if case .flag(let flag) = origin {
            flagOrder.append(setting)
            if case .flag = values[setting]?.origin {
                if setting.kind.isList {
                    values[setting]?.parts += parts
                    return
                }
                if setting.kind != .toggle, !setting.isRipgrepFlag {
                    // Operators override the settings of a node in wrapper scripts.
                    try require(
                        setting.commands.contains("serve"), "\(flag) cannot be given more than once"
                    )
                    warnings.append("\(flag) was given more than once; using the last value")
                }
            }
        }
        values[setting] = Value(parts: parts, origin: origin)
    }

    /// Applies defaults to unset settings: constant defaults first, then those derived from other
    /// settings. `hostName` is the local machine's name.
    package mutating func fillDefaults(hostName: String) {
        let isDerived = Dictionary(grouping: settings) { $0.defaultValue.isDerived }
        for setting in (isDerived[false] ?? []) + (isDerived[true] ?? [])
        where values[setting] == nil {
            guard let text = text(of: setting.defaultValue, hostName: hostName) else { continue }
            let parts = setting.kind.parts(of: RawArgument(text))
            values[setting] = Value(parts: parts, origin: .defaultValue)
        }
    }

    private func text(of defaultValue: Setting.DefaultValue, hostName: String) -> String? {
        switch defaultValue {
        case .none: nil
        case .text(let text): text
        case .hostName: hostName
        case .hostAndPort(let port): HostName.withPort(input(of: port).text ?? "", of: hostName)
        case .same(let flag): input(of: flag).text
        case .byPreset(let preset, let local, let lan, let wan):
            switch input(of: preset).text {
            case "local": local
            case "wan": wan
            default: lan
            }
        }
    }
}

extension ResolvedSettings {
    /// The value of a flag, which the command must accept.
    package subscript<Parsed>(flag: Flag<Parsed>) -> Parsed {
        precondition(accepts(flag), "the command does not declare --\(flag.flag)")
        return input(of: flag).value()
    }

    package func accepts(_ setting: Setting) -> Bool { settings.contains(setting) }

    /// Returns the arguments of a setting; none if it is unset or the command does not accept it.
    package func input(of setting: Setting) -> SettingInput {
        SettingInput(parts: values[setting]?.parts ?? [], kind: setting.kind)
    }

    /// Returns the source of a setting's value; nil if it is unset and has no default.
    package func origin(of setting: Setting) -> SettingOrigin? { values[setting]?.origin }

    package func isSet(_ setting: Setting) -> Bool { values[setting] != nil }

    /// Returns whether a flag is on the command line, even as a toggle that is turned off.
    func isExplicit(_ setting: Setting) -> Bool { flagOrder.contains(setting) }

    /// Returns whether a flag is on the command line, unless it is a toggle that is turned off.
    func isGiven(_ setting: Setting) -> Bool {
        isExplicit(setting) && (setting.kind != .toggle || input(of: setting).value())
    }

    /// The `--timeout` on the command line; nil if the default applies.
    var givenTimeout: Duration? { isGiven(.timeout) ? self[.timeout] : nil }

    /// Throws if `setting` is given together with one of `others`.
    func refuse(_ others: [Setting], with setting: Setting) throws(CommandError) {
        guard isGiven(setting), let other = others.first(where: isGiven) else { return }
        throw CommandError("--\(other.flag) cannot be used with --\(setting.flag)")
    }

    /// Returns whichever of these mutually exclusive flags was enabled last on the command line.
    func lastEnabled(of flags: [Setting]) -> Setting? {
        flagOrder.last { flags.contains($0) && isGiven($0) }
    }

    /// Every setting that has a configuration key, with its value and source, in table order.
    /// Secrets are redacted, and so are URLs with a user or a query.
    package var listed: [SettingReport] {
        settings.filter { $0.key != nil }.map { setting in
            let value = values[setting]
            let text = input(of: setting).text ?? ""
            let mayHaveCredentials =
                text.lowercased().hasPrefix("http") && text.contains(where: "@?".contains)
            let isHidden = setting.isSecret && !text.isEmpty || mayHaveCredentials
            return SettingReport(
                name: setting.name, value: isHidden ? "hidden" : text,
                origin: (value?.origin ?? .defaultValue).description)
        }
    }

    /// Names the source of a setting's value, for an error message.
    package func source(of setting: Setting) -> String {
        (origin(of: setting) ?? .defaultValue).source(of: setting)
    }
}

extension Setting {
    /// Returns why one value is invalid; nil if it is valid.
    fileprivate func problem(with part: RawArgument) -> String? {
        guard kind.accepts(part) else {
            guard let text = part.text else { return "expected UTF-8" }
            let cause = SettingText.problem(in: text).map { ", but \($0)" } ?? ""
            return "expected \(kind.expectedDescription)\(cause)"
        }
        // A flag without a key holds data, such as a pattern or a key prefix.
        guard key != nil, kind.isFreeText else { return nil }
        return isSecret
            ? SettingText.invisibleCharacter(in: "\(part)") : SettingText.problem(in: "\(part)")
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
