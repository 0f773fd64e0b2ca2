/// A name that a client has chosen and that is not a key. It may be personal data, so a search of
/// key names finds it (docs/design/grep.md).
package enum HiddenName: Hashable, Sendable, CustomStringConvertible {
    /// The key of the hit is the `TagKey`.
    case tag([UInt8])
    /// The key of the hit is that of the lock's record, a colon and the name. No request takes it.
    case lease([UInt8])

    /// The length of `}slock:`, the hash in the key of a lock's record, and a colon.
    private static let leaseNameOffset = 40

    /// Returns nil for the hit of an ordinary key.
    package init?(hitKey key: GrepvineKey) {
        guard let start = unsafe key.bytes.withUnsafeBytes({ unsafe Self.start(in: $0) }) else {
            return nil
        }
        let name = Array(key.bytes[start...])
        self = TagKey.contains(key.bytes) ? .tag(name) : .lease(name)
    }

    /// Returns the key of a lease's hit. Such keys are in the same order as their records.
    package static func hitKey(ofLease name: [UInt8], record: [UInt8]) -> [UInt8] {
        record + [UInt8(ascii: ":")] + name
    }

    /// Returns the offset of the name in the key of a hit; nil for an ordinary key.
    package static func start(in key: UnsafeRawBufferPointer) -> Int? {
        if unsafe TagKey.contains(key) { return TagKey.prefix.count }
        guard unsafe InternalKey.contains(key),
            let tagEnd = unsafe key.firstIndex(of: UInt8(ascii: "}")),
            tagEnd + leaseNameOffset <= key.count
        else { return nil }
        return tagEnd + leaseNameOffset
    }

    package var description: String {
        switch self {
        case .tag(let name): "tag \(GrepvineKey(name))"
        case .lease(let name): "lease \(GrepvineKey(name))"
        }
    }
}

extension GrepQuery {
    /// Whether the query finds `HiddenName`s. Only a pattern that names them does: a selection of
    /// all other keys must not invalidate the values that it spares.
    package var findsHiddenNames: Bool {
        target == .keys && !pattern.isEmpty && !options.inverted && output != .keysWithoutMatch
            && keyPrefix.isEmpty && filter.contentType == nil
    }
}
