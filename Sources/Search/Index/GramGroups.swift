/// Collects the (trigram, block) pairs of a segment and sorts them into posting lists.
///
/// Blocks are processed in groups of up to 256, so that a pair takes 32 bits, a group fits in the
/// CPU cache, and a radix sort by trigram takes two passes. A sorted group is encoded in slightly
/// more than one byte per pair: for each trigram, its three bytes, its number of blocks minus one,
/// and one byte per block.
@safe struct GramGroups: ~Copyable {
    private static let unitsPerGroup = 256
    private static let room = 1 << 20

    private let pairs: UnsafeMutablePointer<UInt32>
    private let sorted: UnsafeMutablePointer<UInt32>
    private var count = 0
    private var unitsInGroup = 0
    private var finished: [SortedGroup] = []
    /// The encoded sorted groups, concatenated. The buffer grows as needed and is reused.
    private var runs: UnsafeMutablePointer<UInt8>
    private var runsUsed = 0
    private var runsRoom = Self.room

    private(set) var units = 0

    init() {
        unsafe pairs = .allocate(capacity: Self.room)
        // This buffer also receives the encoded group, which takes at most five bytes per pair.
        unsafe sorted = .allocate(capacity: Self.room / 4 * 5)
        unsafe runs = .allocate(capacity: runsRoom)
    }

    deinit {
        unsafe pairs.deallocate()
        unsafe sorted.deallocate()
        unsafe runs.deallocate()
    }

    mutating func removeAll() {
        finished = []
        (count, unitsInGroup, units, runsUsed) = (0, 0, 0, 0)
    }

    /// Adds the next block without any trigrams.
    mutating func addOpaqueUnit() {
        if unitsInGroup == Self.unitsPerGroup { closeGroup() }
        unitsInGroup += 1
        units += 1
    }

    /// Adds the next block with the trigrams in `collector`.
    mutating func addUnit(_ collector: borrowing GramCollector, isASCIIOnly: Bool) {
        let added = isASCIIOnly ? collector.asciiCount : collector.count
        if unitsInGroup == Self.unitsPerGroup || count + added > Self.room { closeGroup() }
        precondition(count + added <= Self.room, "too many trigrams in one block: \(added)")
        let unit = UInt32(unitsInGroup)
        unsafe collector.write(to: pairs + count, isASCIIOnly: isASCIIOnly)
        for index in count..<count + added { unsafe pairs[index] = pairs[index] << 8 | unit }
        count += added
        unitsInGroup += 1
        units += 1
    }

    /// Calls `body` once for each trigram, in ascending order, with its ascending block numbers.
    mutating func forEachGram(_ body: (Gram, UnsafeBufferPointer<UInt32>) -> Void) {
        closeGroup()
        let numbers = UnsafeMutablePointer<UInt32>.allocate(capacity: units + 1)
        defer { unsafe numbers.deallocate() }
        var heads = MergeHeads(finished.map { unsafe SortedRun($0, in: runs) })
        while let least = heads.least {
            let found = unsafe heads.takeUnits(of: least, into: numbers)
            unsafe body(Gram(bits: least), UnsafeBufferPointer(start: numbers, count: found))
        }
    }

    private mutating func closeGroup() {
        guard unitsInGroup > 0 else { return }
        unsafe sort(from: pairs, to: sorted, shift: 8)
        unsafe sort(from: sorted, to: pairs, shift: 20)
        let first = UInt32(units - unitsInGroup)
        unsafe UnsafeMutableRawPointer(sorted).withMemoryRebound(
            to: UInt8.self, capacity: Self.room * 5
        ) { bytes in
            let length = unsafe writeRuns(to: bytes)
            unsafe keep(bytes, length)
            finished.append(SortedGroup(start: runsUsed - length, length: length, firstUnit: first))
        }
        count = 0
        unitsInGroup = 0
    }

    private mutating func keep(_ bytes: UnsafeMutablePointer<UInt8>, _ length: Int) {
        if runsUsed + length > runsRoom {
            runsRoom = max(2 * runsRoom, runsUsed + length)
            let grown = UnsafeMutablePointer<UInt8>.allocate(capacity: runsRoom)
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
            guard let places = buffer.baseAddress else { return }
            unsafe places.initialize(repeating: 0, count: 4096)
            for index in 0..<count { unsafe places[Int(source[index] >> shift & 4095)] &+= 1 }
            var place: UInt32 = 0
            for digit in 0..<4096 {
                let size = unsafe places[digit]
                unsafe places[digit] = place
                place &+= size
            }
            for index in 0..<count {
                let pair = unsafe source[index]
                let digit = Int(pair >> shift & 4095)
                unsafe target[Int(places[digit])] = pair
                unsafe places[digit] &+= 1
            }
        }
    }

    /// Encodes the sorted pairs into `bytes` and returns the number of bytes written.
    private func writeRuns(to bytes: UnsafeMutablePointer<UInt8>) -> Int {
        var (index, used) = (0, 0)
        while index < count {
            let gram = unsafe pairs[index] >> 8
            let header = used
            unsafe bytes[header] = UInt8(truncatingIfNeeded: gram >> 16)
            unsafe bytes[header + 1] = UInt8(truncatingIfNeeded: gram >> 8)
            unsafe bytes[header + 2] = UInt8(truncatingIfNeeded: gram)
            used &+= 4
            while index < count, unsafe pairs[index] >> 8 == gram {
                unsafe bytes[used] = UInt8(truncatingIfNeeded: pairs[index])
                used &+= 1
                index &+= 1
            }
            unsafe bytes[header + 3] = UInt8(truncatingIfNeeded: used &- header &- 5)
        }
        return used
    }
}

/// The location of one encoded group in the `runs` buffer.
private struct SortedGroup {
    let start: Int
    let length: Int
    let firstUnit: UInt32
}

/// A k-way merge of sorted groups. It stores each group's next trigram in SIMD vectors of 16.
private struct MergeHeads {
    private var runs: [SortedRun]
    private var grams: [SIMD16<UInt32>]

    init(_ runs: [SortedRun]) {
        self.runs = runs
        grams = Array(repeating: SIMD16(repeating: .max), count: (runs.count + 15) / 16)
        for (place, run) in runs.enumerated() { grams[place / 16][place % 16] = run.gram }
    }

    /// The lowest next trigram of any group, or nil when all groups are exhausted.
    var least: UInt32? {
        let least = grams.reduce(UInt32.max) { min($0, $1.min()) }
        return least == .max ? nil : least
    }

    /// Writes the blocks that contain `trigram` to `numbers`, advances their groups, and returns
    /// the number of blocks.
    mutating func takeUnits(
        of gram: UInt32, into numbers: UnsafeMutablePointer<UInt32>
    ) -> Int {
        var found = 0
        for block in grams.indices {
            let isHere = grams[block] .== SIMD16(repeating: gram)
            for lane in 0..<16 where isHere[lane] {
                unsafe runs[block * 16 + lane].takeUnits(into: numbers, &found)
                grams[block][lane] = runs[block * 16 + lane].gram
            }
        }
        return found
    }
}

/// A cursor over one encoded sorted group.
@safe private struct SortedRun {
    private let bytes: UnsafeMutablePointer<UInt8>
    private let length: Int
    private let firstUnit: UInt32
    private var next = 0
    /// The next trigram, or `UInt32.max` at the end of the group.
    private(set) var gram = UInt32.max

    init(_ group: SortedGroup, in runs: UnsafeMutablePointer<UInt8>) {
        unsafe bytes = runs + group.start
        length = group.length
        firstUnit = group.firstUnit
        readGram()
    }

    private mutating func readGram() {
        guard next < length else {
            gram = .max
            return
        }
        gram =
            unsafe UInt32(bytes[next]) << 16 | UInt32(bytes[next + 1]) << 8
            | UInt32(bytes[next + 2])
    }

    mutating func takeUnits(into numbers: UnsafeMutablePointer<UInt32>, _ count: inout Int) {
        let start = next + 4
        let size = unsafe Int(bytes[next + 3]) + 1
        for index in 0..<size {
            unsafe numbers[count + index] = firstUnit + UInt32(bytes[start + index])
        }
        count += size
        next = start + size
        readGram()
    }
}
