/// The preference list of every partition, as indexes into a topology's members. The lists can
/// differ in length while a cluster is rebalanced.
package struct OwnerTable: Hashable, Sendable {
    /// The lists, concatenated in partition order.
    package let indexes: [UInt16]
    /// The offset of each list in `indexes`, followed by the end of the last.
    private let offsets: [Int32]

    /// Returns nil unless there is one length per partition, and the lengths cover `indexes`.
    package init?(indexes: [UInt16], lengths: [UInt16]) {
        guard lengths.count == Partition.count else { return nil }
        var offsets: [Int32] = [0]
        for length in lengths { offsets.append(offsets[offsets.count - 1] + Int32(length)) }
        guard Int(offsets[Partition.count]) == indexes.count else { return nil }
        self.indexes = indexes
        self.offsets = offsets
    }

    /// Creates a table whose lists have equal lengths; nil if `indexes` cannot be divided so.
    package init?(uniform indexes: [UInt16]) {
        let length = UInt16(clamping: indexes.count / Partition.count)
        self.init(indexes: indexes, lengths: Array(repeating: length, count: Partition.count))
    }

    package subscript(partition: Partition) -> ArraySlice<UInt16> { indexes[range(of: partition)] }

    package var lengths: [UInt16] { Partition.all.map { UInt16(range(of: $0).count) } }

    /// The positions of a partition's list in `indexes`.
    package func range(of partition: Partition) -> Range<Int> {
        Int(offsets[Int(partition.number)])..<Int(offsets[Int(partition.number) + 1])
    }

    package func contains(_ member: Int, in partition: Partition) -> Bool {
        for position in range(of: partition) where indexes[position] == member { return true }
        return false
    }

    /// Whether every entry is below `memberCount`, and no list has an entry twice.
    func isValid(memberCount: Int) -> Bool {
        for partition in Partition.all {
            let range = range(of: partition)
            for position in range {
                guard indexes[position] < memberCount else { return false }
                for other in range.lowerBound..<position where indexes[other] == indexes[position] {
                    return false
                }
            }
        }
        return true
    }
}

extension OwnerTable: WireValue {
    package func write(to body: inout ByteWriter) { body.write(fields: indexes, lengths) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let indexes = try body.read([UInt16].self)
        return try body.read([UInt16].self) { Self(indexes: indexes, lengths: $0) }
    }
}
