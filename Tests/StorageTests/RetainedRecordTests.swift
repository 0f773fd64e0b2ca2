import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Records that are retained for a reply")
struct RetainedRecordTests {
    private let test = TestStore(segmentSize: 64 << 10)
    private let value = [UInt8](repeating: 1, count: 5000)

    private func write(_ byte: UInt8) {
        let bytes = [UInt8](repeating: byte, count: value.count)
        let record = Record(key: "k", version: .at(UInt64(byte)), value: bytes)
        #expect(test.merge(record) == .accepted)
    }

    @Test("a stored record is not copied, and survives overwrites and a flush")
    func stored() throws {
        write(1)
        let found = test.store.find("k")
        let stored = try #require(found)
        let retained = test.store.retain(stored)
        #expect(retained.view.start == stored.start)
        for byte: UInt8 in 2...100 { write(byte) }
        _ = test.store.flush(upTo: HybridTimestamp(rawValue: .max))
        #expect(Array(retained.view.value) == value)
        retained.releaseSegment()
        #expect(retained.view.start != stored.start)
        #expect(Array(retained.view.value) == value)
    }

    @Test("a record from elsewhere is copied, even if the store has its key")
    func foreign() {
        write(2)
        var bytes = Record(key: "k", version: .at(1), value: value).encoded()
        let retained = bytes.withUnsafeBytes {
            test.store.retain(RecordView(start: $0.baseAddress!))
        }
        bytes.withUnsafeMutableBytes { _ = $0.initializeMemory(as: UInt8.self, repeating: 0) }
        #expect(Array(retained.view.value) == value)
    }
}
