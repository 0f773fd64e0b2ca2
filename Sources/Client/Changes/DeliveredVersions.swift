import GrepvineDistCore

/// The latest states that a reader has delivered, for the keys that changed most recently.
///
/// A node does not repeat a version within one stream, but a new stream knows only the cursor.
/// This table drops what earlier streams delivered. It has two generations; when the newer one is
/// full, the older one is discarded.
struct DeliveredVersions {
    private struct State {
        var version: GrepvineVersion
        /// Whether the key was gone. An expiry has the version of the value that it follows.
        var isGone: Bool
        var stream: Int
    }

    static let maxKeysPerGeneration = 16_384
    static let maxKeyBytesPerGeneration = 2 << 20

    private var newer: [GrepvineKey: State] = [:]
    private var older: [GrepvineKey: State] = [:]
    private var keyBytes = 0
    /// The number of the current stream.
    private var stream = 0

    var count: Int { newer.count + older.count }

    mutating func beginStream() { stream += 1 }

    /// Records a state. Returns false if an earlier stream delivered it or a later one.
    mutating func insert(_ key: GrepvineKey, _ version: GrepvineVersion, isGone: Bool) -> Bool {
        if let known = newer[key] ?? older[key], known.stream != stream {
            let isLater =
                version == known.version ? isGone && !known.isGone : version > known.version
            guard isLater else { return false }
        }
        let state = State(version: version, isGone: isGone, stream: stream)
        if newer.updateValue(state, forKey: key) == nil { keyBytes += key.bytes.count }
        if newer.count >= Self.maxKeysPerGeneration || keyBytes >= Self.maxKeyBytesPerGeneration {
            older = newer
            newer = [:]
            keyBytes = 0
        }
        return true
    }
}
