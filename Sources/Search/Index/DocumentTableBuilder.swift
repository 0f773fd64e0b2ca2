package import GrepvineDistCore

/// A live record to be indexed. All ranges are offsets in the segment.
package struct IndexInput {
    package var record: Range<Int>
    package var key: Range<Int>
    /// The text to index, or nil for a collection, whose text the builder must ask for. The range
    /// of a compressed value starts at 0 and has the original length, which must not be 0.
    package var value: Range<Int>?
    package var partition: Partition
    package var forms: ValueForms

    package init(
        record: Range<Int>, key: Range<Int>, value: Range<Int>?, partition: Partition,
        forms: ValueForms = .plain
    ) {
        self.forms = forms
        self.record = record
        self.key = key
        self.value = value
        self.partition = partition
    }
}

/// Collects the live records of a segment and sorts them by key.
@safe struct DocumentTableBuilder {
    /// A compact form of `IndexInput`.
    struct Entry {
        /// The twelve key bytes after the common prefix, big-endian, so that most comparisons need
        /// not read the key.
        fileprivate var high: UInt64 = 0
        fileprivate var low: UInt32 = 0
        let record: UInt32
        fileprivate let keyStart: UInt32
        /// Zero for a collection and for a compressed value.
        fileprivate let valueStart: UInt32
        fileprivate let valueLength: UInt32
        fileprivate let keyLength: UInt16
        var attributes: DocumentAttributes

        var isCompressed: Bool { valueStart == 0 && valueLength > 0 }

        var value: Range<Int>? {
            valueStart == 0 && !isCompressed ? nil : Int(valueStart)..<Int(valueStart + valueLength)
        }
    }

    private let segment: UnsafeRawBufferPointer
    private var entries: [Entry] = []
    /// The length in bytes of the prefix that all keys share.
    private var commonPrefixLength = Int.max

    init(_ segment: UnsafeRawBufferPointer) { unsafe self.segment = segment }

    mutating func add(_ input: IndexInput) {
        let entry = Entry(
            record: UInt32(input.record.lowerBound), keyStart: UInt32(input.key.lowerBound),
            valueStart: UInt32(input.value?.lowerBound ?? 0),
            valueLength: UInt32(input.value?.count ?? 0), keyLength: UInt16(input.key.count),
            attributes: DocumentAttributes(
                input.partition, record: input.record, forms: input.forms))
        let first = entries.first ?? entry
        commonPrefixLength = min(commonPrefixLength, Int(first.keyLength), input.key.count)
        let left = unsafe key(of: first)
        let right = unsafe key(of: entry)
        var same = 0
        while same < commonPrefixLength, unsafe left[same] == right[same] { same += 1 }
        commonPrefixLength = same
        entries.append(entry)
    }

    /// Removes the records and returns them in key order.
    mutating func takeSorted() -> [Entry] {
        var sorted = exchange(&entries, with: [])
        for index in sorted.indices {
            sorted[index].high = keyBytes(of: sorted[index], 0..<8)
            sorted[index].low = UInt32(keyBytes(of: sorted[index], 8..<12))
        }
        sorted.sort { left, right in
            if left.high != right.high { return left.high < right.high }
            if left.low != right.low { return left.low < right.low }
            return unsafe key(of: left).lexicographicallyPrecedes(key(of: right))
        }
        return sorted
    }

    private func key(of entry: Entry) -> UnsafeRawBufferPointer {
        let start = Int(entry.keyStart)
        return unsafe segment.part(start..<start + Int(entry.keyLength))
    }

    /// Returns bytes of a key, counted from the end of the common prefix, as a big-endian number.
    private func keyBytes(of entry: Entry, _ range: Range<Int>) -> UInt64 {
        let key = unsafe key(of: entry)
        return range.reduce(0) { number, offset in
            let index = commonPrefixLength + offset
            return number << 8 | (index < key.count ? UInt64(unsafe key[index]) : 0)
        }
    }
}
