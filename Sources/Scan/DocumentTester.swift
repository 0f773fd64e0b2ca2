package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineSearch

/// Runs the search of a job on one value that is not in a snapshot.
package struct DocumentTester {
    private let query: GrepQuery
    private let selector: DocumentSelector
    private var matcher: LineMatcher
    private let tagReader: TagViewReader?

    /// The limit on the work for one value, which is about that of scanning 32 MiB.
    private static let maxPolls = 512

    package init(_ query: GrepQuery) throws(PatternError) {
        self.query = query
        selector = DocumentSelector(query)
        matcher = try LineMatcher(query)
        tagReader = TagViewReader(query)
    }

    /// Tests a value as if it had just been written.
    package mutating func verdict(on test: Retest) -> Retest.Verdict {
        let isAdmitted = test.key.withUnsafeBytes {
            selector.admits(key: $0, contentType: test.type, written: test.now)
        }
        guard isAdmitted else { return .noMatch }
        let readsElements = test.type.isCollection && query.selectsByContent
        if readsElements, test.type.isChunked { return .undecided }
        var polls = 0
        matcher.shouldStop = {
            polls += 1
            return polls > Self.maxPolls
        }
        defer {
            matcher.shouldStop = nil
            matcher.trimBuffers()
        }
        var hits = HitList()
        if readsElements {
            var locator = RecordLocator([])
            let reader = CollectionReader(GrepvineKey(test.key), test.type, text: test.bytes)
            var search = CollectionSearch(reader, query, at: test.now, isExcerpt: test.isExcerpt)
            _ = search.run(&matcher, &locator, candidates: nil, into: &hits)
        } else {
            let viewed = test.bytes.withUnsafeBytes { tagReader?.bytes(of: $0) }
            test.key.withUnsafeBytes { key in
                (viewed ?? test.bytes).withUnsafeBytes {
                    _ = matcher.search(value: $0, key: key, version: .zero, after: nil, into: &hits)
                }
            }
        }
        guard !matcher.isStopped else { return .undecided }
        guard let hit = hits.first, hit.matchingLines > 0 else { return .noMatch }
        return .selects(DocumentSelection(hit))
    }
}
