/// A count of the documents whose key an earlier one had, in bounded memory.
///
/// It remembers the hashes of the recent keys, and a sample of the older ones that gets thinner as
/// the input grows. The count is exact for twice `capacity` keys, and then a lower bound.
package struct RepeatedKeyCounter: Sendable {
    package private(set) var count = 0
    private let capacity: Int
    private var recent: Set<UInt64> = []
    private var older: Set<UInt64> = []
    /// The bits that are zero in every hash of the sample.
    private var mask: UInt64 = 0

    package init(capacity: Int) { self.capacity = capacity }

    /// Whether no key has been forgotten.
    package var isExact: Bool { mask == 0 }

    /// The approximate size of the tables in bytes.
    package var heldBytes: Int { 11 * (recent.capacity + older.capacity) }

    /// Notes the hash of a key, and returns whether it is a repetition.
    @discardableResult
    package mutating func add(_ hash: UInt64) -> Bool {
        let isRepeated = !recent.insert(hash).inserted || older.contains(hash)
        if isRepeated { count += 1 }
        if recent.count > capacity { retireRecent() }
        return isRepeated
    }

    private mutating func retireRecent() {
        for hash in recent where hash & mask == 0 { older.insert(hash) }
        recent.removeAll(keepingCapacity: true)
        while older.count > capacity + 1 {
            mask = mask << 1 | 1
            older = older.filter { [mask] in $0 & mask == 0 }
        }
    }
}
