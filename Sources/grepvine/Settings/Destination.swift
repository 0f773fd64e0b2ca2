import GrepvineDistCore
import GrepvineServer

/// Where the value of a setting goes in the configuration of a node. The default comes from there,
/// too, so that it is written once.
struct Destination: Sendable {
    typealias Path<Value> = any WritableKeyPath<ServerConfiguration, Value> & Sendable

    /// The value in a configuration, as people write it; nil for none.
    let text: @Sendable (ServerConfiguration) -> String?
    /// Takes over a text that the setting's kind accepts.
    let set: @Sendable (inout ServerConfiguration, String) -> Void

    init<Value: Settable>(_ path: Path<Value>, _ kind: SettingKind) {
        text = { $0[keyPath: path].text(as: kind) }
        set = { configuration, text in
            guard let value = Value(text, as: kind) else {
                preconditionFailure("`\(text)` passed its check and is no \(Value.self)")
            }
            configuration[keyPath: path] = value
        }
    }
}

/// What a setting can be in the configuration of a node.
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
