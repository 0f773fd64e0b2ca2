import GrepvineDistCore

/// A copy of records from one peer, which has one page in flight at a time.
protocol PagedCopy {
    var peer: NodeID { get }
    var kind: TransferKind { get }
    /// Whether the next request bypasses the rate limit and the peer's window.
    var isUrgent: Bool { get }
}

/// Why records are copied, and the rules of `RecordTransfer` that depend on it.
enum TransferKind {
    /// Anti-entropy fetches the records that differ.
    case repair
    /// The receiver has lost records (rule R5).
    case recovery
    /// A partition is about to move to the receiver.
    case copy
    /// A partition is in its joint phase (rule M3).
    case catchUp

    /// The bytes of records in a page of recovery, and at most in one of repair.
    static let pageBytes = 256 << 10
    /// The same for a move, while its source serves clients and while it does not.
    static let movePageBytes = (underLoad: 64 << 10, idle: 512 << 10)

    /// Whether a rate limit applies. Quorums wait for a recovery, so it has none.
    var isPaced: Bool { self != .recovery }

    /// Whether each request has its own number and names its position. Anti-entropy only asks for
    /// the next page, so a second request would skip the records of the first.
    var isRepeatable: Bool { self != .repair }

    /// The size at which this node ends a page that it serves.
    func pageBytes(_ context: NodeContext) -> Int {
        switch self {
        // A low rate limit needs small pages, or the exchange would expire between two of them.
        case .repair: min(Self.pageBytes, max(4096, context.configuration.repair.bandwidth / 4))
        case .recovery: Self.pageBytes
        case .copy, .catchUp:
            context.isServingClients ? Self.movePageBytes.underLoad : Self.movePageBytes.idle
        }
    }
}
