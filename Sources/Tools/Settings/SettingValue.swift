package import GrepvineDistCore
import GrepvineReports

/// The arguments of one setting, which its kind has accepted.
package struct SettingInput {
    /// The elements of a list, or one argument; empty if the setting is unset.
    package let parts: [RawArgument]
    let kind: SettingKind

    /// The arguments, joined with commas; nil if there are none.
    package var text: String? {
        parts.isEmpty ? nil : parts.map(\.description).joined(separator: ",")
    }

    package func value<Value: SettingValue>() -> Value {
        guard let value = Value.parse(self) else {
            preconditionFailure("a setting of the kind \(kind) has no \(Value.self)")
        }
        return value
    }
}

/// The type of a flag, or of the configuration property that a setting is bound to.
package protocol SettingValue: SendableMetatype {
    static func parse(_ input: SettingInput) -> Self?
    /// Formats a default value; nil if the value stands for an unset setting.
    func text(as kind: SettingKind) -> String?
}

extension SettingValue {
    package func text(as kind: SettingKind) -> String? { "\(self)" }
}

extension SettingValue where Self: CaseIterable & RawRepresentable<String> {
    package static func parse(_ input: SettingInput) -> Self? {
        allCases.first { $0.rawValue.lowercased() == input.text }
    }

    package func text(as kind: SettingKind) -> String? { rawValue.lowercased() }
}

extension String: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? { input.text }
}

extension RawArgument: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? { input.parts.first }
}

extension Bool: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        BoolFormat.parse(input.text ?? "false")
    }

    package func text(as kind: SettingKind) -> String? {
        kind == .toggle ? "\(self)" : self ? "on" : "off"
    }
}

extension Int: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text.flatMap { input.kind.isBytes ? ByteSizeFormat.parse($0) : Int($0) }
    }

    package func text(as kind: SettingKind) -> String? {
        kind.isBytes ? ByteSizeFormat.text(self) : "\(self)"
    }
}

extension UInt16: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? { input.text.flatMap { UInt16($0) } }
}

extension Duration: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text.flatMap(DurationFormat.parse)
    }

    package func text(as kind: SettingKind) -> String? { DurationFormat.text(self) }
}

extension GrepvineContentType: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        [Self.bytes, .text, .json].first { $0.recordName == input.text }
    }
}

extension ChaosDirections: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        [Self.incoming, .outgoing, .both].first { $0.description == input.text }
    }
}

extension Probability: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text.flatMap(PercentFormat.parse)
    }
}

extension GrepvineAddress: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.text.flatMap { AddressFormat.parse($0, port: input.kind.defaultPort) }
    }
}

extension Array: SettingValue where Element: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        input.parts.map { SettingInput(parts: [$0], kind: input.kind).value() as Element }
    }

    package func text(as kind: SettingKind) -> String? {
        compactMap { $0.text(as: kind) }.joined(separator: ",")
    }
}

extension Optional: SettingValue where Wrapped: SettingValue {
    package static func parse(_ input: SettingInput) -> Self? {
        if input.parts.isEmpty || input.kind == .optionalPort && input.text == "0" {
            return .some(nil)
        }
        return Wrapped.parse(input).map { .some($0) }
    }

    package func text(as kind: SettingKind) -> String? { flatMap { $0.text(as: kind) } }
}

extension GrepvineConsistency: SettingValue {}
extension GrepQuery.Consistency: SettingValue {}
extension Role: SettingValue {}
