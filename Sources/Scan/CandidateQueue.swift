import CVectors
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// A record that the search covers, and that must be inspected.
struct Candidate {
    let record: RecordView
    /// The result of the screen.
    var first: FirstMatch? = .possible(0)
    /// The forms of the value, if they are known.
    let forms: ValueForms?
    /// The `ValueScreen.identity` of the screen that has found `first`; 0 if none has.
    var screen: UInt32 = 0
    /// The record's position in the index, if only some slices of its value may match, or if its
    /// format is unknown.
    var slicedDocument: UInt32?
}

/// The next few records of a scan that the pattern's `ValueScreen` has not ruled out. Collecting
/// them lets the DFA read several at once (docs/design/grep.md).
struct CandidateQueue {
    /// The local state of one step. It holds no references, which would be counted for each record.
    struct Step {
        fileprivate let screen: ValueScreen?
        private let replaced: TaggedRecords
        fileprivate let keepsMisses: Bool
        fileprivate let isUnfiltered: Bool
        private let base: UnsafeRawPointer
        fileprivate let buffer: UnsafeMutableBufferPointer<Candidate>
        fileprivate var count = 0
        /// The bytes that the step may still visit.
        private(set) var room: Int
        /// The sizes of the records that the screen has ruled out, and of those not covered.
        fileprivate var searched = 0
        fileprivate var skipped = 0
        fileprivate var misses = 0

        fileprivate init(
            _ segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner,
            _ buffer: UnsafeMutableBufferPointer<Candidate>, isUnfiltered: Bool
        ) {
            // A record on disk must be verified first.
            screen = segment.isCold ? nil : scanner.nextScreen()
            replaced = scanner.replaced
            keepsMisses = scanner.inspectsMisses
            self.isUnfiltered = isUnfiltered
            base = segment.bytes.baseAddress.unsafelyUnwrapped
            self.buffer = buffer
            // A budget is checked after every record.
            room = scanner.task.maxBytes == nil ? CandidateQueue.maxBytes : 1
        }

        var isFull: Bool { room <= 0 || count == buffer.count }

        /// Returns the record at an offset of a segment in memory, or its address if it is on disk.
        @inline(__always)
        func record(at offset: Int) -> RecordView { RecordView(start: base + offset) }

        @inline(__always)
        mutating func skip(_ record: RecordView) {
            let size = record.originalSize
            room &-= size
            skipped &+= size
        }

        /// Accounts for bytes that a `SegmentSweep` has passed over.
        mutating func skip(bytes: Int) {
            room -= bytes
            skipped += bytes
        }

        /// Screens a live record of the search's partitions. Returns whether the search covers it.
        @inline(__always)
        mutating func visit(
            _ record: RecordView, forms: ValueForms?, slicedDocument: UInt32? = nil,
            of segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner
        ) -> Bool {
            let isString = record.isUncompressedString
            guard isUnfiltered && isString && !record.expires || scanner.covers(record, of: segment)
            else {
                skip(record)
                return false
            }
            var candidate = Candidate(record: record, forms: forms, slicedDocument: slicedDocument)
            let size = record.size
            room &-= size
            if isString, let screen, let forms, forms != .encoded, slicedDocument == nil,
                replaced.isEmpty || replaced.isDisjoint(with: TaggedRecords(of: record))
            {
                candidate.first = screen.firstMatch(in: record.inlineValue, forms)
                candidate.screen = screen.identity
                if candidate.first == nil, !keepsMisses {
                    searched &+= size
                    misses &+= 1
                    return true
                }
            }
            buffer.initializeElement(at: count, to: candidate)
            count &+= 1
            return true
        }
    }

    private var candidates: [Candidate] = []
    private var next = 0

    /// The limits of one step, whose values must stay in the processor's cache.
    static let maxBytes = 32 << 10
    private static let maxCandidates = 128
    /// The DFA divides a longer value among its lanes.
    private static let maxBatchedLength = 1024

    var count: Int { candidates.count - next }

    @inline(__always)
    mutating func popFirst() -> Candidate? {
        guard next < candidates.count else { return nil }
        next += 1
        return candidates[next - 1]
    }

    /// Lets `body` visit records until the step is full. Returns the size of those that need no
    /// inspection. The queue must be empty.
    ///
    /// - Parameter isUnfiltered: Whether the search covers every string that `body` visits.
    @inline(__always)
    mutating func refill(
        from segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner,
        isUnfiltered: Bool,
        _ body: (inout Step, inout DocumentScanner) -> Void
    ) -> Int {
        candidates.removeAll(keepingCapacity: true)
        next = 0
        return withUnsafeTemporaryAllocation(of: Candidate.self, capacity: Self.maxCandidates) {
            var step = Step(segment, &scanner, $0, isUnfiltered: isUnfiltered)
            body(&step, &scanner)
            candidates.append(contentsOf: UnsafeBufferPointer(rebasing: $0[..<step.count]))
            scanner.work.scannedBytes += UInt64(step.searched)
            scanner.work.documents += UInt64(step.misses)
            if step.screen != nil, step.count >= 4, scanner.matcher.prefersBatches {
                searchBatch(in: segment, &scanner)
            }
            return step.searched + step.skipped
        }
    }

    /// Runs the DFA over the short strings among the candidates, four at a time.
    private mutating func searchBatch(
        in segment: borrowing SegmentSnapshot, _ scanner: inout DocumentScanner
    ) {
        var numbers = [Int]()
        var values = [Range<Int>]()
        numbers.reserveCapacity(candidates.count)
        values.reserveCapacity(candidates.count)
        let bytes = segment.bytes
        for (number, candidate) in candidates.enumerated() where candidate.screen != 0 {
            let record = candidate.record
            guard case .possible? = candidate.first,
                (1..<Self.maxBatchedLength).contains(record.valueLength)
            else { continue }
            let start = record.offset(in: bytes) + record.valueStart
            numbers.append(number)
            values.append(start..<start + record.valueLength)
        }
        scanner.matcher.findFirstMatches(in: bytes, values) { candidates[numbers[$0]].first = $1 }
    }
}

extension RecordView {
    /// Starts loading at least four cache lines, from `distance` bytes after the record's start. A
    /// loop over the exact number of a small record would be mispredicted.
    @inline(__always)
    func prefetch(lines: Int = 4, distance: Int = 0) {
        for line in 0..<4 { grepvine_prefetch_line(start + distance + line &* 64) }
        guard lines > 5 else { return }
        for line in 4..<lines { grepvine_prefetch_line(start + distance + line &* 64) }
    }

    /// The value of a record for which `isUncompressedString` holds.
    @inline(__always)
    var inlineValue: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: start + valueStart, count: valueLength)
    }

    @inline(__always)
    func offset(in segment: UnsafeRawBufferPointer) -> Int {
        Int(bitPattern: start) - Int(bitPattern: segment.baseAddress)
    }
}
