import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// A coordinator's account of the memory that its transactions may use on each node (design
/// decision 0064). A replica accepts a reserved write even if it has become full since.
struct SpaceReservations {
    private struct Account {
        /// The node's latest report, less what transactions have written since.
        var freeBytes = 0
        var reportedAt: Instant?
        var queriedAt: Instant?
        /// The growth of the transactions in flight.
        var reservedBytes = 0
    }

    /// How long a report is used, and how often it is renewed while transactions run.
    private static let maxAge = Duration.seconds(2)
    private static let refreshInterval = Duration.milliseconds(500)

    private var accounts: [NodeID: Account] = [:]

    mutating func record(freeBytes: Int, of node: NodeID, now: Instant) {
        accounts[node, default: Account()].freeBytes = freeBytes
        accounts[node]?.reportedAt = now
    }

    /// Returns true if the caller should ask the node for a new report.
    mutating func beginRefresh(of node: NodeID, now: Instant) -> Bool {
        if let last = accounts[node]?.queriedAt, now - last < Self.refreshInterval { return false }
        accounts[node, default: Account()].queriedAt = now
        return true
    }

    /// Reserves memory on a node if its report allows that.
    ///
    /// - Parameter isCurrent: Whether the node reported just now. An earlier report is trusted for
    ///   only a quarter of the free memory.
    mutating func reserve(_ bytes: Int, on node: NodeID, isCurrent: Bool, now: Instant) -> Bool {
        guard let account = accounts[node], let reportedAt = account.reportedAt,
            now - reportedAt < Self.maxAge,
            account.reservedBytes + bytes <= account.freeBytes / (isCurrent ? 1 : 4)
        else { return false }
        accounts[node]?.reservedBytes += bytes
        return true
    }

    mutating func release(_ claim: SpaceClaim) {
        for node in claim.granted {
            let bytes = max(0, claim.growth[node] ?? 0)
            accounts[node]?.reservedBytes -= bytes
            accounts[node]?.freeBytes -= bytes
        }
    }
}

/// The memory that one transaction needs on the owners of the keys that it writes.
struct SpaceClaim {
    /// The net growth of each owner's data in bytes, which may be negative.
    private(set) var growth: [NodeID: Int] = [:]
    /// The distinct sets of owners of the written keys.
    private(set) var ownerSets: [[NodeID]] = []
    var granted: [NodeID] = []
    var refused: [NodeID] = []
    /// The owners that were asked for their free memory and have not replied.
    var pending: [NodeID] = []

    init() {}

    /// Creates the claim for writing `records` over values of the given sizes.
    init(_ records: [Record], replacing sizes: [Key: Int], _ context: borrowing NodeContext) {
        for record in records where !record.contentType.isChunk {
            let owners = context.topology?.owners(of: Partition(of: record.key)) ?? []
            if !ownerSets.contains(owners) { ownerSets.append(owners) }
            let bytes = Self.size(of: record) - (sizes[record.key] ?? 0)
            for owner in owners { growth[owner, default: 0] += bytes }
        }
    }

    /// Approximate bytes that a record's header and index entry take.
    private static let recordOverhead = 48

    /// The memory that a value takes. Chunks count as part of their collection.
    static func size(of record: Record) -> Int {
        guard record.kind == .value, !record.contentType.isChunk else { return 0 }
        let bytes =
            record.contentType.isChunked ? StoredValue(record).dataSize : record.value.count
        return recordOverhead + record.key.bytes.count + bytes
    }

    /// Whether enough owners of every key have the memory.
    func isGranted(at level: Consistency) -> Bool {
        ownerSets.allSatisfy { owners in
            owners.count { granted.contains($0) } >= level.repliesNeeded(of: owners.count)
        }
    }
}

extension LocalReplica {
    /// The number of bytes by which this replica's data may still grow. A store that evicts, or
    /// that can still move values to disk, makes room for as much as it can hold.
    func freeBytes(_ context: borrowing NodeContext) -> Int {
        // The disk is full.
        if store.isShortOfSpace, !store.isFull { return 0 }
        guard let capacity = store.maxUsedBytes else { return .max }
        // Eviction is suspended while the members' settings differ.
        let evicts = context.limits.eviction == .s3fifo && store.evictionMode == .evicting
        let makesRoom = evicts || isPersistent && !store.isFull
        return makesRoom ? capacity : max(0, capacity - store.usedBytes)
    }
}
