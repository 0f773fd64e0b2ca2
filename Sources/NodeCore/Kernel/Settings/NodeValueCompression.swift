import GrepvineStorage

/// When a node compresses the values in its memory and its log. Replies are the same with each.
@nonexhaustive public enum NodeValueCompression: String, CaseIterable, Sendable {
    /// Once half of `maxMemory` is in use, beginning with the values that are not being read.
    case auto
    /// About a second after a value is written.
    case always
    /// Never. Values that are already compressed stay so until they are written again.
    case off

    var mode: CompressionMode {
        switch self {
        case .auto: .whenScarce
        case .always: .always
        case .off: .off
        }
    }
}
