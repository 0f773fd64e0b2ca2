/// Builds the trigram index of a segment: splits the segment into blocks, collects each block's
/// trigrams, and sorts the documents by key.
///
/// A block is about `blockSize` bytes of adjacent records, or a slice of one large value that ends
/// at a line boundary. Lines are never split, so a matching line always lies within one block.
@safe package struct SegmentIndexBuilder: ~Copyable {
    /// The lower bound of the limit on a block's distinct trigrams; the limit is otherwise seven
    /// eighths of its text bytes. In high-entropy data, such as compressed values, postings would
    /// be larger than the text and exclude nothing. A block above the limit therefore has only its
    /// ASCII trigrams indexed, which are rare in binary data, and is a candidate for every other
    /// trigram. If the ASCII trigrams also exceed the limit, the block is not indexed and is always
    /// a candidate.
    private static let leastNoise = 2048

    private let segment: UnsafeRawBufferPointer
    private let unitSize: Int
    private let workspace: IndexWorkspace
    private var parts = SegmentIndexParts()
    private var documents: DocumentOrder
    private var opaque: [UInt32] = []
    private var opaqueBeyondASCII: [UInt32] = []
    /// The segment offset at which the open block starts. `textBytes` counts the value bytes in
    /// that block.
    private var unitStart: Int?
    private var textBytes = 0

    /// - Parameters:
    ///   - segment: The used bytes of the segment. They must stay valid until `finish`.
    ///   - buffers: Scratch memory, used exclusively by this builder until `finish`.
    package init(
        _ segment: UnsafeRawBufferPointer, unitSize: Int,
        in workspace: IndexWorkspace = IndexWorkspace()
    ) {
        self.workspace = workspace
        workspace.clear()
        precondition(unitSize >= 256 && segment.count < 1 << 31, "invalid block size \(unitSize), or the segment is too large")
        unsafe self.segment = segment
        self.unitSize = unitSize
        documents = unsafe DocumentOrder(segment)
    }

    /// Adds the next live record, given the segment offsets of the record, its key and its value.
    package mutating func add(record: Int, key: Range<Int>, value: Range<Int>) {
        documents.add(record, key: key)
        pass(record: record)
        if value.count <= unitSize + unitSize / 2 {
            addText(value)
        } else {
            addSlices(of: value, record)
        }
    }

    /// Adds the next record without indexing it, because it is dead or has no value.
    package mutating func pass(record: Int) {
        if let unitStart, record - unitStart < unitSize { return }
        openUnit(at: record, record)
    }

    package consuming func finish() -> SegmentIndexParts {
        closeUnit()
        parts.documents = documents.sorted()
        var writer = DictionaryWriter(units: workspace.groups.units)
        // Merge the marker trigrams into the sorted sequence of real trigrams.
        var special = [(Gram.opaque, opaque), (Gram.opaqueBeyondASCII, opaqueBeyondASCII)]
            .filter { !$0.1.isEmpty }[...]
        unsafe workspace.groups.forEachGram { gram, units in
            while let first = special.first, first.0.bits < gram.bits {
                writer.append(first.0, first.1)
                special.removeFirst()
            }
            unsafe writer.append(gram, units)
        }
        for (gram, units) in special { writer.append(gram, units) }
        (parts.dictionary, parts.postings) = writer.finish()
        for fact in [
            unitSize, unsafe segment.count, workspace.groups.units, parts.documents.count / 4,
            writer.blocks,
            writer.grams, Int(FoldTable.shared.digest), 0,
        ] { parts.facts.append(littleEndian: UInt32(fact)) }
        return parts
    }

    private mutating func addText(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        unsafe workspace.collector.add(UnsafeRawBufferPointer(rebasing: segment[range]))
        textBytes += range.count
    }

    private mutating func addSlices(of value: Range<Int>, _ record: Int) {
        var start = value.lowerBound
        while start < value.upperBound {
            // The record's header and key belong to the block of the first slice.
            if start > value.lowerBound || textBytes > 0 {
                openUnit(at: start > value.lowerBound ? start : record, record)
            }
            let wanted = start + unitSize
            var end = value.upperBound
            if end - wanted > unitSize / 2 {
                end = unsafe min(segment.lineFeed(from: wanted, to: end) + 1, end)
            }
            addText(start..<end)
            start = end
        }
        unitStart = nil
        closeUnit()
    }

    private mutating func openUnit(at place: Int, _ record: Int) {
        closeUnit()
        parts.units.append(littleEndian: UInt32(place))
        parts.units.append(littleEndian: UInt32(record))
        unitStart = place
    }

    private mutating func closeUnit() {
        guard workspace.groups.units < parts.units.count / 8 else { return }
        let number = UInt32(workspace.groups.units)
        let limit = max(Self.leastNoise, textBytes / 8 * 7)
        if workspace.collector.isOpaque || workspace.collector.asciiCount > limit {
            opaque.append(number)
            workspace.groups.addOpaqueUnit()
        } else {
            let isNoise = workspace.collector.count > limit
            if isNoise { opaqueBeyondASCII.append(number) }
            workspace.groups.addUnit(workspace.collector, isASCIIOnly: isNoise)
        }
        workspace.collector.removeAll()
        textBytes = 0
        unitStart = nil
    }
}

/// Scratch memory for building an index, about 12 MB, reused from one build to the next.
package final class IndexWorkspace {
    fileprivate var collector = GramCollector()
    fileprivate var groups = GramGroups()

    package init() {}

    fileprivate func clear() {
        collector.removeAll()
        groups.removeAll()
    }
}

/// Writes the dictionary and postings sections of an index. Trigrams must be appended in ascending
/// order.
private struct DictionaryWriter {
    private var blockTable: [UInt8] = []
    private var entries: [UInt8] = []
    private var postings: [UInt8] = []
    private var previous = Gram(bits: 0)
    private let units: Int
    private(set) var grams = 0
    private(set) var blocks = 0

    init(units: Int) { self.units = units }

    mutating func append(_ gram: Gram, _ numbers: [UInt32]) {
        unsafe numbers.withUnsafeBufferPointer { unsafe append(gram, $0) }
    }

    mutating func append(_ gram: Gram, _ numbers: UnsafeBufferPointer<UInt32>) {
        if grams % SegmentIndex.gramsPerBlock == 0 {
            blockTable.append(littleEndian: gram.bits)
            blockTable.append(littleEndian: UInt32(entries.count))
            blockTable.append(littleEndian: UInt32(postings.count))
            blocks += 1
            previous = gram
        }
        let start = postings.count
        let form = unsafe PostingList.encode(numbers, units: units, into: &postings)
        entries.appendVarint(gram.bits - previous.bits)
        entries.appendVarint(UInt32(postings.count - start) << 1 | UInt32(form.rawValue))
        previous = gram
        grams += 1
    }

    func finish() -> (dictionary: [UInt8], postings: [UInt8]) { (blockTable + entries, postings) }
}
