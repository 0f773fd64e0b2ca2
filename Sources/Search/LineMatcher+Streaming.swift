package import GrepvineDistCore

/// Streaming search of large documents, which delivers hits as they are found.
extension LineMatcher {
    /// Finds the same lines as the non-streaming `search` and passes them to `emit` in batches. The
    /// last batch has `isLast` set and may be empty; `emit` is never called if there is no hit.
    /// `emit` returns false to stop the search. `progress` periodically receives the offset up to
    /// which the document is no longer needed.
    ///
    /// - Returns: False if the patterns select the document, but the JSON path cannot test it.
    @discardableResult
    package mutating func search(
        _ document: RawSpan, key: Key, version: Version, batchSize size: Int = 256 << 10,
        onProgress progress: (Int) -> Void = { _ in },
        onBatch emit: (_ batch: DocumentHit, _ isLast: Bool) -> Bool
    ) -> Bool {
        let passes = unsafe document.withUnsafeBytes { unsafe passesFilter($0) }
        guard let passes else { return unsafe !document.withUnsafeBytes { unsafe hasHit($0) } }
        guard passes else { return true }
        var pending = PendingHits(collector: LineCollector(query), key: key, version: version)
        let shouldFinish = unsafe document.withUnsafeBytes { bytes in
            var lookahead = NULLookahead()
            var end = 0
            while end < bytes.count, pending.needsMoreLines(upTo: maxHits) {
                let next = unsafe bytes.lineFeed(
                    from: min(end + size, bytes.count) - 1, to: bytes.count)
                end = min(next + 1, bytes.count)
                // A NUL byte marks the document as binary. Stop streaming once one is near enough
                // to affect which of these lines are reported.
                if query.binary != .text,
                    let offset = unsafe lookahead.firstNUL(in: bytes, near: end, query)
                {
                    unsafe finish(&pending, bytes, firstNUL: offset)
                    return true
                }
                unsafe pending.collector.collect(
                    UnsafeRawBufferPointer(rebasing: bytes[..<end]), upTo: maxHits, &finder)
                guard pending.flush(to: emit) else { return false }
                progress(end)
            }
            return true
        }
        if shouldFinish { pending.end(to: emit) }
        return true
    }

    /// Finishes the search of a document that contains a NUL byte, applying the query's binary mode
    /// to the lines not yet emitted.
    private mutating func finish(
        _ pending: inout PendingHits, _ bytes: UnsafeRawBufferPointer, firstNUL offset: Int
    ) {
        if query.binary == .splitAtNUL {
            let lines = unsafe bytes.map { $0 == 0 ? 10 : $0 }
            unsafe lines.withUnsafeBytes {
                unsafe pending.collector.collect($0, upTo: maxHits, &finder)
            }
            if pending.needsMoreLines(upTo: maxHits) { pending.binaryOffset = offset }
            return
        }
        let start = unsafe cutoff(of: offset, in: bytes).searchedEnd
        unsafe pending.collector.collect(
            UnsafeRawBufferPointer(rebasing: bytes[..<start]), upTo: maxHits, &finder)
        guard pending.needsMoreLines(upTo: maxHits) else { return }
        pending.binaryOffset = offset
        guard query.binary == .report, pending.collector.hits == 0 else { return }
        let rest = unsafe UnsafeRawBufferPointer(rebasing: bytes[start...])
        pending.hasHitAfterNUL = unsafe hasHit(betweenNULsOf: rest)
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
private struct PendingHits {
    var collector: LineCollector
    let key: Key
    let version: Version
    var binaryOffset: Int?
    /// Whether there is a hit after a NUL byte. Only its existence is reported.
    var hasHitAfterNUL = false
    private var hasEmitted = false
    private var hits = 0
    private var matches = 0

    init(collector: LineCollector, key: Key, version: Version) {
        self.collector = collector
        self.key = key
        self.version = version
    }

    /// Returns whether more hit lines or context lines may follow.
    func needsMoreLines(upTo limit: Int) -> Bool {
        collector.hits < limit || collector.pendingContext > 0
    }

    /// Emits the collected lines, if any. Returns false if the consumer wants no more.
    mutating func flush(to emit: (DocumentHit, Bool) -> Bool) -> Bool {
        let batch = next()
        guard !batch.lines.isEmpty else { return true }
        hasEmitted = true
        return emit(batch, false)
    }

    mutating func end(to emit: (DocumentHit, Bool) -> Bool) {
        var batch = next()
        if hasHitAfterNUL { batch.matchingLines = 1 }
        guard hasEmitted || batch.matchingLines > 0 else { return }
        batch.binaryOffset = binaryOffset
        _ = emit(batch, true)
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
/// before the read that contains the NUL (see `BinaryDetectionCutoff`).
private struct NULLookahead {
    private static let step = 64 << 10

    /// The bytes before this offset contain no NUL.
    private var scannedEnd = 0
    /// An upper bound on the length of the lines before `scannedEnd`.
    private var maxLineLength = Self.step

    /// Returns the offset of the first NUL byte if it may affect the lines before `end`, and nil
    /// otherwise.
    mutating func firstNUL(
        in bytes: UnsafeRawBufferPointer, near end: Int, _ query: GrepQuery
    ) -> Int? {
        while scannedEnd < bytes.count, scannedEnd < end + margin(query) {
            let next = min(scannedEnd + Self.step, bytes.count)
            let nulOffset = unsafe bytes.first(of: 0, from: scannedEnd, to: next)
            if nulOffset < next { return nulOffset }
            scannedEnd = next
            let line = unsafe bytes.lineStart(
                of: scannedEnd, from: max(0, scannedEnd - 2 * maxLineLength))
            maxLineLength = max(maxLineLength, scannedEnd - line + Self.step)
        }
        return nil
    }

    /// Returns how many bytes ahead of the search to check for a NUL byte. This covers one read
    /// into ripgrep's buffer, which doubles until it holds a line and the context lines before it.
    private func margin(_ query: GrepQuery) -> Int {
        let context = max(query.contextBefore, query.contextAfter)
        return Self.step + 2 * (min(context, 1 << 20) + 3) * maxLineLength
    }
}
