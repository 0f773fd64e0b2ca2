import GrepvineDistCore
import GrepvineEngine

/// The parameters of a cluster-wide key scan for KEYS, SCAN, RANDOMKEY or DBSIZE.
struct KeyScan {
    /// Default number of keys requested per page.
    static let keysPerPage = 10_000

    let format: ReplyFormat
    let filter: KeyFilter
    /// If true, pages are requested until the keyspace is exhausted.
    var scansAll = false
    var cursor: UInt64 = 0
    /// Number of keys requested for the first page.
    var limit = KeyScan.keysPerPage
}

/// Accumulates the pages of a key scan into a single result, as KEYS needs.
struct KeyCollector {
    /// Maximum size of the collected key names in bytes. A larger result fails with an error that
    /// recommends SCAN.
    private static let maxBytes = 32 << 20

    let filter: KeyFilter
    /// True for RANDOMKEY, which returns one of the collected keys.
    let picksRandomKey: Bool
    /// Whether all keys are collected. RANDOMKEY collects all keys of a small keyspace; in a large
    /// one it starts at a random cursor and stops at the first page with a match.
    let scansAll: Bool
    /// The scan has wrapped around to the beginning.
    private var hasWrapped = false
    private(set) var keys: [Key] = []
    private var bytes = 0

    init(_ filter: KeyFilter, picksRandomKey: Bool = false, scansAll: Bool = true) {
        self.filter = filter
        self.picksRandomKey = picksRandomKey
        self.scansAll = scansAll
    }

    /// Returns true if another page must be requested after `page`.
    mutating func needsNextPage(after page: KeyspaceQueryResult) -> Bool {
        guard !scansAll else { return page.cursor != 0 && !isFull }
        guard keys.isEmpty else { return false }
        defer { if page.cursor == 0 { hasWrapped = true } }
        return page.cursor != 0 || !hasWrapped
    }

    var isFull: Bool { bytes > Self.maxBytes }

    mutating func add(_ page: KeyspaceQueryResult) {
        for key in page.keys {
            guard let name = filter.name(of: key.bytes) else { continue }
            keys.append(Key(name))
            bytes += name.count + 16
        }
    }

    static let replyTooLarge = Failure(
        .tooLarge, "matching key names exceed the limit of \(maxBytes) bytes; use SCAN")
}
