package import GrepvineDistCore

/// Streaming search of large documents, which delivers hits as they are found.
extension LineMatcher {
    /// Finds the same lines as the non-streaming `search` and passes them to `emit` in batches. The
    /// last batch has `isLast` set and may be empty; `emit` is never called if there is no hit.
    /// `emit` returns false to stop the search. `progress` periodically receives the offset up to
    /// which the document is no longer needed.
    package mutating func search(
        _ document: RawSpan, key: Key, version: Version, inPiecesOf size: Int = 256 << 10,
        passing pass: (Int) -> Void = { _ in },
        taking take: (_ piece: DocumentHit, _ isLast: Bool) -> Bool
    ) {
        guard jsonFilter?.matches(document) ?? true else { return }
        var pieces = Pieces(collector: LineCollector(query), key: key, version: version)
        let isHeard = unsafe document.withUnsafeBytes { bytes in
            var scout = NULScout()
            var end = 0
            while end < bytes.count, pieces.isOpen(upTo: mostHits) {
                let next = unsafe bytes.lineFeed(
                    from: min(end + size, bytes.count) - 1, to: bytes.count)
                end = min(next + 1, bytes.count)
                // Lines are streamed normally as long as no later NUL byte can affect them.
                if query.binary != .isText,
                    let offset = unsafe scout.firstNUL(in: bytes, near: end, query)
                {
                    unsafe finish(&pieces, bytes, firstNUL: offset)
                    return true
                }
                unsafe pieces.collector.collect(
                    UnsafeRawBufferPointer(rebasing: bytes[..<end]), upTo: mostHits, &finder)
                guard pieces.hand(to: take) else { return false }
                pass(end)
            }
            return true
        }
        if isHeard { pieces.end(to: take) }
    }

    /// Finishes the search of a document that contains a NUL byte, applying the query's binary mode
    /// to the lines not yet emitted.
    private mutating func finish(
        _ pieces: inout Pieces, _ bytes: UnsafeRawBufferPointer, firstNUL offset: Int
    ) {
        if query.binary == .endsLines {
            let lines = unsafe bytes.map { $0 == 0 ? 10 : $0 }
            unsafe lines.withUnsafeBytes {
                unsafe pieces.collector.collect($0, upTo: mostHits, &finder)
            }
            if pieces.isOpen(upTo: mostHits) { pieces.binaryOffset = offset }
            return
        }
        let start = unsafe window(of: offset, in: bytes).start
        unsafe pieces.collector.collect(
            UnsafeRawBufferPointer(rebasing: bytes[..<start]), upTo: mostHits, &finder)
        guard pieces.isOpen(upTo: mostHits) else { return }
        pieces.binaryOffset = offset
        guard query.binary == .isReported, pieces.collector.hits == 0 else { return }
        let rest = unsafe UnsafeRawBufferPointer(rebasing: bytes[start...])
        pieces.hasHitBehindNUL = unsafe hasHit(betweenNULsOf: rest)
    }

    /// Returns whether any line is a hit when NUL bytes also terminate lines.
    private mutating func hasHit(betweenNULsOf bytes: UnsafeRawBufferPointer) -> Bool {
        var start = 0
        while start < bytes.count {
            let end = unsafe min(
                bytes.lineFeed(from: min(start + 1 << 20, bytes.count), to: bytes.count) + 1,
                bytes.count)
            let lines = unsafe bytes[start..<end].map { $0 == 0 ? 10 : $0 }
            if unsafe lines.withUnsafeBytes({ unsafe hasHit($0) }) { return true }
            start = end
        }
        return false
    }
}

/// The hits of one document that have been found but not yet emitted.
private struct Pieces {
    var collector: LineCollector
    let key: Key
    let version: Version
    var binaryOffset: Int?
    /// Whether there is a hit after a NUL byte. Only its existence is reported.
    var hasHitBehindNUL = false
    private var isBegun = false
    private var hits = 0
    private var matches = 0

    init(collector: LineCollector, key: Key, version: Version) {
        self.collector = collector
        self.key = key
        self.version = version
    }

    /// Returns whether more hit lines or context lines may follow.
    func isOpen(upTo limit: Int) -> Bool { collector.hits < limit || collector.owed > 0 }

    /// Emits the collected lines, if any. Returns false if the consumer wants no more.
    mutating func hand(to take: (DocumentHit, Bool) -> Bool) -> Bool {
        let piece = next()
        guard !piece.lines.isEmpty else { return true }
        isBegun = true
        return take(piece, false)
    }

    mutating func end(to take: (DocumentHit, Bool) -> Bool) {
        var piece = next()
        if hasHitBehindNUL { piece.matchingLines = 1 }
        guard isBegun || piece.matchingLines > 0 else { return }
        piece.binaryOffset = binaryOffset
        _ = take(piece, true)
    }

    private mutating func next() -> DocumentHit {
        defer { (hits, matches) = (collector.hits, collector.matches) }
        return DocumentHit(
            key: key, version: version, matchingLines: collector.hits - hits,
            matches: collector.matches - matches, lines: collector.takeLines())
    }
}

/// Scans for a NUL byte far enough ahead of the search that emitted hits never have to be
/// retracted. This is needed because the search of a binary document ends at the last complete line
/// before the read that contains the NUL (see `BinaryCutoff`).
private struct NULScout {
    private static let step = 64 << 10

    /// The bytes before this offset contain no NUL.
    private var clean = 0
    /// An upper bound on the length of the lines before `scannedEnd`.
    private var longestLine = Self.step

    /// Returns the offset of the first NUL byte if it may affect the lines before `end`, and nil
    /// otherwise.
    mutating func firstNUL(
        in bytes: UnsafeRawBufferPointer, near end: Int, _ query: GrepQuery
    ) -> Int? {
        while clean < bytes.count, clean < end + margin(query) {
            let next = min(clean + Self.step, bytes.count)
            let place = unsafe bytes.first(of: 0, from: clean, to: next)
            if place < next { return place }
            clean = next
            let line = unsafe bytes.lineStart(of: clean, from: max(0, clean - 2 * longestLine))
            longestLine = max(longestLine, clean - line + Self.step)
        }
        return nil
    }

    /// Returns the look-ahead distance in bytes. A ripgrep read fills its buffer, which doubles
    /// until it holds a line and the context retained before that line.
    private func margin(_ query: GrepQuery) -> Int {
        let context = max(query.before, query.after)
        return Self.step + 2 * (min(context, 1 << 20) + 3) * longestLine
    }
}
