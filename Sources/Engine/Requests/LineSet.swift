/// A hash set of `PerKeySequencer` queue IDs, using open addressing with linear probing. The IDs
/// are already hashes, so they are not hashed again.
struct LineSet {
    /// The hash table, in which 0 marks an empty slot. Its size is a power of two.
    private var slots = [UInt64](repeating: 0, count: Self.fewest)
    private(set) var count = 0

    private static let fewest = 64

    func contains(_ line: UInt64) -> Bool { slots[place(of: line)] == line }

    /// Returns the slot that holds `id`, or the empty slot in which it would be inserted.
    private func place(of line: UInt64) -> Int {
        let mask = slots.count - 1
        var place = home(of: line)
        while slots[place] != 0, slots[place] != line { place = (place + 1) & mask }
        return place
    }

    private func home(of line: UInt64) -> Int {
        // Skip the lowest bit, which is set in every ID.
        Int(truncatingIfNeeded: line >> 1) & (slots.count - 1)
    }

    /// - Parameter id: Must not be 0.
    mutating func insert(_ line: UInt64) {
        let place = place(of: line)
        guard slots[place] == 0 else { return }
        slots[place] = line
        count += 1
        if count * 2 > slots.count { resize(to: slots.count * 2) }
    }

    mutating func remove(_ line: UInt64) {
        var gap = place(of: line)
        guard slots[gap] == line else { return }
        count -= 1
        slots[gap] = 0
        let mask = slots.count - 1
        // Backward-shift deletion: move displaced entries into the gap, so that probing still finds
        // them.
        var next = (gap + 1) & mask
        while slots[next] != 0 {
            let moved = slots[next]
            if (next - home(of: moved)) & mask >= (next - gap) & mask {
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
        for line in old where line != 0 { slots[place(of: line)] = line }
    }

    /// Shrinks the table after a load spike, once it is less than one sixteenth full.
    mutating func giveBackRoom() {
        if slots.count > Self.fewest, count * 16 < slots.count {
            resize(to: max(Self.fewest, slots.count / 4))
        }
    }
}
