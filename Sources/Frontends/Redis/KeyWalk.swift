import GrepvineDistCore
import GrepvineEngine

/// What KEYS, SCAN and DBSIZE ask of the cluster.
struct KeyWalk {
    /// So many keys are asked for at a time.
    static let keysPerPage = 10_000

    let form: RESPForm
    let filter: KeyFilter
    /// Go on until there are no more.
    var isOfAll = false
    var cursor: UInt64 = 0
    /// So many keys are asked for at a time.
    var limit = KeyWalk.keysPerPage
}

/// KEYS: all pages of a SCAN in one reply.
struct KeyCollection {
    /// In bytes; past it the reply says to use SCAN.
    private static let most = 32 << 20

    let filter: KeyFilter
    /// RANDOMKEY.
    let needsOne: Bool
    /// Whether all keys are collected. RANDOMKEY does so when there are few; among many, it starts
    /// somewhere in the middle and takes any.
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

    /// Whether there is more to ask for behind this page.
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
        .tooLarge, "the names of these keys are longer than \(most) bytes; use SCAN")
}
