import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineServer
package import GrepvineTools

/// Binds a setting to a property of `GrepvineServerConfiguration`. The property's initial value is also the
/// setting's default, so each default is defined once.
struct SettingBinding: Sendable {
    typealias Path<Value> = any WritableKeyPath<GrepvineServerConfiguration, Value> & Sendable

    /// Formats the property's value as setting text; nil if it is unset.
    let text: @Sendable (GrepvineServerConfiguration) -> String?
    /// Assigns the value of a setting to the property.
    let set: @Sendable (inout GrepvineServerConfiguration, SettingInput) -> Void

    init<Value: SettingValue>(_ path: Path<Value>, _ kind: SettingKind) {
        text = { $0[keyPath: path].text(as: kind) }
        set = { $0[keyPath: path] = $1.value() }
    }
}

extension Setting {
    /// Declares a node setting that is bound to the configuration property at `path`. Unless a
    /// default is given, the property's initial value is used.
    convenience init<Value: SettingValue>(
        key: String, _ kind: SettingKind, to path: SettingBinding.Path<Value>,
        default defaultValue: DefaultValue? = nil, _ section: Section,
        for commands: [String] = Setting.nodes, isStable: Bool = true, _ help: String
    ) {
        let binding = SettingBinding(path, kind)
        let initialValue =
            binding.text(GrepvineServerConfiguration()).map(DefaultValue.text) ?? .none
        self.init(
            key: key, kind, default: defaultValue ?? initialValue, section, for: commands,
            binding: binding, isStable: isStable, help)
    }
}

extension NodeEviction: SettingValue {}
extension NodeValueCompression: SettingValue {}
extension NodeSyncPolicy: SettingValue {}
extension NodeConfiguration.Compression: SettingValue {}
extension NodeConfiguration.RESPMode: SettingValue {}
extension NodeGossipEncryption: SettingValue {}
extension NodeRebalanceSettings.RemovalQuorum: SettingValue {}

extension NodeRebalanceSettings.RemovalDelay: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text.flatMap(SettingSyntax.removalDelay.parse)
    }

    package func text(as kind: SettingKind) -> String? { SettingSyntax.removalDelay.format(self) }
}

extension GrepvineShutdown: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text?.lowercased() == "off" ? .stop : Duration.parse(input).map(leave)
    }

    package func text(as kind: SettingKind) -> String? {
        if case .leave(let timeout) = self { timeout.text(as: kind) } else { "off" }
    }
}

extension GrepvineLogEvent.Level: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        allCases.first { $0.name == input.text }
    }
}

/// The value of `--log-format`.
enum LogFormatChoice: String, CaseIterable, SettingValue { case auto, text, json }
/// The value of `--gossip-preset`.
enum GossipPreset: String, CaseIterable, SettingValue { case local, lan, wan }
/// The value of `--trace-compression`.
enum TraceCompression: String, CaseIterable, SettingValue { case none, gzip }
