import GrepvineDistCore
import GrepvineEngine

/// The parameters of a cluster-wide key scan for KEYS, SCAN, RANDOMKEY or DBSIZE.
struct KeyWalk {
    /// Default number of keys requested per page.
    static let keysPerPage = 10_000

    let form: RESPForm
    let filter: KeyFilter
    /// If true, pages are requested until the keyspace is exhausted.
    var isOfAll = false
    var cursor: UInt64 = 0
    /// Number of keys requested for the first page.
    var limit = KeyWalk.keysPerPage
}

/// Accumulates the pages of a key scan into a single result, as KEYS needs.
struct KeyCollection {
    /// Maximum size of the collected key names in bytes. A larger result fails with an error that
    /// recommends SCAN.
    private static let most = 32 << 20

    let filter: KeyFilter
    /// True for RANDOMKEY, which returns one of the collected keys.
    let needsOne: Bool
    /// Whether all keys are collected. RANDOMKEY collects all keys of a small keyspace; in a large
    /// one it starts at a random cursor and stops at the first page with a match.
    let isOfAll: Bool
    /// The scan has wrapped around to the beginning.
    private var hasTurned = false
    private(set) var keys: [Key] = []
    private var bytes = 0

    init(_ filter: KeyFilter, needsOne: Bool = false, isOfAll: Bool = true) {
        self.filter = filter
        self.needsOne = needsOne
        self.isOfAll = isOfAll
    }

    /// Returns true if another page must be requested after `page`.
    mutating func goesOn(behind page: KeysPage) -> Bool {
        guard !isOfAll else { return page.cursor != 0 && !isFull }
        guard keys.isEmpty else { return false }
        defer { if page.cursor == 0 { hasTurned = true } }
        return page.cursor != 0 || !hasTurned
    }

    var isFull: Bool { bytes > Self.most }

    mutating func add(_ page: KeysPage) {
        for key in page.keys {
            guard let name = filter.name(of: key.bytes) else { continue }
            keys.append(Key(name))
            bytes += name.count + 16
        }
    }

    static let tooMany = Failure(
        .tooLarge, "matching key names exceed the limit of \(most) bytes; use SCAN")
}
