import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineScan
@testable import GrepvineStorage
@testable import NodeTestSupport

@Suite("Sweeping a segment")
struct SweepTests {
    /// About 2 MB of documents. A search sweeps only after its first 512 KiB.
    private static let count = 6000
    /// The number of documents from one group of matches to the next.
    private static let spacing = 300
    private static let needle = "size 12345678"
    private static let escaped = #"size 1234\u0035678"#

    private static func key(_ number: Int) -> GrepvineKey { GrepvineKey("k\(10_000 + number)") }

    /// Returns a document of fixed length. By default, the index admits it but it does not match.
    private static func document(_ text: String = "size 1234") -> [UInt8] {
        let hay = String(repeating: "hay ", count: 70).dropFirst(text.utf8.count)
        return Array(#"{"a":"\#(text)","b":"\#(hay)"}"#.utf8)
    }

    /// Stores the documents, and returns the keys of those that match.
    private static func populate(_ fixture: SearchFixture) -> [GrepvineKey] {
        let spellings: [[UInt8]] = [
            document(needle), document(#"\"size 12345678\""#), document(escaped),
            document(#"\"size 1234\\u0035678\""#), ValueEncoding.base64.encode(document(needle)),
        ]
        var matching: [GrepvineKey] = []
        for number in 0..<count {
            switch number % spacing {
            case 0, 3:
                let spelling = number % spacing == 0 ? number / spacing % spellings.count : 0
                fixture.set(key(number), spellings[spelling])
                matching.append(key(number))
            case 1:
                fixture.set(key(number), document(needle))
                fixture.delete(key(number))
            case 2: fixture.set(GrepvineKey("\"\(needle)\" \(number)"), document())
            case 10...15:
                // An expiry and a stamp each lengthen the record's header.
                let isMatch = number % 2 == 1
                let record = Record(
                    key: key(number),
                    version: GrepvineVersion(clock: .init(rawValue: 1), origin: 1),
                    expiry: number % spacing < 14 ? GrepvineTime(milliseconds: 1 << 44) : nil,
                    value: isMatch ? document(needle) : document(),
                    stamp: number % spacing < 12 ? 0 : .max)
                let outcome = fixture.store.merge(batch: [record])
                #expect(outcome == .accepted)
                if isMatch { matching.append(key(number)) }
            default: fixture.set(key(number), document())
            }
        }
        return matching
    }

    private static func expectHits(
        _ keys: [GrepvineKey], in snapshot: [SegmentSnapshot], isSwept: Bool = true
    ) throws {
        for pattern in ["size [0-9]{8}", #""size [0-9]{8}""#] {
            var query = GrepQuery(pattern)
            // Without an index, the first search notes the forms of the values.
            let first = try SearchFixture.run(query, snapshot)
            #expect(first.hits.map(\.key) == keys, "\(pattern)")
            let (hits, work) = try SearchFixture.run(query, snapshot)
            // A search with a byte budget never sweeps.
            query.maxBytes = 1 << 30
            let visited = try SearchFixture.run(query, snapshot)
            #expect(hits.map(\.key) == keys, "\(pattern)")
            #expect(hits == visited.hits, "\(pattern)")
            let skipped = Int(visited.work.documents) - Int(work.documents)
            if isSwept { #expect(skipped > spacing, "\(pattern)") }
        }
    }

    @Test("every spelling is found, but no key or deleted value", .long, arguments: [false, true])
    func spellings(compresses: Bool) throws {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 8192, compresses: compresses)
        let keys = Self.populate(fixture)
        if compresses { fixture.compressAll() }
        let hasCompressed = keys.contains { fixture.store.find($0)?.isCompressed == true }
        #expect(hasCompressed == compresses)
        fixture.indexAll()
        let isIndexed = fixture.attached > 0
        #expect(isIndexed || compresses)
        for withIndex in [false, true] {
            let snapshot = fixture.snapshot(withIndex: withIndex)
            try Self.expectHits(keys, in: snapshot, isSwept: !compresses)
        }
    }

    @Test("an escaped value that overwrites a plain one in a swept segment is found")
    func overwritten() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20)
        let plain = Self.document()
        for number in 0..<Self.count { fixture.set(Self.key(number), plain) }
        try Self.expectHits([], in: fixture.snapshot(withIndex: false))
        let keys = stride(from: 0, to: Self.count, by: 3 * Self.spacing).map(Self.key)
        for key in keys {
            let before = fixture.store.find(key)?.start
            fixture.set(key, Self.document(Self.escaped))
            let isInPlace = fixture.store.find(key)?.start == before
            #expect(isInPlace)
        }
        try Self.expectHits(keys, in: fixture.snapshot(withIndex: false))
    }

    @Test("the fast path for strings admits no internal record or collection")
    func stringTypes() {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 1), origin: 1)
        var bytes = Record(key: "k", version: version, value: [1]).encoded()
        // Unassigned types above the first special one take the general path.
        var isString = true
        for number in UInt8.min...UInt8.max {
            let type = GrepvineContentType(rawValue: number)
            if type.isHidden || type.isCollection || type == .metadataRecord { isString = false }
            bytes[RecordLayout.contentType] = number
            let isAdmitted = bytes.withUnsafeBytes {
                RecordView(start: $0.baseAddress!).isUncompressedString
            }
            #expect(isAdmitted == isString, "\(number)")
        }
    }
}
