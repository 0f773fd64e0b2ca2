import GrepvineDistCore
import GrepvineSearch
import Testing

@testable import GrepvineScan
@testable import GrepvineStorage
@testable import NodeTestSupport

@Suite("Searching compressed records")
struct CompressedSearchTests {
    private static let keys: [GrepvineKey] = [
        "small", "large", "encoded", "escaped", "set", "list",
    ]
    private static let filler = String(repeating: "hay ", count: 25)

    private static func fixture(compresses: Bool) -> ChangeMatchFixture {
        let fixture = ChangeMatchFixture(compresses: compresses)
        let lines: [String] = (0..<700).map { "\(filler)\($0 % 300 == 7 ? "needle" : "") \($0)" }
        fixture.store([["SADD", "set", lines[7]], ["RPUSH", "list"] + Array(lines[..<20])])
        let stored = fixture.stored
        stored.set("small", Array(lines[7].utf8))
        stored.set("large", Array(lines.joined(separator: "\n").utf8))
        stored.set("encoded", ValueEncoding.base64.encode(lines[..<9].joined(separator: "\n")))
        stored.set("escaped", Array(#"{"text":"\#(filler) Zo\u00eb"}"#.utf8))
        for number in 0..<100 {
            stored.set(GrepvineKey("other\(number)"), Array(lines[number].utf8))
        }
        stored.compressAll()
        if compresses { stored.indexEverySegment(blockSize: 512) }
        return fixture
    }

    private static var queries: [GrepQuery] {
        var queries = [GrepQuery](repeating: GrepQuery("needle"), count: 4)
        queries[0].contextBefore = 1
        queries[1].output = .lineCounts
        queries[2].output = .keys
        queries[2].binary = .skip
        queries[3].output = .keysWithoutMatch
        return queries + [GrepQuery("Zoë"), GrepQuery.listingKeys()]
    }

    @Test("compression changes neither the hits nor the bytes that a budget counts")
    func sameResults() throws {
        let plain = Self.fixture(compresses: false)
        let packed = Self.fixture(compresses: true)
        for key in Self.keys.dropLast() {
            let isCompressed = packed.stored.store.find(key)?.isCompressed
            #expect(isCompressed == true, "\(key)")
        }
        for query in Self.queries {
            let expected = try SearchFixture.run(query, plain.stored.snapshot(withIndex: false))
            let scan = try SearchFixture.run(query, packed.stored.snapshot(withIndex: false))
            let indexed = try SearchFixture.run(query, packed.stored.snapshot(withIndex: true))
            #expect(!expected.hits.isEmpty)
            #expect(scan.hits == expected.hits)
            #expect(indexed.hits == expected.hits)
            #expect(scan.work.scannedBytes == expected.work.scannedBytes)
            guard query.requiresMatchingLine else { continue }
            #expect(indexed.work.scannedBytes < scan.work.scannedBytes / 2)
        }
        let followed = [plain, packed].map { fixture -> [GrepHit] in
            fixture.follow(Self.queries)
            let outcomes = fixture.run(fixture.task(Self.keys, for: Self.queries.indices))
            return outcomes.sorted { $0.follower < $1.follower }.flatMap { Array($0.hits) }
        }
        #expect(!followed[0].isEmpty)
        #expect(followed[0] == followed[1])
    }

    @Test("a value that cannot be decompressed fails only the searches that need it")
    func corruptValue() throws {
        let fixture = Self.fixture(compresses: true)
        let found = fixture.stored.store.find("small")
        let record = try #require(found)
        // Changes the id of the dictionary.
        UnsafeMutableRawBufferPointer(mutating: record.storedValue)[4] ^= 1
        func state(_ query: GrepQuery, withIndex: Bool) throws -> SearchState {
            try SearchFixture.report(query, fixture.stored.snapshot(withIndex: withIndex)).last
                .state
        }
        for withIndex in [false, true] {
            #expect(try state(GrepQuery("needle"), withIndex: withIndex) == .unavailable)
            #expect(try state(GrepQuery.listingKeys(), withIndex: withIndex) == .complete)
        }
        #expect(try state(GrepQuery("absent"), withIndex: true) == .complete)
        fixture.follow([GrepQuery("needle")])
        let notices = fixture.run(fixture.task(["small"], for: 0..<1)).flatMap(\.unsearched)
        #expect(notices.map(\.reason) == [.unreadable])
    }
}
