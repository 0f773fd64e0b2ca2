import CVectors

/// Reads the text of a segment's blocks for its index, one group of `GramCollector` at a time.
@safe struct BlockReader {
    /// The text of a block: a range of the segment or of a compressed value, or a decoded value.
    enum Block {
        case bytes(Range<UInt32>)
        case encoded(record: UInt32)
        case compressed(record: UInt32, range: Range<UInt32>)

        init(_ part: Range<Int>, of entry: DocumentTableBuilder.Entry) {
            let start = entry.value?.lowerBound ?? 0
            let range = UInt32(start + part.lowerBound)..<UInt32(start + part.upperBound)
            self =
                entry.isCompressed ? .compressed(record: entry.record, range: range) : .bytes(range)
        }

        /// The length of the text, or a guess if it has to be decoded.
        fileprivate var size: Int {
            switch self {
            case .bytes(let range), .compressed(_, let range): range.count
            case .encoded: 1024
            }
        }
    }

    /// The number of bytes read between calls to `shouldStop`.
    private static let checkInterval = 16 << 10

    private let segment: UnsafeRawBufferPointer
    private let blocks: [Block]
    private var uncheckedBytes = 0
    /// The slices of a value are adjacent, so it is decompressed once.
    private var last: (record: UInt32, value: [UInt8]) = (.max, [])
    /// The blocks that could not be decoded in full.
    private(set) var unreadable: Set<Int> = []

    init(_ segment: UnsafeRawBufferPointer, _ blocks: [Block]) {
        unsafe self.segment = segment
        self.blocks = blocks
    }

    private func members(of group: Int) -> Range<Int> {
        let first = group * GramCollector.groupSize
        return (first..<first + GramCollector.groupSize).clamped(to: blocks.indices)
    }

    /// Chooses about `count` groups with a probability in proportion to their size, so that no
    /// large one is missed. A weight is the number of groups for which the chosen one stands.
    func sample(groups count: Int) -> [(group: Int, weight: Int)] {
        let interval = max(Self.checkInterval / 4, blocks.reduce(0) { $0 + $1.size } / count)
        let groups = 0..<(blocks.count + GramCollector.groupSize - 1) / GramCollector.groupSize
        guard groups.count > count else { return groups.map { ($0, 1) } }
        var total = interval / 2
        return groups.compactMap { group in
            let size = blocks[members(of: group)].reduce(0) { $0 + $1.size }
            total += size
            guard total >= interval else { return nil }
            total %= interval
            return (group, max(1, (interval + size / 2) / size))
        }
    }

    /// Calls `body` with the text of each block of a group, and with its unescaped spellings.
    /// Returns the length of the texts, or nil if it was stopped, or a value is corrupt.
    mutating func read(
        _ group: Int, _ decode: (Int) -> SegmentIndexBuilder.Decoded,
        _ decompress: (Int) -> [UInt8],
        _ shouldStop: () -> Bool, _ body: (_ block: Int, UnsafeRawBufferPointer) -> Void
    ) -> Int? {
        var length = 0
        for case .bytes(let range) in blocks[members(of: group + 1)] {
            for line in 0..<4 {
                unsafe grepvine_prefetch_line(segment.address(Int(range.lowerBound) + 64 * line))
            }
        }
        for number in members(of: group) {
            func pass(_ text: UnsafeRawBufferPointer) -> Int {
                unsafe body(number, text)
                unsafe JSONEscapes.forEachExcerpt(of: text) { unsafe body(number, $0) }
                length += text.count
                return text.count
            }
            switch blocks[number] {
            case .bytes(let range):
                uncheckedBytes += unsafe pass(
                    segment.part(Int(range.lowerBound)..<Int(range.upperBound)))
            case .compressed(let record, let range):
                if last.record != record { last = (record, decompress(Int(record))) }
                guard Int(range.upperBound) <= last.value.count else { return nil }
                let part = Int(range.lowerBound)..<Int(range.upperBound)
                uncheckedBytes += unsafe last.value.withUnsafeBytes { unsafe pass($0.part(part)) }
            case .encoded(let record):
                let (text, isComplete) = decode(Int(record))
                uncheckedBytes +=
                    unsafe text.withUnsafeBytes(pass) + (isComplete ? 0 : Self.checkInterval)
                if !isComplete { unreadable.insert(number) }
            }
            guard uncheckedBytes >= Self.checkInterval else { continue }
            if shouldStop() { return nil }
            uncheckedBytes = 0
        }
        return length
    }
}
