/// Collects the (trigram, block) pairs of a segment and sorts them into posting lists.
///
/// Blocks are processed in groups of up to 256, so that a pair takes 32 bits, a group fits in the
/// CPU cache, and a radix sort by trigram takes two passes. A sorted group is encoded in slightly
/// more than one byte per pair: for each trigram, its three bytes, its number of blocks minus one,
/// and one byte per block.
@safe struct PostingSorter: ~Copyable {
    private static let blocksPerGroup = 256
    private static let maxPairs = 1 << 20

    private let pairs: UnsafeMutablePointer<UInt32>
    private let sorted: UnsafeMutablePointer<UInt32>
    private var count = 0
    private var blocksInGroup = 0
    private var finished: [SortedPostingGroup] = []
    /// The encoded (trigram, block) pairs of every group of blocks sorted so far, concatenated. The
    /// buffer grows as needed and is reused.
    private var runs: UnsafeMutablePointer<UInt8>
    private var runsUsed = 0
    private var runsCapacity = Self.maxPairs

    private(set) var blockCount = 0

    init() {
        unsafe pairs = .allocate(capacity: Self.maxPairs)
        // The sort buffer is also used for the encoded output, which takes at most five bytes per
        // (trigram, block) pair instead of four.
        unsafe sorted = .allocate(capacity: Self.maxPairs / 4 * 5)
        unsafe runs = .allocate(capacity: runsCapacity)
    }

    deinit {
        unsafe pairs.deallocate()
        unsafe sorted.deallocate()
        unsafe runs.deallocate()
    }

    mutating func removeAll() {
        finished = []
        (count, blocksInGroup, blockCount, runsUsed) = (0, 0, 0, 0)
    }

    /// Adds the next block without any trigrams.
    mutating func addUnindexedBlock() {
        if blocksInGroup == Self.blocksPerGroup { closeGroup() }
        blocksInGroup += 1
        blockCount += 1
    }

    /// Adds the next block with the trigrams in `collector`.
    mutating func addBlock(_ collector: borrowing TrigramCollector, isASCIIOnly: Bool) {
        let added = isASCIIOnly ? collector.asciiCount : collector.count
        if blocksInGroup == Self.blocksPerGroup || count + added > Self.maxPairs { closeGroup() }
        precondition(count + added <= Self.maxPairs, "too many trigrams in one block: \(added)")
        let block = UInt32(blocksInGroup)
        unsafe collector.write(to: pairs + count, isASCIIOnly: isASCIIOnly)
        for index in count..<count + added { unsafe pairs[index] = pairs[index] << 8 | block }
        count += added
        blocksInGroup += 1
        blockCount += 1
    }

    /// Calls `body` once for each trigram, in ascending order, with its ascending block numbers.
    mutating func forEachTrigram(_ body: (Trigram, UnsafeBufferPointer<UInt32>) -> Void) {
        closeGroup()
        let numbers = UnsafeMutablePointer<UInt32>.allocate(capacity: blockCount + 1)
        defer { unsafe numbers.deallocate() }
        var merger = PostingGroupMerger(
            finished.map { unsafe SortedPostingGroupReader($0, in: runs) })
        while let lowestTrigram = merger.lowestTrigram {
            let found = unsafe merger.takeBlocks(of: lowestTrigram, into: numbers)
            unsafe body(
                Trigram(bits: lowestTrigram), UnsafeBufferPointer(start: numbers, count: found))
        }
    }

    private mutating func closeGroup() {
        guard blocksInGroup > 0 else { return }
        unsafe sort(from: pairs, to: sorted, shift: 8)
        unsafe sort(from: sorted, to: pairs, shift: 20)
        let first = UInt32(blockCount - blocksInGroup)
        unsafe UnsafeMutableRawPointer(sorted).withMemoryRebound(
            to: UInt8.self, capacity: Self.maxPairs * 5
        ) { bytes in
            let length = unsafe writeRuns(to: bytes)
            unsafe appendRun(bytes, length)
            finished.append(
                SortedPostingGroup(start: runsUsed - length, length: length, firstBlock: first))
        }
        count = 0
        blocksInGroup = 0
    }

    private mutating func appendRun(_ bytes: UnsafeMutablePointer<UInt8>, _ length: Int) {
        if runsUsed + length > runsCapacity {
            runsCapacity = max(2 * runsCapacity, runsUsed + length)
            let grown = UnsafeMutablePointer<UInt8>.allocate(capacity: runsCapacity)
            unsafe grown.update(from: runs, count: runsUsed)
            unsafe runs.deallocate()
            unsafe runs = grown
        }
        unsafe (runs + runsUsed).update(from: bytes, count: length)
        runsUsed += length
    }

    /// Runs one stable radix sort pass on the 12 bits starting at `shift`.
    private func sort(
        from source: UnsafeMutablePointer<UInt32>, to target: UnsafeMutablePointer<UInt32>,
        shift: UInt32
    ) {
        unsafe withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 4096) { buffer in
            guard let offsets = buffer.baseAddress else { return }
            unsafe offsets.initialize(repeating: 0, count: 4096)
            for index in 0..<count { unsafe offsets[Int(source[index] >> shift & 4095)] &+= 1 }
            var offset: UInt32 = 0
            for digit in 0..<4096 {
                let size = unsafe offsets[digit]
                unsafe offsets[digit] = offset
                offset &+= size
            }
            for index in 0..<count {
                let pair = unsafe source[index]
                let digit = Int(pair >> shift & 4095)
                unsafe target[Int(offsets[digit])] = pair
                unsafe offsets[digit] &+= 1
            }
        }
    }

    /// Encodes the sorted pairs into `bytes` and returns the number of bytes written.
    private func writeRuns(to bytes: UnsafeMutablePointer<UInt8>) -> Int {
        var (index, used) = (0, 0)
        while index < count {
            let trigram = unsafe pairs[index] >> 8
            let header = used
            unsafe bytes[header] = UInt8(truncatingIfNeeded: trigram >> 16)
            unsafe bytes[header + 1] = UInt8(truncatingIfNeeded: trigram >> 8)
            unsafe bytes[header + 2] = UInt8(truncatingIfNeeded: trigram)
            used &+= 4
            while index < count, unsafe pairs[index] >> 8 == trigram {
                unsafe bytes[used] = UInt8(truncatingIfNeeded: pairs[index])
                used &+= 1
                index &+= 1
            }
            unsafe bytes[header + 3] = UInt8(truncatingIfNeeded: used &- header &- 5)
        }
        return used
    }
}

/// The location in the `runs` buffer of the sorted, encoded (trigram, block) pairs for one group of
/// up to 256 blocks.
private struct SortedPostingGroup {
    let start: Int
    let length: Int
    let firstBlock: UInt32
}

/// A k-way merge of the sorted trigram lists of all groups of blocks. It stores each group's next
/// trigram in SIMD vectors of 16.
private struct PostingGroupMerger {
    private var runs: [SortedPostingGroupReader]
    private var trigrams: [SIMD16<UInt32>]

    init(_ runs: [SortedPostingGroupReader]) {
        self.runs = runs
        trigrams = Array(repeating: SIMD16(repeating: .max), count: (runs.count + 15) / 16)
        for (offset, run) in runs.enumerated() { trigrams[offset / 16][offset % 16] = run.trigram }
    }

    /// The lowest unread trigram in any of the sorted lists being merged, or nil when all are
    /// exhausted.
    var lowestTrigram: UInt32? {
        let lowestTrigram = trigrams.reduce(UInt32.max) { min($0, $1.min()) }
        return lowestTrigram == .max ? nil : lowestTrigram
    }

    /// Writes the blocks that contain `trigram` to `numbers`, advances the merged lists past that
    /// trigram, and returns the number of blocks.
    mutating func takeBlocks(
        of trigram: UInt32, into numbers: UnsafeMutablePointer<UInt32>
    ) -> Int {
        var found = 0
        for vector in trigrams.indices {
            let isHere = trigrams[vector] .== SIMD16(repeating: trigram)
            for lane in 0..<16 where isHere[lane] {
                unsafe runs[vector * 16 + lane].takeBlocks(into: numbers, &found)
                trigrams[vector][lane] = runs[vector * 16 + lane].trigram
            }
        }
        return found
    }
}

/// A cursor over the sorted, encoded (trigram, block) pairs for one group of up to 256 blocks.
@safe private struct SortedPostingGroupReader {
    private let bytes: UnsafeMutablePointer<UInt8>
    private let length: Int
    private let firstBlock: UInt32
    private var next = 0
    /// The next trigram, or `UInt32.max` at the end of the group.
    private(set) var trigram = UInt32.max

    init(_ group: SortedPostingGroup, in runs: UnsafeMutablePointer<UInt8>) {
        unsafe bytes = runs + group.start
        length = group.length
        firstBlock = group.firstBlock
        readTrigram()
    }

    private mutating func readTrigram() {
        guard next < length else {
            trigram = .max
            return
        }
        trigram =
            unsafe UInt32(bytes[next]) << 16 | UInt32(bytes[next + 1]) << 8
            | UInt32(bytes[next + 2])
    }

    mutating func takeBlocks(into numbers: UnsafeMutablePointer<UInt32>, _ count: inout Int) {
        let start = next + 4
        let size = unsafe Int(bytes[next + 3]) + 1
        for index in 0..<size {
            unsafe numbers[count + index] = firstBlock + UInt32(bytes[start + index])
        }
        count += size
        next = start + size
        readTrigram()
    }
}
