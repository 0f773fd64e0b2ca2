import GrepvineDistCore

/// A dictionary of tracked keys that knows its size, its oldest key and the keys of each partition.
package struct TrackedKeys<Value> {
    private struct Slot {
        var value: Value
        let serial: UInt64
        /// The index of the key's entry in `links`.
        let link: Int
    }

    /// An element of the circular list of keys in the order of their insertion.
    private struct Link {
        var key: GrepvineKey?
        var older = 0
        var newer = 0
    }

    /// One dictionary for each partition, so that none of them takes long to grow.
    private var partitions = [[GrepvineKey: Slot]](repeating: [:], count: Partition.count)
    /// The first element has no key, and lies between the newest and the oldest one.
    private var links = [Link()]
    private var freeLinks: [Int] = []
    private var lastSerial: UInt64 = 0
    package private(set) var count = 0
    /// An estimate of the memory in use.
    private(set) var bytes = 0

    private static func size(of key: GrepvineKey) -> Int { key.bytes.count + 256 }

    subscript(key: GrepvineKey) -> Value? { partitions[Self.index(of: key)][key]?.value }

    /// Returns the table's own instance of a key, which can be kept without a second copy of its
    /// bytes; nil if the key is absent.
    func stored(_ key: GrepvineKey) -> GrepvineKey? {
        partitions[Self.index(of: key)][key].flatMap { links[$0.link].key }
    }

    /// Changes the value of a key in place. Returns nil if the key is absent.
    mutating func update<Result>(_ key: GrepvineKey, _ body: (inout Value) -> Result) -> Result? {
        let partition = Self.index(of: key)
        guard let index = partitions[partition].index(forKey: key) else { return nil }
        return body(&partitions[partition].values[index].value)
    }

    /// Adds a key, which must be absent.
    mutating func insert(_ value: Value, for key: GrepvineKey) {
        lastSerial += 1
        let link = freeLinks.popLast() ?? links.count
        let newest = links[0].older
        if link == links.count { links.append(Link()) }
        links[link].key = key
        links[link].older = newest
        links[link].newer = 0
        links[newest].newer = link
        links[0].older = link
        let old = partitions[Self.index(of: key)].updateValue(
            Slot(value: value, serial: lastSerial, link: link), forKey: key)
        precondition(old == nil, "\(key) is tracked already")
        count += 1
        bytes += Self.size(of: key)
    }

    @discardableResult
    mutating func remove(_ key: GrepvineKey) -> Value? {
        let partition = Self.index(of: key)
        guard let slot = partitions[partition].removeValue(forKey: key) else { return nil }
        if partitions[partition].isEmpty { partitions[partition] = [:] }
        count -= 1
        bytes -= Self.size(of: key)
        let older = links[slot.link].older
        let newer = links[slot.link].newer
        links[older].newer = newer
        links[newer].older = older
        links[slot.link].key = nil
        freeLinks.append(slot.link)
        return slot.value
    }

    /// The key that was inserted first; nil if the table is empty.
    var oldest: GrepvineKey? { links[links[0].newer].key }

    func isEmpty(_ partition: Partition) -> Bool { partitions[Int(partition.number)].isEmpty }

    /// Returns the keys of a partition whose values satisfy a condition, oldest first.
    func keys(in partition: Partition, where isIncluded: (Value) -> Bool = { _ in true })
        -> [GrepvineKey]
    {
        var found: [(key: GrepvineKey, serial: UInt64)] = []
        for (key, slot) in partitions[Int(partition.number)] where isIncluded(slot.value) {
            found.append((key, slot.serial))
        }
        return found.sorted { $0.serial < $1.serial }.map(\.key)
    }

    private static func index(of key: GrepvineKey) -> Int { Int(Partition(of: key).number) }
}
