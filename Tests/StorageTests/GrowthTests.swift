import CLinux
import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Store growth")
struct GrowthTests {
    @Test("each huge page of a segment is announced once, before a record reaches it")
    func upcomingPages() throws {
        var table = SegmentTable(maxSegmentSize: 16 << 20, firstSegmentSize: 16 << 20)
        var announced: [UInt] = []
        for _ in 0..<16_000 {
            let appended = table.append(1000)
            let start = table.bases.pointer(try #require(appended))
            guard let page = table.takeUpcomingPage() else { continue }
            #expect(page.address > UInt(bitPattern: start) + 1000)
            #expect(
                page.address == announced.last.map { $0 + HugePageToPrefault.size } ?? page.address)
            announced.append(page.address)
        }
        #expect((7...8).contains(announced.count))
    }

    @Test("the unused tail of a reused segment is released and its records stay intact")
    func unusedTail() throws {
        var table = SegmentTable(maxSegmentSize: 16 << 20, firstSegmentSize: 16 << 20)
        let appended = table.append(1000)
        let start = table.bases.pointer(try #require(appended))
        start.initializeMemory(as: UInt8.self, repeating: 7, count: 15 << 20)
        for _ in 0..<60 { table.releaseIdleSpare() }
        #expect(grepvine_is_resident(start + (4 << 20), 1) == 0)
        #expect(start.load(fromByteOffset: 999, as: UInt8.self) == 7)
        table.removeAll()
    }

    @Test("the store tracks whether it has large records across overwrites")
    func largeRecords() {
        let test = TestStore()
        let known = [100, 5000, 6000, 100].enumerated().map { number, size in
            let value = [UInt8](repeating: 1, count: size)
            test.merge(
                Record(key: GrepvineKey("k"), version: .at(UInt64(number + 1)), value: value))
            return test.store.hasLargeRecords
        }
        #expect(known == [false, true, true, false])
    }
}
