import GrepvineSearch
import GrepvineStorage

/// A pass of the prefilter over all strings of a segment in log order. It ignores keys, partitions
/// and versions, which lets it run at the speed of memory (docs/design/grep.md).
///
/// Searching the raw bytes instead would stop in the headers and keys for `\w` or hexadecimal
/// digits.
struct SegmentSweep {
    private let base: UnsafeRawPointer
    private let screen: ValueScreen
    private let decidedForms: ValueForms

    /// The share of the documents from which visiting them takes longer than a sweep.
    private static let minShare = 0.4
    private static let bytesPerPoll = 128 << 10

    /// Returns nil unless a sweep is possible and worthwhile. It is valid until the scanner's next
    /// call of `nextScreen`.
    ///
    /// - Parameter share: The share of the documents in the search's partitions that it must read.
    init?(_ segment: borrowing SegmentSnapshot, share: Double, _ scanner: inout DocumentScanner) {
        // A budget must not count the bytes of other documents.
        guard !segment.isCold, scanner.task.maxBytes == nil, let screen = scanner.nextScreen(),
            !scanner.inspectsMisses, scanner.replaced.isEmpty, let forms = screen.decidedForms,
            let base = segment.bytes.baseAddress,
            share * scanner.ownedShare >= Self.minShare
        else { return nil }
        self.base = base
        self.screen = screen
        decidedForms = scanner.decodesValues ? forms : .encoded
    }

    /// Returns the start of the first record in `start..<end` that may match, or else of the first
    /// record after that range.
    ///
    /// - Parameter memo: The `RecordMemo.address` of the forms; nil to test only the stored bytes.
    @inline(__always)
    func nextRecord(from start: Int, to end: Int, memo: UnsafeRawPointer? = nil) -> Int {
        screen.nextRecord(
            in: base, start..<max(start, end), memo: memo,
            firstSpecialType: RecordView.firstSpecialType)
    }

    /// Notes the forms of the strings in `start..<end` in the memo, so that `nextRecord` can pass
    /// over them. Returns false if it has stopped at a value that is encoded or binary.
    func probeRecords(from start: Int, to end: Int, into memo: RecordMemo) -> Bool {
        var offset = start
        while offset < end {
            let record = RecordView(start: base + offset)
            record.prefetch(distance: 4096)
            if record.isUncompressedString, memo[offset] == 0 {
                guard let forms = ValueForms(ofText: record.inlineValue) else { return false }
                memo.store(forms.rawValue + 1, at: offset)
            }
            offset &+= record.size
        }
        return true
    }

    /// Removes the documents that the prefilter rules out. Returns false if it was interrupted.
    func narrow(_ candidates: inout BlockSet, of index: TrigramIndexView, _ poll: () -> Bool)
        -> Bool
    {
        var passing = BlockSet(blockCount: index.segmentBytes / TrigramIndexView.minRecordBytes + 1)
        var offset = 0
        while offset < index.segmentBytes {
            let end = min(index.segmentBytes, offset + Self.bytesPerPoll)
            offset = nextRecord(from: offset, to: end)
            while offset < end {
                passing.insert(offset / TrigramIndexView.minRecordBytes)
                offset += RecordView(start: base + offset).size
                offset = nextRecord(from: offset, to: end)
            }
            if poll() { return false }
        }
        index.removeDocuments(from: &candidates, upTo: decidedForms, exceptAt: passing)
        return true
    }
}
