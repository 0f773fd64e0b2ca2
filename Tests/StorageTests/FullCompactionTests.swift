import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Full compaction")
struct FullCompactionTests {
    private let log = InMemorySegmentLog()

    private func compact(_ test: TestStore, afterEachSlice body: (Int) -> Void = { _ in }) {
        let hasBegun = test.store.beginFullCompaction()
        for slice in 0..<2000 where test.store.bytesAwaitingFullCompaction > 0 {
            _ = test.store.continueFullCompaction(budget: 8 << 10)
            log.write(&test.store)
            body(slice)
        }
        let left = test.store.bytesAwaitingFullCompaction + test.store.endFullCompaction()
        #expect(hasBegun && left == 0)
        for serial in test.store.takeFreed() { log.files[serial] = nil }
    }

    @Test("no file keeps an overwritten value, and a crash at any point loses nothing")
    func dictionaries() {
        let test = TestStore.compressing(log: log)
        let old = Record.documents(0..<100).enumerated().map {
            $0 % 2 == 0 ? $1 : Record.documents($0..<$0 + 1, topic: 2)[0]
        }
        test.write(old)
        test.compressAll()
        let records = old.enumerated().map {
            $0 % 2 == 0 ? $1 : Record(key: $1.key, version: .at(2), value: [1])
        }
        test.write(records.filter { $0.value == [1] })
        func hasSecret(_ serial: UInt64) -> Bool {
            log.files[serial]?.firstRange(of: old[1].value[500..<520]) != nil
        }
        #expect(test.dictionaryFiles.contains(where: hasSecret))
        func restart() {
            let next = TestStore.compressing(.off, log: InMemorySegmentLog())
            for file in next.store.adoptDictionaries(from: log.segments()) {
                _ = next.store.adopt(file, dead: DeadRecordBitmap())
            }
            next.expectContents(records)
        }
        // Later passes train the same dictionary again.
        for _ in 0..<3 {
            compact(test) { _ in restart() }
            #expect(!log.files.keys.contains(where: hasSecret))
            #expect(test.compression.savedBytes > 40_000)
            test.expectContents(records)
            restart()
        }
    }

    @Test(
        "spilled records are rewritten within the memory limit, under writes", .long,
        arguments: [CompressionMode.off, .always])
    func spilled(mode: CompressionMode) {
        var random = SeededGenerator(testSeed: 1)
        let test = TestStore.compressing(mode, limit: 2 << 20, log: log)
        var records = Record.documents(0..<3000).map { $0.addingNoise(800, &random) }
        test.write(records)
        #expect(test.statistics.coldBytes > 0)
        let files = Set(log.files.keys)
        compact(test) { slice in
            records[slice].version = .at(2)
            test.write([records[slice]])
            #expect(test.statistics.allocatedBytes <= 2 << 20)
        }
        #expect(files.isDisjoint(with: log.files.keys))
        test.expectContents(records)
    }

    @Test(
        "a full store keeps its values and stays near its size", .long,
        arguments: [CompressionMode.off, .always])
    func fullMemory(mode: CompressionMode) {
        var random = SeededGenerator(testSeed: 1)
        let test = TestStore.compressing(mode, limit: 2 << 20)
        let records = Record.documents(0..<4000).map { $0.addingNoise(400, &random) }
            .filter { test.merge($0) == .accepted }
        #expect(records.count < 4000)
        let before = test.statistics.liveBytes
        compact(test)
        #expect(test.statistics.deadBytes == 0 && test.statistics.liveBytes < before / 10 * 11)
        test.expectContents(records)
    }
}
