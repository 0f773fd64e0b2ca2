import GrepvineDistCore
import GrepvineStorage

/// The proposer's command queues by key, and the list of those that may start a round.
struct CommandQueues {
    private let seed: UInt64
    private var index = SlotIndex()
    /// The queues by their slot in `index`, including those that are not in use.
    private var slots: [CommandQueue] = []
    /// The slots of the queues that may start a round, oldest first.
    private var ready = ReplicaPrefetchBatch()
    /// The queues that were ready before those, of which the first `taken` have been started.
    private var starting = ReplicaPrefetchBatch()
    private var taken = 0

    init(seed: UInt64) { self.seed = seed }

    /// The queues that have a round in flight.
    var running: [CommandQueue] { slots.filter { $0.state == .running } }

    subscript(key: GrepvineKey) -> CommandQueue? {
        index.slot(of: hash(of: key)) { slots[$0].key == key }.map { slots[$0] }
    }

    /// Adds a command to its key's queue, which is created if necessary.
    mutating func append(
        _ command: QueuedCommand, on key: GrepvineKey, _ store: borrowing RecordStore
    ) {
        append(command, on: key) { store.hash(of: key) }
    }

    /// Adds a command to the queue that has taken the place of a detached one.
    mutating func append(_ command: QueuedCommand, toKeyOf detached: CommandQueue) {
        append(command, on: detached.key) { detached.hash }
    }

    private mutating func append(
        _ command: QueuedCommand, on key: GrepvineKey, storeHash: () -> KeyHash
    ) {
        let hash = hash(of: key)
        let slot = index.slot(of: hash) { slots[$0].key == key } ?? insert(key, hash, storeHash())
        let queue = slots[slot]
        queue.waiting.append(command)
        markReady(queue)
    }

    /// Continues with the queue's waiting commands after a round, or removes it if it has none.
    mutating func advance(_ queue: CommandQueue) {
        guard !queue.isDetached else { return }
        guard queue.waiting.isEmpty else { return markReady(queue) }
        index.remove(hash(of: queue.key), slot: queue.slot)
        queue.reset(to: GrepvineKey([]), queue.hash)
    }

    /// Lets the key's other commands go on without waiting for the queue's round.
    mutating func detach(_ queue: CommandQueue) {
        guard !queue.isDetached else { return }
        let successor = CommandQueue(slot: queue.slot)
        successor.reset(to: queue.key, queue.hash)
        swap(&successor.waiting, &queue.waiting)
        slots[queue.slot] = successor
        queue.isDetached = true
        advance(successor)
    }

    /// Schedules the queue's next round, unless it has one in flight or is backing off.
    mutating func markReady(_ queue: CommandQueue) {
        guard queue.state == .idle else { return }
        queue.state = .ready
        ready.append(UInt64(queue.slot), RecordStore.Prefetch(queue.hash, for: .write))
    }

    var hasReady: Bool { !ready.indices.isEmpty || taken < starting.indices.count }

    /// Removes the oldest ready queue, and prefetches the records of the following ones.
    mutating func takeReady(_ store: borrowing RecordStore) -> CommandQueue? {
        guard hasReady else { return nil }
        if taken == starting.indices.count {
            swap(&starting, &ready)
            ready = ready.take()
            taken = 0
        }
        taken += 1
        return slots[Int(starting.item(taken - 1, in: store).id)]
    }

    mutating func releaseSpareCapacity() {
        if index.hasSpareCapacity {
            index = SlotIndex()
            slots = []
        }
    }

    private mutating func insert(_ key: GrepvineKey, _ indexKey: UInt64, _ hash: KeyHash) -> Int {
        let slot = index.insert(indexKey)
        if slot == slots.count { slots.append(CommandQueue(slot: slot)) }
        slots[slot].reset(to: key, hash)
        return slot
    }

    private func hash(of key: GrepvineKey) -> UInt64 {
        FastHash.hash(key.bytes.span.bytes, secret: seed)
    }
}
