import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore
import GrepvineStorage

/// A page of keys that several owners list in parallel (docs/design/grep.md). It ends at the first
/// key that any of them has left out.
final class KeyPage {
    /// The arguments of a SCAN or a listing.
    struct Request {
        /// Approximate number of keys to return.
        var limit: Int
        /// The type of value that the keys must have; nil for any.
        var kind: UInt8?
        /// The prefixes of the wanted keys; nil for all keys. The page may still contain others.
        var prefixes: KeyPrefixes?
        /// Whether the scan also covers the partitions of which this node was recently the master.
        var coversMoved = false
        /// Whether the page ends with its first partition, even if it is not full.
        var isSinglePartition = false
        /// Whether the page is for a transaction or FLUSHDB (rule C8), and so consists of whole
        /// partitions.
        var isForTransaction = false
        /// Whether the scan covers the partitions of other masters in cluster mode.
        var coversAllMasters = false
    }

    var request: Request
    let cursor: ScanCursor
    private(set) var last: Partition
    /// The key hash within `last` at which its owner has stopped; nil if `last` is complete.
    private(set) var resume: (hash: UInt64, owner: NodeID)?
    /// The keys in the order of their arrival, including some that belong to later pages.
    private(set) var keys: [GrepvineKey] = []

    init(_ request: Request, from cursor: ScanCursor) {
        self.request = request
        self.cursor = cursor
        // A lookup by prefix can begin only with a whole partition.
        let isSingle = request.isSinglePartition || request.prefixes != nil && cursor.position != 0
        last = isSingle ? cursor.partition : Partition.all[Partition.count - 1]
    }

    var first: Partition { cursor.partition }
    var partitions: ArraySlice<Partition> { Partition.all[Int(first.number)...Int(last.number)] }

    /// The page's keys in the order of their partitions, or for a transaction sorted and distinct.
    var mergedKeys: [GrepvineKey] {
        if request.isForTransaction {
            return Set(keys).filter { Partition(of: $0) <= last }.sorted()
        }
        return keys.map { (partition: Partition(of: $0), key: $0) }
            .filter { $0.partition <= last }.sorted { $0.partition < $1.partition }.map(\.key)
    }

    /// Whether the cursor has a position that is valid in the owner's present order of keys.
    func isIssuer(_ owner: NodeID, _ context: NodeContext) -> Bool {
        cursor.position != 0 && !request.isForTransaction
            && context.bootEpoch(of: owner).map { ScanCursor.orderID(of: owner, since: $0) }
                == cursor.orderID
    }

    /// The key hash at which an owner begins.
    func start(on owner: NodeID, _ context: NodeContext) -> UInt64 {
        isIssuer(owner, context) ? cursor.hash : ScanCursor.start(of: first)
    }

    /// Adds an owner's keys. Returns the hash at which it must continue for this page, if it must.
    func add(_ result: KeyspaceQueryResult, from owner: NodeID) -> UInt64? {
        if keys.isEmpty { keys = result.keys } else { keys += result.keys }
        guard result.cursor != 0 else { return nil }
        let next = max(first, KeyHash(bits: result.cursor).partition)
        if next > first, request.isForTransaction || result.cursor == ScanCursor.start(of: next) {
            end(before: next)
        } else if request.isForTransaction {
            last = first
            return result.cursor
        } else if next <= last {
            last = next
            resume = (result.cursor, owner)
        }
        return nil
    }

    /// Leaves a partition after the first, and all that follow it, to the next page.
    func end(before partition: Partition) {
        if partition <= last {
            last = Partition(number: partition.number - 1)
            resume = nil
        }
    }
}

extension NodeContext {
    func bootEpoch(of node: NodeID) -> UInt64? {
        node == id ? bootEpoch : gossip.member(node)?.bootEpoch
    }
}
