import CVectors

extension UnsafeRawBufferPointer {
    /// Loads the 16 bytes at `index`, all of which must lie inside the buffer.
    @inline(__always)
    func vector(at index: Int) -> SIMD16<UInt8> {
        unsafe loadUnaligned(fromByteOffset: index, as: SIMD16<UInt8>.self)
    }

    /// Returns the offset of the first line feed in `start..<end`, or `end`.
    func lineFeed(from start: Int, to end: Int) -> Int {
        var index = start
        let wanted = SIMD16<UInt8>(repeating: 10)
        while index + 16 <= end {
            if let lane = unsafe (vector(at: index) .== wanted).firstLane { return index + lane }
            index += 16
        }
        guard index < end, end >= 16 else {
            while index < end, unsafe self[index] != 10 { index += 1 }
            return index
        }
        // The final block overlaps the bytes before `index`.
        let lanes = unsafe (vector(at: end - 16) .== wanted).bits >> (index - (end - 16))
        return lanes == 0 ? end : index + lanes.trailingZeroBitCount
    }

    /// Returns the offset of the first `byte` in `start..<end`, or `end`. Optimised for long
    /// distances.
    func first(of byte: UInt8, from start: Int, to end: Int) -> Int {
        start < end ? unsafe start + grepvine_offset_of(address(start), byte, end - start) : start
    }

    /// Returns the first offset that `isWanted` accepts among those of `head` with `tail` at
    /// `distance` bytes after it.
    @inline(__always)
    func first(of head: UInt8, then tail: UInt8, after distance: Int, where isWanted: (Int) -> Bool)
        -> Int?
    {
        var index = 0
        while index + distance + 16 <= count {
            var lanes =
                unsafe grepvine_lanes_between(address(index), head, head)
                & grepvine_lanes_between(address(index + distance), tail, tail)
            while lanes != 0 {
                let offset = index + lanes.trailingZeroBitCount
                if isWanted(offset) { return offset }
                lanes &= lanes - 1
            }
            index += 16
        }
        return stride(from: index, to: count - distance, by: 1).first {
            unsafe self[$0] == head && self[$0 + distance] == tail && isWanted($0)
        }
    }

    /// Returns whether the bytes begin with `prefix`. `starts(with:)` takes several times as long.
    @inline(__always)
    func hasPrefix(_ prefix: [UInt8]) -> Bool {
        guard prefix.count <= count else { return false }
        var index = 0
        while index < prefix.count, unsafe self[index] == prefix[index] { index &+= 1 }
        return index == prefix.count
    }

    /// Returns whether a short string occurs. The standard library's search is not specialised.
    func contains(_ string: some BidirectionalCollection<UInt8>) -> Bool {
        guard let head = string.first, let tail = string.last else { return true }
        return unsafe first(of: head, then: tail, after: string.count - 1) {
            unsafe self[$0...].starts(with: string)
        } != nil
    }

    /// Returns the start of the line that contains `index`, looking back no further than `start`.
    func lineStart(of index: Int, from start: Int) -> Int {
        var at = index
        let feed = SIMD16<UInt8>(repeating: 10)
        while at - 16 >= start {
            if let lane = unsafe (vector(at: at - 16) .== feed).lastLane {
                return at - 16 + lane + 1
            }
            at -= 16
        }
        while at > start, unsafe self[at - 1] != 10 { at -= 1 }
        return at
    }

    /// Counts the line feeds in `start..<end`.
    func lineFeeds(from start: Int, to end: Int) -> Int {
        var index = start
        var count = 0
        let feed = SIMD16<UInt8>(repeating: 10)
        while index + 16 <= end {
            var lanes = SIMD16<UInt8>.zero
            let stop = Swift.min(end, index + 16 * 255)
            while index + 16 <= stop {
                // A matching lane is all ones, which is -1, so subtracting it adds one.
                lanes &-= unsafe (vector(at: index) .== feed).bytes
                index += 16
            }
            count += Int(SIMD16<UInt16>(truncatingIfNeeded: lanes).wrappedSum())
        }
        while index < end {
            if unsafe self[index] == 10 { count += 1 }
            index += 1
        }
        return count
    }
}

extension SIMDMask where Storage == SIMD16<Int8> {
    /// The mask as bytes: 0xff in the lanes that are set, 0 elsewhere.
    @inline(__always)
    var bytes: SIMD16<UInt8> { unsafe unsafeBitCast(self, to: SIMD16<UInt8>.self) }

    /// The mask as 16 bits, with the first lane in the lowest.
    @inline(__always)
    var bits: UInt32 {
        // Each lane keeps a bit of its own, and the product sums them in its highest byte.
        let words = unsafe unsafeBitCast(self, to: SIMD2<UInt64>.self)
        let low = (words.x.littleEndian & 0x8040_2010_0804_0201) &* 0x0101_0101_0101_0101
        let high = (words.y.littleEndian & 0x8040_2010_0804_0201) &* 0x0101_0101_0101_0101
        return UInt32(truncatingIfNeeded: low >> 56 | (high >> 56) << 8)
    }

    @inline(__always)
    var firstLane: Int? {
        let words = unsafe unsafeBitCast(self, to: SIMD2<UInt64>.self)
        if words.x != 0 { return words.x.littleEndian.trailingZeroBitCount / 8 }
        if words.y != 0 { return 8 + words.y.littleEndian.trailingZeroBitCount / 8 }
        return nil
    }

    @inline(__always)
    var lastLane: Int? {
        let words = unsafe unsafeBitCast(self, to: SIMD2<UInt64>.self)
        if words.y != 0 { return 15 - words.y.littleEndian.leadingZeroBitCount / 8 }
        if words.x != 0 { return 7 - words.x.littleEndian.leadingZeroBitCount / 8 }
        return nil
    }
}
