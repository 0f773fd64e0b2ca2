/// Shortening the last hit of a list without decoding its lines.
extension HitList {
    /// The maximum size of one hit's encoded lines. The rest of a frame is for the other hits.
    package static let maxHitBytes = 16 << 20

    /// Keeps the first `limit` matching lines of the last hit and their context, as far as they fit
    /// into `maxBytes`. Returns the number of the last matching line kept. If there is none, the
    /// hit is unchanged and the result is 0.
    package mutating func keepFirst(_ limit: Int, after: Int, maxBytes: Int = .max) -> Int {
        let entry = entries[count - 1]
        // The offset of binary content describes the whole document, so a part omits it.
        var totals = Totals(matchingLines: 0, encodings: entry.totals.encodings)
        var (lastMatch, length) = (0, 0)
        unsafe bytes.withUnsafeBytes { bytes in
            var reader = unsafe HitLineReader(entry.lines(in: bytes))
            while let line = reader.next(), entry.blockLength - reader.remaining <= maxBytes {
                let isTrailing = !line.isMatch && line.number - lastMatch <= after
                guard totals.matchingLines < limit || isTrailing else { break }
                if line.isMatch {
                    totals.matchingLines += 1
                    totals.matches += line.matches.remaining
                    lastMatch = line.number
                }
                if line.isMatch || isTrailing { length = entry.blockLength - reader.remaining }
            }
        }
        guard lastMatch > 0 else { return 0 }
        totals.matchingLines = Swift.min(totals.matchingLines, entry.totals.matchingLines)
        let start = bytes.count - entry.blockLength
        replaceLast(totals, lines: Array(bytes[start..<start + length]))
        return lastMatch
    }

    /// Keeps only the first matching line of the last hit, and returns its number. A line that
    /// exceeds `maxBytes` loses its last matches, and then its end.
    package mutating func keepFirstWithoutContext(maxBytes: Int = HitList.maxHitBytes) -> Int {
        let entry = entries[count - 1]
        var block: [UInt8] = []
        var (matches, number) = (PackedMatches(), 0)
        unsafe bytes.withUnsafeBytes { bytes in
            var reader = unsafe HitLineReader(entry.lines(in: bytes))
            while number == 0, let line = reader.next() {
                guard line.isMatch else { continue }
                // The line's header and one match take less than 64 bytes.
                let text = unsafe UnsafeRawBufferPointer(rebasing: line.text.prefix(maxBytes - 64))
                let room = maxBytes - 64 - text.count
                for match in line.matches {
                    guard match.upperBound <= text.count, matches.bytes.count <= room else { break }
                    matches.append(match)
                }
                number = line.number
                unsafe HitLineCodec.append(
                    number: number, offset: line.offset, text: text, isMatch: true,
                    matches: matches, hasLineFeed: line.hasLineFeed, to: &block)
            }
        }
        let totals = Totals(
            matchingLines: 1, matches: matches.count, encodings: entry.totals.encodings)
        replaceLast(totals, lines: block)
        return number
    }

    /// Shortens the last hit if its lines exceed `maxBytes`, and returns whether they did.
    package mutating func truncateLast(to maxBytes: Int) -> Bool {
        guard entries[count - 1].blockLength > maxBytes else { return false }
        if keepFirst(.max, after: 0, maxBytes: maxBytes) == 0 {
            _ = keepFirstWithoutContext(maxBytes: maxBytes)
        }
        return true
    }

    private mutating func replaceLast(_ totals: Totals, lines: [UInt8]) {
        let (name, version) = (key(at: count - 1), entries[count - 1].version)
        removeLast()
        append(name, version: version, totals, block: lines)
    }
}
