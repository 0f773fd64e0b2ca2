import GrepvineDistCore
import GrepvineStorage

/// An amount of memory and of space for appending to the log, on disk or in memory, in bytes.
package struct ReplicaSpace: Equatable {
    package var memory = 0
    var log = 0

    static func += (left: inout ReplicaSpace, right: ReplicaSpace) {
        left.memory += right.memory
        left.log += right.log
    }

    static func -= (left: inout ReplicaSpace, right: ReplicaSpace) {
        left.memory -= right.memory
        left.log -= right.log
    }
}

/// A coordinator's account of the space that its transactions may use on each node.
/// A replica accepts a reserved write even if it has become full since.
struct SpaceReservations {
    private struct Account {
        /// The node's latest report, less what transactions have written since.
        var free = ReplicaSpace()
        var reportedAt: Instant?
        var queriedAt: Instant?
        /// The space reserved by the transactions in flight.
        var reserved = ReplicaSpace()
    }

    /// How long a report is used, and how often it is renewed while transactions run.
    private static let maxAge = Duration.seconds(2)
    private static let refreshInterval = Duration.milliseconds(500)

    private var accounts: [NodeID: Account] = [:]

    mutating func record(free: ReplicaSpace, of node: NodeID, now: Instant) {
        accounts[node, default: Account()].free = free
        accounts[node, default: Account()].reportedAt = now
    }

    /// Returns true if the caller should ask the node for a new report.
    mutating func beginRefresh(of node: NodeID, now: Instant) -> Bool {
        if let last = accounts[node]?.queriedAt, now - last < Self.refreshInterval { return false }
        accounts[node, default: Account()].queriedAt = now
        return true
    }

    /// Reserves space on a node if its report allows that.
    ///
    /// - Parameter isCurrent: Whether the node reported just now. An earlier report is trusted for
    ///   only a quarter of the free space.
    mutating func reserve(_ need: ReplicaSpace, on node: NodeID, isCurrent: Bool, now: Instant)
        -> Bool
    {
        guard need != ReplicaSpace() else { return true }
        let divisor = isCurrent ? 1 : 4
        guard let account = accounts[node], let reportedAt = account.reportedAt,
            now - reportedAt < Self.maxAge,
            need.memory == 0
                || account.reserved.memory + need.memory <= account.free.memory / divisor,
            need.log == 0 || account.reserved.log + need.log <= account.free.log / divisor
        else { return false }
        accounts[node, default: Account()].reserved += need
        return true
    }

    mutating func release(_ claim: SpaceClaim) {
        for node in claim.granted {
            let need = claim.need(on: node)
            accounts[node, default: Account()].reserved -= need
            accounts[node, default: Account()].free -= need
        }
    }
}

/// The space that one transaction needs on the owners of the keys that it writes.
struct SpaceClaim {
    /// The net growth of each owner's data in bytes, which may be negative.
    private(set) var growth: [NodeID: Int] = [:]
    /// The most that the transaction appends to any owner's log; 0 for a small removal.
    private var logBytes = 0
    /// The distinct sets of owners of the written keys, each with the rule for its quorums and the
    /// growth of its keys.
    private var ownerSets: [(owners: [NodeID], rule: QuorumRule, bytes: Int)] = []
    var granted: [NodeID] = []
    var refused: [NodeID] = []
    /// The owners that were asked for their free space and have not replied.
    var pending: [NodeID] = []

    init() {}

    init(_ writes: TransactionWrites, _ context: NodeContext) {
        // Everything but the chunks is written twice, because the commit record holds a copy.
        if writes.admission != .removal || writes.recordBytes > Self.maxSmallRemoval {
            logBytes = 2 * writes.recordBytes + writes.chunkBytes
        }
        guard let topology = context.topology else {
            ownerSets = [([], .majority, 0)]
            return
        }
        for (partition, bytes) in writes.growth {
            let rule = topology.quorumRule(of: partition)
            let indexes = topology.ownerIndexes(of: partition)
            let known = ownerSets.firstIndex { set in
                set.rule == rule && set.owners.count == indexes.count
                    && indexes.allSatisfy { set.owners.contains(topology.members[Int($0)].id) }
            }
            if let known {
                ownerSets[known].bytes += bytes
            } else {
                ownerSets.append((topology.owners(of: partition), rule, bytes))
            }
        }
        for (owners, _, bytes) in ownerSets {
            for owner in owners { growth[owner, default: 0] += bytes }
        }
    }

    /// The size up to which a removal relies on the disk reserve without asking the owners.
    private static let maxSmallRemoval = 128 << 10

    func need(on owner: NodeID) -> ReplicaSpace {
        ReplicaSpace(memory: max(0, growth[owner] ?? 0), log: logBytes)
    }

    var isGrantedEverywhere: Bool { !granted.isEmpty && granted.count == growth.count }

    /// Whether enough owners of every key have the space.
    func isGranted(at level: GrepvineConsistency) -> Bool {
        ownerSets.allSatisfy { owners, rule, _ in
            owners.count { granted.contains($0) } >= level.required(of: owners.count, under: rule)
        }
    }
}

extension LocalReplica {
    /// The space that this replica has left for the writes of transactions.
    package var freeSpace: ReplicaSpace {
        ReplicaSpace(
            memory: store.segmentLog?.isOutOfSpace == true ? 0 : max(0, store.room),
            log: min(store.segmentLog?.freeBytes ?? .max, store.maxTransactionBytes))
    }
}
