package import GrepvineDistCore

/// A line of JSON that is searched in a decoded spelling, but shown as it was written.
struct OriginalLine {
    let bytes: [UInt8]
    /// The offset of the line in its layer.
    let offset: Int
    /// The place of the spelling in the searched text.
    let place: Range<Int>
    /// The steps from the layer to the spelling.
    let maps: [SourceMap]

    /// Maps matches in the spelling to the line. Those within one run of base64 become one.
    func ranges(of matches: [Range<Int>]) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        for match in matches {
            let source = maps.reversed().reduce(match) { $1.source(of: $0) }
            let range = (source.lowerBound - offset..<source.upperBound - offset).clamped(
                to: bytes.indices)
            if let last = ranges.last, range.lowerBound < last.upperBound {
                ranges[ranges.count - 1] = last.lowerBound..<max(last.upperBound, range.upperBound)
            } else {
                ranges.append(range)
            }
        }
        return ranges
    }
}

extension DecodedText {
    /// Returns the text with its original lines, and moves the matches accordingly.
    package func restored(_ matches: inout PackedMatches) -> [UInt8] {
        guard !originals.isEmpty else { return bytes }
        var pending: ArraySlice<Range<Int>> = []
        exchange(&matches, with: PackedMatches()).forEachRange { pending.append($0) }
        var text = [UInt8]()
        var copied = 0
        // Removes the matches that start before an offset, and makes them relative to `copied`.
        func take(before end: Int) -> [Range<Int>] {
            let taken = pending.prefix { $0.lowerBound < end }
            pending.removeFirst(taken.count)
            return taken.map { $0.lowerBound - copied..<$0.upperBound - copied }
        }
        func append(_ part: ArraySlice<UInt8>, _ ranges: [Range<Int>]) {
            for range in ranges {
                matches.append(text.count + range.lowerBound..<text.count + range.upperBound)
            }
            text += part
        }
        for line in originals {
            append(bytes[copied..<line.place.lowerBound], take(before: line.place.lowerBound))
            copied = line.place.lowerBound
            append(line.bytes[...], line.ranges(of: take(before: line.place.upperBound + 1)))
            copied = line.place.upperBound
        }
        append(bytes[copied...], take(before: .max))
        return text
    }
}

extension [OriginalLine] {
    /// Restores these lines, and the offsets of all lines, in a block of `HitLineCodec`.
    @inline(never)
    func restore(in block: inout [UInt8]) {
        guard var lines = unsafe block.withUnsafeBytes(HitLineCodec.decode) else {
            preconditionFailure("the collected lines are malformed")
        }
        for index in lines.indices {
            let line = lines[index]
            let count = indices.partitionPoint { self[$0].place.lowerBound <= line.offset }
            guard count > 0 else { continue }
            let original = self[count - 1]
            if original.place == line.offset..<line.offset + line.bytes.count {
                lines[index].bytes = original.bytes
                lines[index].offset = original.offset
                lines[index].matches = original.ranges(of: line.matches)
            } else if line.offset > original.place.upperBound {
                lines[index].offset +=
                    original.offset + original.bytes.count - original.place.upperBound
            }
        }
        block = HitLineCodec.encode(lines)
    }
}
