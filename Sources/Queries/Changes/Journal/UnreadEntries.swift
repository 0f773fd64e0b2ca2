import GrepvineDistCore
import GrepvineStorage

/// The kinds of entries that a journal has for some keys after a position near its head. A scan
/// finds them faster than an update of the index, which may have to read the whole journal.
struct UnreadEntries {
    /// The kinds of a key's entries. An expiry counts only if no write follows it.
    struct Kinds {
        var hasWrite = false
        var hasExpiry = false
    }

    private static let maxScanned: UInt64 = 65_536
    private static let filterSize: UInt64 = 16_384

    private var kinds: [GrepvineKey: Kinds] = [:]

    /// Scans the entries from an offset in `oldest...head`. Returns nil if there are too many.
    init?(of hashes: [KeyHash], from offset: UInt64, in journal: ChangeJournal) {
        guard journal.head - offset <= Self.maxScanned else { return nil }
        var filter = [Bool](repeating: false, count: Int(Self.filterSize))
        for hash in hashes { filter[Int(hash.bits % Self.filterSize)] = true }
        for offset in offset..<journal.head {
            let entry = journal[offset]
            guard filter[Int(entry.hash.bits % Self.filterSize)], entry.kind != .flush,
                entry.kind != .move
            else { continue }
            let key = GrepvineKey(Array(entry.key))
            if entry.kind == .expire {
                kinds[key, default: Kinds()].hasExpiry = true
            } else {
                kinds[key] = Kinds(hasWrite: true)
            }
        }
    }

    subscript(key: GrepvineKey) -> Kinds { kinds[key] ?? Kinds() }
}
