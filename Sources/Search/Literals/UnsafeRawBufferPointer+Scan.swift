import CVectors

extension UnsafeRawBufferPointer {
    /// Returns one bit for each line feed in the 16 bytes at `index`, which must lie in the buffer.
    @inline(__always)
    private func lineFeedLanes(at index: Int) -> UInt16 {
        unsafe grepvine_lanes_between(address(index), 10, 10)
    }

    /// Returns the offset of the first line feed in `start..<end`, or `end`.
    func lineFeed(from start: Int, to end: Int) -> Int {
        var index = start
        while index + 16 <= end {
            let lanes = unsafe lineFeedLanes(at: index)
            if lanes != 0 { return index + lanes.trailingZeroBitCount }
            index += 16
        }
        guard index < end, end >= 16 else {
            while index < end, unsafe self[index] != 10 { index += 1 }
            return index
        }
        // The final block overlaps the bytes before `index`.
        let lanes = unsafe lineFeedLanes(at: end - 16) >> (index - (end - 16))
        return lanes == 0 ? end : index + lanes.trailingZeroBitCount
    }

    /// Returns the offset of the first `byte` in `start..<end`, or `end`. Optimised for long
    /// distances.
    func first(of byte: UInt8, from start: Int, to end: Int) -> Int {
        start < end ? unsafe start + grepvine_offset_of(address(start), byte, end - start) : start
    }

    var firstNUL: Int? {
        let index = unsafe first(of: 0, from: 0, to: count)
        return index < count ? index : nil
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
        while at - 16 >= start {
            let lanes = unsafe lineFeedLanes(at: at - 16)
            if lanes != 0 { return at - lanes.leadingZeroBitCount }
            at -= 16
        }
        while at > start, unsafe self[at - 1] != 10 { at -= 1 }
        return at
    }

    /// Counts the line feeds in `start..<end`.
    package func lineFeeds(from start: Int, to end: Int) -> Int {
        var index = start
        var count = 0
        let feed = SIMD16<UInt8>(repeating: 10)
        while index + 16 <= end {
            var lanes = SIMD16<UInt8>.zero
            let stop = Swift.min(end, index + 16 * 255)
            while index + 16 <= stop {
                let block = unsafe loadUnaligned(fromByteOffset: index, as: SIMD16<UInt8>.self)
                // A matching lane is all ones, which is -1, so subtracting it adds one.
                lanes &-= unsafe unsafeBitCast(block .== feed, to: SIMD16<UInt8>.self)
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
