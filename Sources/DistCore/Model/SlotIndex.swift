/// A hash table from 64-bit keys to small integers, the slots, which are reused after removal. The
/// owner keeps its values in an array indexed by slot, so that they never move.
///
/// It replaces `Dictionary` for tables that change with every request. The keys are request IDs or
/// seeded hashes, which need no SipHash. Collisions are resolved by linear probing.
package struct SlotIndex: Sendable {
    private struct Bucket {
        var key: UInt64 = 0
        /// Negative in an empty bucket.
        var slot = -1
    }

    /// At most half full. The size is a power of two.
    private var buckets = [Bucket](repeating: Bucket(), count: 16)
    private var freeSlots: [Int] = []
    package private(set) var count = 0

    package init() {}

    package func slot(of key: UInt64) -> Int? { slot(of: key) { _ in true } }

    /// Returns the slot that has the key and satisfies `isMatch`, for keys that are not unique.
    @inline(__always)
    package func slot(of key: UInt64, where isMatch: (Int) -> Bool) -> Int? {
        var position = home(of: key)
        while buckets[position].slot >= 0 {
            let bucket = buckets[position]
            if bucket.key == key, isMatch(bucket.slot) { return bucket.slot }
            position = next(after: position)
        }
        return nil
    }

    /// Adds a key and returns its slot: a free one, or else the lowest that was never used.
    package mutating func insert(_ key: UInt64) -> Int {
        let slot = freeSlots.popLast() ?? count
        count += 1
        if count * 2 > buckets.count {
            let old = buckets
            buckets = Array(repeating: Bucket(), count: old.count * 2)
            for bucket in old where bucket.slot >= 0 { place(bucket) }
        }
        place(Bucket(key: key, slot: slot))
        return slot
    }

    /// Removes a key, which must have this slot.
    package mutating func remove(_ key: UInt64, slot: Int) {
        var gap = home(of: key)
        while buckets[gap].slot != slot {
            precondition(buckets[gap].slot >= 0, "key \(key) does not have slot \(slot)")
            gap = next(after: gap)
        }
        // Backward-shift deletion: displaced keys move into the gap, so that probing finds them.
        let mask = buckets.count - 1
        var position = next(after: gap)
        while buckets[position].slot >= 0 {
            if (position - home(of: buckets[position].key)) & mask >= (position - gap) & mask {
                buckets[gap] = buckets[position]
                gap = position
            }
            position = next(after: position)
        }
        buckets[gap] = Bucket()
        freeSlots.append(slot)
        count -= 1
    }

    /// Whether the index is empty after a load spike, so that its owner should replace it.
    package var hasSpareCapacity: Bool { count == 0 && freeSlots.count > 4096 }

    private mutating func place(_ bucket: Bucket) {
        var position = home(of: bucket.key)
        while buckets[position].slot >= 0 { position = next(after: position) }
        buckets[position] = bucket
    }

    /// Fibonacci hashing, which spreads consecutive IDs.
    private func home(of key: UInt64) -> Int {
        Int(truncatingIfNeeded: (key &* 0x9e37_79b9_7f4a_7c15) >> 32) & (buckets.count - 1)
    }

    private func next(after position: Int) -> Int { (position + 1) & (buckets.count - 1) }
}
