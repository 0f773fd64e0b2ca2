import GrepvineDistCore

/// A dictionary of tracked keys that knows its size, its oldest key and the keys of each partition.
struct TrackingTable<Value> {
    private struct Slot {
        var value: Value
        let serial: UInt64
    }

    /// One dictionary for each partition, so that none of them takes long to grow.
    private var partitions = [[Key: Slot]](repeating: [:], count: Partition.count)
    /// The keys in the order of their insertion, from index `head`. Removed keys stay until they
    /// make up half of `orderBytes`.
    private var order: [(key: Key, serial: UInt64)] = []
    private var head = 0
    private var orderBytes = 0
    private var lastSerial: UInt64 = 0
    private(set) var count = 0
    /// An estimate of the memory in use.
    private(set) var bytes = 0

    private static func size(of key: Key) -> Int { key.bytes.count + 256 }

    subscript(key: Key) -> Value? { partitions[Self.index(of: key)][key]?.value }

    /// Changes the value of a key in place. Returns nil if the key is absent.
    mutating func update<Result>(_ key: Key, _ body: (inout Value) -> Result) -> Result? {
        let partition = Self.index(of: key)
        guard let index = partitions[partition].index(forKey: key) else { return nil }
        return body(&partitions[partition].values[index].value)
    }

    /// Adds a key, which must be absent.
    mutating func insert(_ value: Value, for key: Key) {
        lastSerial += 1
        let old = partitions[Self.index(of: key)].updateValue(
            Slot(value: value, serial: lastSerial), forKey: key)
        precondition(old == nil, "\(key) is tracked already")
        order.append((key, lastSerial))
        count += 1
        bytes += Self.size(of: key)
        orderBytes += Self.size(of: key)
    }

    @discardableResult
    mutating func remove(_ key: Key) -> Value? {
        let partition = Self.index(of: key)
        guard let slot = partitions[partition].removeValue(forKey: key) else { return nil }
        if partitions[partition].isEmpty { partitions[partition] = [:] }
        count -= 1
        bytes -= Self.size(of: key)
        if orderBytes > 2 * bytes + 65_536 {
            order = order[head...].filter(isCurrent)
            (head, orderBytes) = (0, bytes)
        }
        return slot.value
    }

    /// Returns the key that was inserted first; nil if the table is empty.
    mutating func oldest() -> Key? {
        while head < order.count, !isCurrent(order[head]) { head += 1 }
        return head < order.count ? order[head].key : nil
    }

    func isEmpty(_ partition: Partition) -> Bool { partitions[Int(partition.number)].isEmpty }

    /// Returns the keys of a partition whose values satisfy a condition, oldest first.
    func keys(in partition: Partition, where isIncluded: (Value) -> Bool = { _ in true }) -> [Key] {
        var found: [(key: Key, serial: UInt64)] = []
        for (key, slot) in partitions[Int(partition.number)] where isIncluded(slot.value) {
            found.append((key, slot.serial))
        }
        return found.sorted { $0.serial < $1.serial }.map(\.key)
    }

    private func isCurrent(_ item: (key: Key, serial: UInt64)) -> Bool {
        partitions[Self.index(of: item.key)][item.key]?.serial == item.serial
    }

    private static func index(of key: Key) -> Int { Int(Partition(of: key).number) }
}
