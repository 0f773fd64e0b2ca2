import GrepvineCompression

/// Excerpts that are spread evenly over the bytes of a series of values.
struct ValueSample {
    private var bytes: [UInt8] = []
    private var excerpts: [Range<Int>] = []
    /// The sample takes one byte in this many.
    private let stride: Int
    /// The number of bytes before the next excerpt.
    private var gap = 0
    /// The total length of the values.
    private(set) var valueBytes = 0

    static let testBytes = 32 << 10
    static let trainingBytes = 256 << 10
    private static let maxExcerptLength = 1 << 10
    /// One excerpt in this many is not trained on, and tests the result.
    private static let testInterval = 7

    /// Creates a sample of about `size` bytes for values that have at most `total` bytes.
    init(size: Int, of total: Int) { stride = max(1, total / size) }

    @inline(__always)
    mutating func add(_ value: UnsafeRawBufferPointer) {
        while gap < value.count, bytes.count < 2 * Self.trainingBytes {
            let length = min(value.count, Self.maxExcerptLength)
            let start = min(gap, value.count - length)
            excerpts.append(bytes.count..<bytes.count + length)
            bytes.append(
                contentsOf: UnsafeRawBufferPointer(rebasing: value[start..<start + length]))
            // An uneven gap keeps the sample from following a period in the data.
            gap += length * (stride - (stride > 2 ? excerpts.count % 2 : 0))
        }
        gap -= value.count
        valueBytes += value.count
    }

    /// Returns the best of the dictionaries, or a new one of at most `newSize` bytes if that is
    /// clearly better. Returns nil if the values would shrink by less than a sixteenth.
    func chooseDictionary(among candidates: [ValueDictionary], newSize: Int, isFast: Bool)
        -> ValueDictionary?
    {
        bytes.withUnsafeBytes { bytes in
            guard !bytes.looksRandom else { return nil }
            var tests = [UnsafeRawBufferPointer]()
            var training = [UnsafeRawBufferPointer]()
            for (number, range) in excerpts.enumerated() {
                let excerpt = UnsafeRawBufferPointer(rebasing: bytes[range])
                let isTest = newSize == 0 || number % Self.testInterval == 0
                if isTest { tests.append(excerpt) } else { training.append(excerpt) }
            }
            var best = (dictionary: ValueDictionary.empty, share: 1.0)
            for dictionary in candidates where dictionary.isIntact {
                let share = Self.compressedShare(
                    of: tests, BlockCompressor(dictionary.content, isFast: isFast))
                if share < best.share { best = (dictionary, share) }
            }
            let size = min(newSize, bytes.count / 3)
            if size > 0, let trained = BlockDictionary(size: size, trainedOn: training) {
                let share = Self.compressedShare(
                    of: tests, BlockCompressor(trained, isFast: isFast))
                // A dictionary must pay for itself within a few times as many values.
                let gain = Int((best.share - share) * Double(valueBytes))
                if share < 0.9 * best.share, 8 * gain > trained.footprint {
                    best = (ValueDictionary(trained), share)
                }
            }
            return best.share < 15.0 / 16 ? best.dictionary : nil
        }
    }

    private static func compressedShare(
        of excerpts: [UnsafeRawBufferPointer], _ compressor: BlockCompressor
    ) -> Double {
        let stored = excerpts.reduce(0) {
            $0 + min($1.count, compressor.compress($1).count + RecordView.compressionHeaderSize)
        }
        return Double(stored) / Double(excerpts.reduce(0) { $0 + $1.count })
    }
}

extension UnsafeRawBufferPointer {
    /// Whether equal bytes are as rare as in random, encrypted or compressed data. At most 4,096
    /// bytes are read.
    var looksRandom: Bool {
        var counts = InlineArray<256, UInt16>(repeating: 0)
        let step = count >> 11 | 1
        var index = 0
        var equalPairs = 0
        while index < count {
            equalPairs += Int(counts[Int(self[index])])
            counts[Int(self[index])] += 1
            index += step
        }
        // The expected number of pairs, and about five standard deviations.
        let read = index / step
        return equalPairs <= read * read / 512 + read / 4
    }
}
