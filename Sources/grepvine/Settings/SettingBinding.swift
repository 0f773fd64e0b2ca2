import GrepvineDistCore
import GrepvineServer
import GrepvineTools

/// Binds a setting to a property of `ServerConfiguration`. The property's initial value is also the
/// setting's default, so each default is defined once.
struct SettingBinding: Sendable {
    typealias Path<Value> = any WritableKeyPath<ServerConfiguration, Value> & Sendable

    /// Formats the property's value as setting text; nil if it is unset.
    let text: @Sendable (ServerConfiguration) -> String?
    /// Parses text that has been validated against the setting's kind, and assigns it to the
    /// property.
    let set: @Sendable (inout ServerConfiguration, String) -> Void

    init<Value: SettingConvertible>(_ path: Path<Value>, _ kind: SettingKind) {
        text = { $0[keyPath: path].text(as: kind) }
        set = { configuration, text in
            guard let value = Value(text, as: kind) else {
                preconditionFailure("`\(text)` passed validation but is not a valid \(Value.self)")
            }
            configuration[keyPath: path] = value
        }
    }
}

extension Setting {
    /// Declares a node setting that is bound to the configuration property at `path`. Unless a
    /// default is given, the property's initial value is used.
    init<Value: SettingConvertible>(
        key: String, _ kind: SettingKind, to path: SettingBinding.Path<Value>,
        default defaultValue: DefaultValue? = nil, _ section: Section, for commands: [String],
        _ help: String
    ) {
        let binding = SettingBinding(path, kind)
        let initialValue = binding.text(ServerConfiguration()).map(DefaultValue.text) ?? .none
        self.init(
            key, kind, binding, defaultValue ?? initialValue, section, commands, nil,
            isSecret: false, help)
    }
}

/// A configuration value that can be converted to and from the text of a setting.
protocol SettingConvertible: SendableMetatype {
    init?(_ text: String, as kind: SettingKind)
    func text(as kind: SettingKind) -> String?
}

extension String: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) { self = text }
    func text(as kind: SettingKind) -> String? { self }
}

extension Bool: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) {
        guard let isOn = BoolFormat.parse(text) else { return nil }
        self = isOn
    }

    func text(as kind: SettingKind) -> String? {
        kind == .toggle ? "\(self)" : self ? "on" : "off"
    }
}

extension Int: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) {
        guard let number = kind.isBytes ? ByteSizeFormat.parse(text) : Int(text) else { return nil }
        self = number
    }

    func text(as kind: SettingKind) -> String? {
        kind.isBytes ? ByteSizeFormat.text(self) : "\(self)"
    }
}

extension UInt16: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) { self.init(text) }
    func text(as kind: SettingKind) -> String? { "\(self)" }
}

extension Duration: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) {
        guard let time = DurationFormat.parse(text) else { return nil }
        self = time
    }

    func text(as kind: SettingKind) -> String? { DurationFormat.text(self) }
}

/// An element of a setting that is a comma-separated list.
protocol SettingListElement: CustomStringConvertible, SendableMetatype {
    static func parse(_ text: String, as kind: SettingKind) -> Self?
}

extension String: SettingListElement {
    static func parse(_ text: String, as kind: SettingKind) -> String? { text }
}

extension Address: SettingListElement {
    static func parse(_ text: String, as kind: SettingKind) -> Address? {
        AddressFormat.parse(text, port: kind.defaultPort)
    }
}

extension Array: SettingConvertible where Element: SettingListElement {
    init?(_ text: String, as kind: SettingKind) {
        self = text.split(separator: ",").compactMap { Element.parse(String($0), as: kind) }
    }

    func text(as kind: SettingKind) -> String? { map(\.description).joined(separator: ",") }
}

extension Optional: SettingConvertible where Wrapped: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) {
        if kind == .optionalPort, text == "0" {
            self = .none
            return
        }
        guard let value = Wrapped(text, as: kind) else { return nil }
        self = .some(value)
    }

    func text(as kind: SettingKind) -> String? { flatMap { $0.text(as: kind) } }
}

extension SettingConvertible where Self: RawRepresentable<String> {
    init?(_ text: String, as kind: SettingKind) { self.init(rawValue: text) }
    func text(as kind: SettingKind) -> String? { rawValue }
}

extension Eviction: SettingConvertible {}
extension NodeValueCompression: SettingConvertible {}
extension FsyncPolicy: SettingConvertible {}
extension NodeConfiguration.Compression: SettingConvertible {}
extension NodeConfiguration.RESPMode: SettingConvertible {}

extension Consistency: SettingConvertible {
    init?(_ text: String, as kind: SettingKind) { self.init(text) }
    func text(as kind: SettingKind) -> String? { rawValue.lowercased() }
}
