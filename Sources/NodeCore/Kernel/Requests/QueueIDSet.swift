/// A hash set of `PerKeySequencer` queue IDs, using open addressing with linear probing. The IDs
/// are already hashes, so they are not hashed again.
struct QueueIDSet {
    /// The hash table, in which 0 marks an empty slot. Its size is a power of two.
    private var slots = [UInt64](repeating: 0, count: Self.minCapacity)
    private(set) var count = 0

    private static let minCapacity = 64

    func contains(_ id: UInt64) -> Bool { slots[findSlot(of: id)] == id }

    /// Returns the slot that holds `id`, or the empty slot in which it would be inserted.
    private func findSlot(of id: UInt64) -> Int {
        let mask = slots.count - 1
        var slot = homeSlot(of: id)
        while slots[slot] != 0, slots[slot] != id { slot = (slot + 1) & mask }
        return slot
    }

    private func homeSlot(of id: UInt64) -> Int {
        // Skip the lowest bit, which is set in every ID.
        Int(truncatingIfNeeded: id >> 1) & (slots.count - 1)
    }

    /// - Parameter id: Must not be 0.
    mutating func insert(_ id: UInt64) {
        let slot = findSlot(of: id)
        guard slots[slot] == 0 else { return }
        slots[slot] = id
        count += 1
        if count * 2 > slots.count { resize(to: slots.count * 2) }
    }

    mutating func remove(_ id: UInt64) {
        var gap = findSlot(of: id)
        guard slots[gap] == id else { return }
        count -= 1
        slots[gap] = 0
        let mask = slots.count - 1
        // Backward-shift deletion: move displaced entries into the gap, so that probing still finds
        // them.
        var next = (gap + 1) & mask
        while slots[next] != 0 {
            let moved = slots[next]
            if (next - homeSlot(of: moved)) & mask >= (next - gap) & mask {
                slots[gap] = moved
                slots[next] = 0
                gap = next
            }
            next = (next + 1) & mask
        }
    }

    private mutating func resize(to size: Int) {
        let old = slots
        slots = [UInt64](repeating: 0, count: size)
        for id in old where id != 0 { slots[findSlot(of: id)] = id }
    }

    /// Shrinks the table after a load spike, once it is less than one sixteenth full.
    mutating func releaseSpareCapacity() {
        if slots.count > Self.minCapacity, count * 16 < slots.count {
            resize(to: max(Self.minCapacity, slots.count / 4))
        }
    }
}
