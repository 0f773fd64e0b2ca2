import GrepvineDistCore

/// The textual form and the range of a cluster setting's values. The range applies to operators'
/// changes only, because an embedded node may be configured with any value.
package struct SettingSyntax<Value>: Sendable {
    /// The valid values, phrased to follow "expected" in an error message.
    package let expected: String
    package let parse: @Sendable (String) -> Value?
    package let format: @Sendable (Value) -> String
    package var isInRange: @Sendable (Value) -> Bool = { _ in true }
}

extension SettingSyntax<NodeEviction> {
    static var eviction: Self {
        Self(
            expected: "noeviction, s3fifo or volatile-s3fifo",
            parse: { NodeEviction(rawValue: $0.lowercased()) },
            format: { $0.rawValue })
    }
}

extension SettingSyntax<GrepvineConsistency> {
    static var consistency: Self {
        let levels = GrepvineConsistency.allCases.map { $0.rawValue.lowercased() }
        return Self(
            expected: "one of these levels: " + levels.joined(separator: ", "),
            parse: { GrepvineConsistency($0) }, format: { $0.rawValue.lowercased() })
    }
}

extension SettingSyntax<Bool> {
    static var onOrOff: Self {
        Self(expected: "on or off", parse: { BoolFormat.parse($0) }, format: { $0 ? "on" : "off" })
    }
}

extension SettingSyntax<Int> {
    package static func integer(_ range: ClosedRange<Int>) -> Self {
        Self(
            expected: "an integer from \(range.lowerBound) to \(range.upperBound)",
            parse: { UInt32($0).map(Int.init) }, format: { "\($0)" },
            isInRange: { range.contains($0) })
    }

    static func bytes(_ range: ClosedRange<Int>) -> Self {
        Self(
            expected: "a size from \(ByteSizeFormat.text(range.lowerBound)) to"
                + " \(ByteSizeFormat.text(range.upperBound)), such as 512k or 8m",
            parse: { ByteSizeFormat.parse($0) }, format: { ByteSizeFormat.text($0) },
            isInRange: { range.contains($0) })
    }
}

extension SettingSyntax<NodeRebalanceSettings.RemovalQuorum> {
    static var removalQuorum: Self {
        Self(
            expected: "majority or any", parse: { Value(rawValue: $0.lowercased()) },
            format: { $0.rawValue })
    }
}

extension SettingSyntax<NodeRebalanceSettings.RemovalDelay> {
    package static var removalDelay: Self {
        let range = ClusterSetting.removalDelayRange
        return Self(
            expected: "auto, never, or a duration from \(DurationFormat.text(range.lowerBound)) to"
                + " \(DurationFormat.text(range.upperBound)), such as 10m",
            parse: { text in
                switch text.lowercased() {
                case "auto": .automatic
                case "never": .never
                default: DurationFormat.parse(text).map(Value.after)
                }
            },
            format: { delay in
                switch delay {
                case .automatic: "auto"
                case .never: "never"
                case .after(let duration): DurationFormat.text(duration)
                }
            },
            isInRange: { $0.duration(isDisposable: false).map(range.contains) ?? true })
    }
}
