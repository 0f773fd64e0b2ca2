import GrepvineDistCore

/// The order in which the transactions of one node start. Transactions that
/// declare a common key run one after another in order of arrival, so that they never conflict.
/// The total size of the running transactions is bounded too.
package struct TransactionQueue {
    /// The transactions that declare one key, in order of arrival.
    private struct Line {
        var key = GrepvineKey([])
        var ids: [TransactionID] = []
    }

    private struct Entry {
        /// The slots of its keys.
        let slots: [Int]
        let weight: Int
        /// Number of keys on which an earlier transaction is queued or running.
        var blockedKeys = 0
        var isRunning = false
    }

    /// Bound on the weight of the running transactions. A heavier transaction runs alone.
    private static let maxRunningWeight = 16_384
    /// Transactions up to this weight do not wait for the running ones to get lighter.
    private static let maxLightWeight = 16
    /// The most lines and entries for which an empty queue keeps its storage.
    private static let maxSpare = 4096

    private var entries: [TransactionID: Entry] = [:]
    private var slots: [GrepvineKey: Int] = [:]
    /// The lines, by slot. One that is not in use keeps its storage.
    private var lines: [Line] = []
    private var freeSlots: [Int] = []
    /// The transactions that are first in the queues of all their keys, and have not started.
    private var light: ArraySlice<TransactionID> = []
    private var heavy: ArraySlice<TransactionID> = []
    private var runningWeight = 0

    package var hasReady: Bool { !light.isEmpty || canStartHeavy }

    private var canStartHeavy: Bool {
        guard let first = heavy.first, let entry = entries[first] else { return false }
        return runningWeight == 0 || runningWeight + entry.weight <= Self.maxRunningWeight
    }

    /// Adds a transaction with distinct `keys`. See `RunningTransaction.weight`.
    mutating func add(_ id: TransactionID, keys: [GrepvineKey], weight: Int) {
        invariant(entries[id] == nil, "a transaction is queued once")
        if keys.count > Self.maxSpare {
            self.slots.reserveCapacity(self.slots.count + keys.count)
            lines.reserveCapacity(lines.count + keys.count)
        }
        let slots = keys.map { join($0, id) }
        let blockedKeys = slots.count { lines[$0].ids.count > 1 }
        entries[id] = Entry(slots: slots, weight: weight, blockedKeys: blockedKeys)
        if blockedKeys == 0 { markReady(id, weight: weight) }
    }

    /// Appends a transaction to the line of a key, and returns the line's slot.
    private mutating func join(_ key: GrepvineKey, _ id: TransactionID) -> Int {
        let slot = slots[key] ?? freeSlots.popLast() ?? lines.count
        if slot == lines.count { lines.append(Line()) }
        if lines[slot].ids.isEmpty {
            slots[key] = slot
            lines[slot].key = key
        }
        lines[slot].ids.append(id)
        return slot
    }

    private mutating func markReady(_ id: TransactionID, weight: Int) {
        if weight <= Self.maxLightWeight { light.append(id) } else { heavy.append(id) }
    }

    /// Returns a transaction that may start, which counts as running from now on.
    package mutating func takeReady() -> TransactionID? {
        guard let id = light.popFirst() ?? (canStartHeavy ? heavy.popFirst() : nil),
            let entry = entries[id]
        else { return nil }
        entries[id]?.isRunning = true
        if entry.weight > Self.maxLightWeight { runningWeight += entry.weight }
        return id
    }

    /// Whether another transaction waits for a running one.
    func hasSuccessors(_ id: TransactionID) -> Bool {
        entries[id]?.slots.contains { lines[$0].ids.last != id } ?? false
    }

    func contains(_ key: GrepvineKey) -> Bool { slots[key] != nil }

    /// For the newest transaction, returns a running one that it waits for, and those that are
    /// directly before it on its keys.
    func blockers(of id: TransactionID) -> (running: TransactionID, previous: [TransactionID])? {
        guard let entry = entries[id], entry.blockedKeys > 0 else { return nil }
        let queues = entry.slots.map { lines[$0].ids.dropLast() }
        let running = queues.compactMap(\.first).first { entries[$0]?.isRunning == true }
        return running.map { ($0, queues.compactMap(\.last)) }
    }

    /// Offers the transactions that can run directly after a running one, in order. Each shares a
    /// key with it, and waits only for it and for those that were accepted before.
    ///
    /// - Parameters:
    ///   - limit: How far the queue of each key is examined.
    ///   - accepts: Whether to add a transaction that qualifies.
    func forEachFollower(of id: TransactionID, atMost limit: Int, accepts: (TransactionID) -> Bool)
    {
        guard let leader = entries[id], leader.isRunning else { return }
        // The number of chosen transactions at the front of each key's queue.
        var chosen = Dictionary(uniqueKeysWithValues: leader.slots.map { ($0, 1) })
        for slot in leader.slots {
            for next in lines[slot].ids.prefix(limit).dropFirst(chosen[slot] ?? 1) {
                guard let slots = entries[next]?.slots,
                    slots.allSatisfy({ lines[$0].ids[chosen[$0] ?? 0] == next }), accepts(next)
                else { break }
                for slot in slots { chosen[slot, default: 0] += 1 }
            }
        }
    }

    /// Removes a queued or running transaction. Returns the transactions that waited only for it.
    @discardableResult
    mutating func remove(_ id: TransactionID) -> [TransactionID] {
        guard let entry = entries.removeValue(forKey: id) else { return [] }
        if !entry.isRunning {
            light.removeAll { $0 == id }
            heavy.removeAll { $0 == id }
        } else if entry.weight > Self.maxLightWeight {
            runningWeight -= entry.weight
        }
        guard !entries.isEmpty || max(lines.count, entries.capacity) <= Self.maxSpare else {
            self = TransactionQueue()
            return []
        }
        let unblocked = entry.slots.compactMap { leave($0, id) }
        for next in unblocked { markReady(next, weight: entries[next]?.weight ?? 0) }
        return unblocked
    }

    /// Removes a transaction from one key's queue. Returns its successor if that may now start.
    private mutating func leave(_ slot: Int, _ id: TransactionID) -> TransactionID? {
        guard let position = lines[slot].ids.firstIndex(of: id) else { return nil }
        lines[slot].ids.remove(at: position)
        guard let next = lines[slot].ids.first else {
            slots[lines[slot].key] = nil
            freeSlots.append(slot)
            lines[slot].key = GrepvineKey([])
            if lines[slot].ids.capacity > 16 { lines[slot].ids = [] }
            return nil
        }
        guard position == 0 else { return nil }
        entries[next]?.blockedKeys -= 1
        return entries[next]?.blockedKeys == 0 ? next : nil
    }
}
