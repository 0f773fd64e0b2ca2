import GrepvineDistCore
import GrepvineServer

/// Binds a setting to a property of `ServerConfiguration`. The property's initial value is also the
/// setting's default, so each default is defined once.
struct Destination: Sendable {
    typealias Path<Value> = any WritableKeyPath<ServerConfiguration, Value> & Sendable

    /// Formats the property's value as setting text; nil if it is unset.
    let text: @Sendable (ServerConfiguration) -> String?
    /// Parses text that has been validated against the setting's kind, and assigns it to the
    /// property.
    let set: @Sendable (inout ServerConfiguration, String) -> Void

    init<Value: Settable>(_ path: Path<Value>, _ kind: SettingKind) {
        text = { $0[keyPath: path].text(as: kind) }
        set = { configuration, text in
            guard let value = Value(text, as: kind) else {
                preconditionFailure("`\(text)` passed validation but is not a valid \(Value.self)")
            }
            configuration[keyPath: path] = value
        }
    }
}

/// A configuration value that can be converted to and from the text of a setting.
protocol Settable: SendableMetatype {
    init?(_ text: String, as kind: SettingKind)
    func text(as kind: SettingKind) -> String?
}

extension String: Settable {
    init?(_ text: String, as kind: SettingKind) { self = text }
    func text(as kind: SettingKind) -> String? { self }
}

extension Bool: Settable {
    init?(_ text: String, as kind: SettingKind) {
        guard let isOn = ToggleText.parse(text) else { return nil }
        self = isOn
    }

    func text(as kind: SettingKind) -> String? {
        kind == .toggle ? "\(self)" : self ? "on" : "off"
    }
}

extension Int: Settable {
    init?(_ text: String, as kind: SettingKind) {
        guard let number = kind.isBytes ? ByteText.parse(text) : Int(text) else { return nil }
        self = number
    }

    func text(as kind: SettingKind) -> String? { kind.isBytes ? ByteText.text(self) : "\(self)" }
}

extension UInt16: Settable {
    init?(_ text: String, as kind: SettingKind) { self.init(text) }
    func text(as kind: SettingKind) -> String? { "\(self)" }
}

extension Duration: Settable {
    init?(_ text: String, as kind: SettingKind) {
        guard let time = DurationText.parse(text) else { return nil }
        self = time
    }

    func text(as kind: SettingKind) -> String? { DurationText.text(self) }
}

extension [Address]: Settable {
    init?(_ text: String, as kind: SettingKind) {
        self = text.split(separator: ",").compactMap {
            AddressText.parse(String($0), port: kind.assumedPort)
        }
    }

    func text(as kind: SettingKind) -> String? { map(\.description).joined(separator: ",") }
}

extension Optional: Settable where Wrapped: Settable {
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

extension Settable where Self: RawRepresentable<String> {
    init?(_ text: String, as kind: SettingKind) { self.init(rawValue: text) }
    func text(as kind: SettingKind) -> String? { rawValue }
}

extension Eviction: Settable {}
extension FsyncPolicy: Settable {}
extension NodeConfiguration.Compression: Settable {}
extension NodeConfiguration.RESPMode: Settable {}

extension Consistency: Settable {
    init?(_ text: String, as kind: SettingKind) { self.init(text) }
    func text(as kind: SettingKind) -> String? { rawValue.lowercased() }
}
