import GrepvineDistCore

/// A write that waits for owners, or whose answer is given and the last owners still count.
struct PendingWrite {
    /// What follows when the level is reached or cannot be.
    enum Purpose {
        case client(RequestID, existed: Bool)
        /// Once more under the version of an earlier attempt (W4).
        case retry(RequestID, existed: Bool)
        case readRepair(ReadRepair)
        /// What operations on the key have made of it.
        case operation(Key)
        /// A piece of a list, which must be there before the list names it, with the ballot of the
        /// operation that has made it.
        case piece(Key, Version)
        /// What a program has made of a key, or its commit record.
        case program(UInt64)
        /// What a program had decided that its node has not written.
        case decided(CommitRecord.ID)
        /// A commit record that nobody needs any more.
        case cleanup
    }

    var coordinator: WriteCoordinator
    /// The record in its stored form, under the version of the attempt.
    var record: [UInt8]
    let partition: Partition
    /// How long after its stamp it expires, when that was asked for.
    var lifetime: Duration?
    let purpose: Purpose
    let deadline: Instant
    /// When the attempt was sent; nil once it was sent again.
    var began: Instant?
    var isAnswered = false
    /// The version was stamped when the write began, and is not one that stands for an older one.
    var isNew = true
    /// The ballot of the write's operation: promises made to it do not block the write (C2).
    var ballot: Version?
    /// Owners that wait for an operation are about to be asked again.
    var asksAgain = false
    /// A read is under way that tells how it ends.
    var isLooking = false
    /// What operations of other nodes have answered that made the record (C6).
    var answers: [UInt8] = []
}

extension PendingWrite {
    /// Brings an owner up to what is known to have been written.
    var isRepair: Bool { if case .readRepair = purpose { true } else { false } }

    fileprivate var unansweredBytes: Int { isAnswered ? 0 : record.count }
}

extension Dictionary {
    /// What a busy moment took goes once nothing is left of it.
    mutating func giveBackRoom() {
        if isEmpty, capacity > 512 { self = [:] }
    }
}

/// Every write that is under way, by the id of its attempt, with a bound on count and bytes (W6).
struct PendingWrites {
    private var table: [UInt64: PendingWrite] = [:]
    private(set) var bytes = 0
    /// Bytes of the writes that a client still waits for.
    private(set) var unansweredBytes = 0

    var count: Int { table.count }

    func hasRoom(for record: Int, _ limits: NodeLimits) -> Bool {
        table.count < limits.pendingOperations && bytes + record <= limits.pendingBytes
    }

    mutating func giveBackRoom() { table.giveBackRoom() }

    /// Half of the room is taken.
    func isCrowded(_ limits: NodeLimits) -> Bool {
        table.count > limits.pendingOperations / 2 || bytes > limits.pendingBytes / 2
    }

    subscript(id: UInt64) -> PendingWrite? { table[id] }

    mutating func insert(_ write: PendingWrite, _ id: UInt64) {
        bytes += write.record.count
        unansweredBytes += write.unansweredBytes
        table[id] = write
    }

    mutating func remove(_ id: UInt64) -> PendingWrite? {
        guard let write = table.removeValue(forKey: id) else { return nil }
        bytes -= write.record.count
        unansweredBytes -= write.unansweredBytes
        return write
    }

    /// Changes one write in place.
    mutating func update<Result>(
        _ id: UInt64, _ change: (inout PendingWrite) -> Result
    ) -> Result? {
        guard let index = table.index(forKey: id) else { return nil }
        unansweredBytes -= table.values[index].unansweredBytes
        defer { unansweredBytes += table.values[index].unansweredBytes }
        return change(&table.values[index])
    }

    /// The lowest stamp of a client's write that some owner may still lack. Repairs and changed
    /// expiries carry old stamps: behind a fence they are refused, and stamped above it.
    var lowestStamp: HybridClock? {
        var lowest: HybridClock?
        for write in table.values where write.isNew {
            let stamp = write.coordinator.version.clock
            lowest = min(lowest ?? stamp, stamp)
        }
        return lowest
    }

    /// Some client still waits.
    var hasUnanswered: Bool { table.values.contains { !$0.isAnswered } }

    /// Ascending, so that no hash order reaches an effect.
    var ids: [UInt64] { table.keys.sorted() }
}
