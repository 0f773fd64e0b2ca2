/// A set of partitions, stored as a 128-byte bitmap.
package struct PartitionSet: Hashable, Sendable {
    /// One bit for each partition, the first in the lowest bit of the first word.
    package private(set) var words = [UInt64](repeating: 0, count: Partition.count / 64)

    package init() {}

    package init(_ partitions: [Partition]) {
        for partition in partitions { insert(partition) }
    }

    package var isEmpty: Bool { words.allSatisfy { $0 == 0 } }

    package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

    package func contains(_ partition: Partition) -> Bool {
        words[Int(partition.number / 64)] & Self.bit(partition) != 0
    }

    package mutating func insert(_ partition: Partition) {
        words[Int(partition.number / 64)] |= Self.bit(partition)
    }

    package mutating func remove(_ partition: Partition) {
        words[Int(partition.number / 64)] &= ~Self.bit(partition)
    }

    package mutating func formUnion(_ other: PartitionSet) {
        for index in words.indices { words[index] |= other.words[index] }
    }

    package mutating func formIntersection(_ other: PartitionSet) {
        for index in words.indices { words[index] &= other.words[index] }
    }

    package mutating func subtract(_ other: PartitionSet) {
        for index in words.indices { words[index] &= ~other.words[index] }
    }

    package func intersection(_ other: PartitionSet) -> PartitionSet {
        var result = self
        result.formIntersection(other)
        return result
    }

    package func subtracting(_ other: PartitionSet) -> PartitionSet {
        var result = self
        result.subtract(other)
        return result
    }

    /// The partitions in ascending order.
    package var elements: [Partition] {
        var elements: [Partition] = []
        for (index, word) in words.enumerated() {
            var rest = word
            while rest != 0 {
                let number = index * 64 + rest.trailingZeroBitCount
                elements.append(Partition(number: UInt16(number)))
                rest &= rest - 1
            }
        }
        return elements
    }

    /// Removes and returns the lowest partition; nil if the set is empty.
    package mutating func popFirst() -> Partition? {
        guard let index = words.firstIndex(where: { $0 != 0 }) else { return nil }
        defer { words[index] &= words[index] - 1 }
        return Partition(number: UInt16(index * 64 + words[index].trailingZeroBitCount))
    }

    private static func bit(_ partition: Partition) -> UInt64 {
        1 << UInt64(partition.number % 64)
    }
}

/// A set is encoded as sixteen 64-bit words.
extension PartitionSet: WireValue {
    package func write(to body: inout ByteWriter) { for word in words { body.write(word) } }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var set = Self()
        for index in set.words.indices { set.words[index] = try body.read() }
        return set
    }
}
