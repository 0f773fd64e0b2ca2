import GrepvineDistCore

/// The keys that were evicted last, without their values (S3-FIFO §4.1).
///
/// The queue is a series of Bloom filters, of which the oldest is dropped as a whole. Its length
/// follows the number of stored keys. One or two in a hundred other keys appear to be members.
struct GhostQueue {
    /// The filters, oldest first. An entry sets bits in one word. Each key has its hash as an
    /// entry, and a key from the main queue also has the complement.
    private var filters: [[UInt64]] = []
    /// The number of keys that the newest filter can still take.
    private var vacancies = 0
    private(set) var bytes = 0
    /// The share of the records' bytes that the small queue should hold. As in ARC, a key that
    /// returns enlarges the queue that has lost it.
    private(set) var smallQueueShare = Self.shares.lowerBound

    private static let filterCount = 4
    private static let keysPerWord = 3
    private static let shares = 0.1...0.7
    /// The number of keys by which a stored key moves the share, by the queue that has lost it. The
    /// small queue is thus large only while victims of the main queue cause no misses. The step
    /// for other keys outweighs the false members among them.
    private static let steps = (small: 12.0, main: -128.0, neither: -0.4)

    /// Adds a key, for 1.5 to 2 times as many insertions as there are stored keys.
    mutating func insert(_ hash: KeyHash, fromMain: Bool, storedKeys: Int) {
        if vacancies == 0 {
            if filters.count == Self.filterCount { filters.removeFirst() }
            vacancies = storedKeys / 2 + 1
            filters.append(Array(repeating: 0, count: vacancies / Self.keysPerWord + 1))
            bytes = filters.reduce(0) { $0 + 8 * $1.count }
        }
        add(hash.bits)
        if fromMain { add(~hash.bits) }
        vacancies -= 1
    }

    func contains(_ hash: KeyHash) -> Bool { has(hash.bits) }

    /// Notes that a key without a value is stored, and returns whether it is a member.
    mutating func readmit(_ hash: KeyHash, storedKeys: Int) -> Bool {
        let isMember = has(hash.bits)
        let steps = Self.steps
        let step = isMember ? (has(~hash.bits) ? steps.main : steps.small) : steps.neither
        let share = smallQueueShare + step / Double(storedKeys + 1)
        smallQueueShare = min(max(share, Self.shares.lowerBound), Self.shares.upperBound)
        return isMember
    }

    private mutating func add(_ entry: UInt64) {
        let newest = filters.count - 1
        filters[newest][Self.word(of: entry, among: filters[newest].count)] |= Self.mask(of: entry)
    }

    private func has(_ entry: UInt64) -> Bool {
        let mask = Self.mask(of: entry)
        return filters.contains { $0[Self.word(of: entry, among: $0.count)] & mask == mask }
    }

    /// The ten highest bits of a hash are skipped, because they hold the partition.
    private static func word(of entry: UInt64, among count: Int) -> Int {
        Int((entry << 10).multipliedFullWidth(by: UInt64(count)).high)
    }

    private static func mask(of entry: UInt64) -> UInt64 {
        (0..<5).reduce(0) { $0 | 1 &<< (entry >> (6 * $1)) }
    }
}
