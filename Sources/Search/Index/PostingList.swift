/// The list of blocks that contain one trigram, encoded as varint deltas or as a bitmap with one
/// bit per block, whichever is shorter. Most lists have few entries, for which deltas are the most
/// compact encoding.
struct PostingList {
    enum Encoding: UInt8 {
        case deltas = 0
        case bitmap = 1
    }

    let encoding: Encoding
    /// The list's byte range in the postings section.
    let range: Range<Int>

    /// Estimates the number of blocks in the list: an upper bound for deltas, half of `blockCount`
    /// for a bitmap.
    func estimate(blockCount: Int) -> Int { encoding == .bitmap ? blockCount / 2 : range.count }

    /// Appends the shorter encoding of `numbers`, which must ascend and be below `blockCount`, and
    /// returns the encoding used.
    static func encode(
        _ numbers: UnsafeBufferPointer<UInt32>, blockCount: Int, into bytes: inout [UInt8]
    ) -> Encoding {
        let limit = (blockCount + 7) / 8
        return unsafe withUnsafeTemporaryAllocation(of: UInt8.self, capacity: limit + 5) { buffer in
            guard unsafe writeDeltas(numbers, to: buffer, limit, &bytes) else {
                unsafe buffer.initialize(repeating: 0)
                for index in 0..<numbers.count {
                    let number = unsafe numbers[index]
                    unsafe buffer[Int(number >> 3)] |= 1 << UInt8(number & 7)
                }
                unsafe bytes.append(contentsOf: UnsafeBufferPointer(rebasing: buffer[..<limit]))
                return .bitmap
            }
            return .deltas
        }
    }

    /// Appends `numbers` as varint deltas, at least one byte each. Returns false, and appends
    /// nothing, if they need more than `limit` bytes.
    private static func writeDeltas(
        _ numbers: UnsafeBufferPointer<UInt32>, to buffer: UnsafeMutableBufferPointer<UInt8>,
        _ limit: Int, _ bytes: inout [UInt8]
    ) -> Bool {
        guard numbers.count <= limit else { return false }
        var used = 0
        var previous: UInt32 = 0
        for index in 0..<numbers.count {
            let number = unsafe numbers[index]
            var rest = number &- previous
            previous = number
            while rest >= 0x80 {
                unsafe buffer[used] = UInt8(truncatingIfNeeded: rest) | 0x80
                used += 1
                rest >>= 7
            }
            unsafe buffer[used] = UInt8(truncatingIfNeeded: rest)
            used += 1
            guard used <= limit else { return false }
        }
        unsafe bytes.append(contentsOf: UnsafeBufferPointer(rebasing: buffer[..<used]))
        return true
    }

    /// Adds the list's blocks to `set`. Returns false if the list is corrupt; blocks decoded before
    /// the error remain in the set.
    func read(_ postings: IndexSection, into set: inout BlockSet) -> Bool {
        guard range.lowerBound >= 0, range.upperBound <= postings.count else { return false }
        switch encoding {
        case .bitmap: return readBitmap(postings, into: &set)
        case .deltas: return readDeltas(postings, into: &set)
        }
    }

    private func readBitmap(_ postings: IndexSection, into set: inout BlockSet) -> Bool {
        guard range.count == (set.blockCount + 7) / 8 else { return false }
        for index in 0..<range.count {
            set.insert(bits: postings[range.lowerBound + index], at: index)
        }
        let spare = range.count * 8 - set.blockCount
        return spare == 0 || postings[range.upperBound - 1] >> UInt8(8 - spare) == 0
    }

    private func readDeltas(_ postings: IndexSection, into set: inout BlockSet) -> Bool {
        var index = range.lowerBound
        var number = 0
        var isFirst = true
        while index < range.upperBound {
            guard let delta = postings.varint(at: &index, before: range.upperBound),
                isFirst || delta > 0
            else { return false }
            number += Int(delta)
            guard set.insert(number) else { return false }
            isFirst = false
        }
        return true
    }
}

extension [UInt8] {
    /// Appends a LEB128 varint: seven bits per byte, lowest first, with the top bit set on all but
    /// the last byte.
    mutating func appendVarint(_ value: UInt32) {
        var rest = value
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }

    mutating func append(littleEndian value: UInt32) {
        for shift in stride(from: 0, to: 32, by: 8) {
            append(UInt8(truncatingIfNeeded: value >> UInt32(shift)))
        }
    }
}
