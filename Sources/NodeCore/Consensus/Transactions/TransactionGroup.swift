import GrepvineDataTypes
import GrepvineDistCore

/// The transactions that run after a *leader* on the keys that it locks, and commit with it
/// (docs/design/atomic-commands.md).
///
/// Others join while the leader still waits for its own locks, or the first of the clients that
/// return from one group would run alone.
struct TransactionGroup: Sendable {
    /// A class, so that a group and its runs do not copy the transaction.
    final class Member: Sendable {
        /// The ID of the `RunningTransaction` that this one is, or in whose pipeline it is.
        let id: TransactionID
        let transaction: Transaction
        let keys: [GrepvineKey]
        /// The size of the arguments in bytes.
        let size: Int
        /// The number of keys plus the size of the arguments in KiB.
        let weight: Int

        init(_ transaction: Transaction, of id: TransactionID) {
            self.id = id
            self.transaction = transaction
            keys = transaction.keys
            size = transaction.size
            weight = max(1, keys.count) + size >> 10
        }
    }

    /// Bounds on a group's weight and on the size of its values, which it must read in one step.
    /// A value counts once for each member that accesses it, because all members execute without
    /// a pause for the node's other work.
    static let maxWeight = 256
    static let maxBytes = RunningTransaction.maxStepBytes / 2
    /// No further member executes once the group has run for this long.
    static let maxTime = Duration.milliseconds(25)

    /// The members after the leader, in order.
    private(set) var followers: [Member] = []
    private var keys = OrderedKeySet()
    private var weight = 0
    private var bytes = 0

    var isEmpty: Bool { followers.isEmpty }

    func contains(_ id: TransactionID) -> Bool { followers.reversed().contains { $0.id == id } }

    /// Adds members in order, up to the first that does not fit. Returns their keys that are new to
    /// the group, or nil if none has fitted.
    ///
    /// - Parameter size: Estimates the bytes of a key's value.
    mutating func add(
        _ members: ArraySlice<Member>, after leader: Member, size: (GrepvineKey) -> Int
    )
        -> [GrepvineKey]?
    {
        if followers.isEmpty {
            keys = OrderedKeySet(leader.keys)
            weight = leader.weight
            bytes = leader.keys.reduce(0) { $0 + size($1) }
        }
        let count = followers.count
        var added: [GrepvineKey] = []
        for member in members {
            let total = member.keys.reduce(bytes) { $0 + size($1) }
            // A blind leader does not keep the values that it reads.
            guard weight + member.weight <= Self.maxWeight, total <= Self.maxBytes,
                member.transaction.writeLevel == leader.transaction.writeLevel,
                !leader.transaction.isBlind || member.transaction.isBlind
            else { break }
            for key in member.keys where keys.insert(key) { added.append(key) }
            weight = weight + member.weight
            bytes = total
            followers.append(member)
        }
        return followers.count > count ? added : nil
    }

    /// Ends the group after this many followers. The keys of the others stay locked.
    mutating func truncate(to count: Int) { followers.removeLast(max(0, followers.count - count)) }

    mutating func remove(_ id: TransactionID) { followers.removeAll { $0.id == id } }
}
