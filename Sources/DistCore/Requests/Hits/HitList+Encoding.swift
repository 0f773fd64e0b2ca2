/// The encoding of hits between nodes: the number of hits and the length of
/// their table as varints, then the table, then `bytes` unchanged.
///
/// A row of the table is the version (16 bytes), then varints: the lengths of the key and of the
/// lines, the numbers of matching lines and of matches, the binary offset plus one or 0, and the
/// encodings.
extension HitList {
    /// The largest count that is accepted, so that sums of counts cannot overflow.
    private static let maxCount = ByteReader.maxCount
    private static let minRowLength = 22

    package func write(to writer: inout ByteWriter) {
        var table: [UInt8] = []
        table.reserveCapacity(count * (Self.minRowLength + 2))
        for entry in entries {
            let version = (
                entry.version.clock.rawValue.littleEndian, entry.version.origin.littleEndian
            )
            unsafe Swift.withUnsafeBytes(of: version) { unsafe table.append(raw: $0) }
            table.append(varint: entry.keyLength)
            table.append(varint: entry.blockLength)
            table.append(varint: entry.totals.matchingLines)
            table.append(varint: entry.totals.matches)
            table.append(varint: entry.totals.binaryOffset.map { $0 + 1 } ?? 0)
            table.append(varint: Int(entry.totals.encodings.rawValue))
        }
        var header: [UInt8] = []
        header.append(varint: count)
        header.append(varint: table.count)
        writer.write(raw: header)
        writer.write(raw: table)
        writer.write(raw: bytes)
    }

    /// Decodes all of `input`, which may be untrusted. Returns nil if it is malformed.
    package init?(decoding input: UnsafeRawBufferPointer) {
        var reader = unsafe VarintReader(input)
        guard let count = reader.read(), let length = reader.read(),
            count <= length / Self.minRowLength, let rows = unsafe reader.read(count: length),
            let bytes = unsafe reader.read(count: reader.remaining)
        else { return nil }
        var (table, contents) = unsafe (VarintReader(rows), VarintReader(bytes))
        var entries: [Entry] = []
        entries.reserveCapacity(count)
        for _ in 0..<count {
            let start = bytes.count - contents.remaining
            guard let entry = Self.readEntry(&table, &contents, start: start) else { return nil }
            entries.append(entry)
        }
        guard table.remaining == 0, contents.remaining == 0 else { return nil }
        self.init(entries: entries, bytes: unsafe Array(bytes.assumingMemoryBound(to: UInt8.self)))
    }

    private static func readEntry(
        _ table: inout VarintReader, _ contents: inout VarintReader, start: Int
    ) -> Entry? {
        guard let words = unsafe table.read(count: 16), let keyLength = table.read(),
            let blockLength = table.read(), let matchingLines = table.read(),
            let matches = table.read(), let binary = table.read(),
            let encodings = table.read().flatMap(UInt16.init(exactly:)),
            keyLength >= 1, keyLength <= Key.maxLength,
            Swift.max(matchingLines, matches, binary) <= maxCount,
            unsafe contents.read(count: keyLength) != nil,
            let lines = unsafe contents.read(count: blockLength)
        else { return nil }
        let clock = unsafe UInt64(littleEndian: words.loadUnaligned(as: UInt64.self))
        let origin = unsafe words.loadUnaligned(fromByteOffset: 8, as: UInt64.self).littleEndian
        let totals = Totals(
            matchingLines: matchingLines, matches: matches,
            binaryOffset: binary == 0 ? nil : binary - 1,
            encodings: GrepEncodings(rawValue: encodings))
        return unsafe Entry(
            Version(clock: HybridTimestamp(rawValue: clock), origin: origin), totals, start: start,
            keyLength: keyLength, lines: lines)
    }
}
