import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Compressed values in the log")
struct CompressedLogTests {
    private let log = InMemorySegmentLog()
    private let records = Record.documents(0..<100)

    private func compressedStore() -> TestStore {
        let test = TestStore.compressing(log: log)
        test.write(records)
        test.compressAll()
        #expect(test.compression.values == records.count)
        return test
    }

    private func checkpoint(_ test: TestStore) -> [UInt64: DeadRecordBitmap] {
        log.write(&test.store)
        for serial in test.store.takeFreed() { log.files[serial] = nil }
        let dead = test.store.deadRecords
        #expect(Set(dead.keys) == Set(log.files.keys))
        return dead
    }

    /// Restores the log into a store that does not compress.
    private func restart(dead: [UInt64: DeadRecordBitmap], isCorrupt: Bool = false) -> TestStore {
        let test = TestStore.compressing(.off, log: log)
        var result = SegmentRestoreResult()
        for file in test.store.adoptDictionaries(from: log.segments()) {
            result.formUnion(test.store.adopt(file, dead: dead[file.serial] ?? DeadRecordBitmap()))
        }
        #expect(result.corrupt.isEmpty != isCorrupt)
        return test
    }

    private func damage(copy: Int, in test: TestStore) {
        #expect(!test.dictionaryFiles.isEmpty)
        for serial in test.dictionaryFiles {
            let size = log.files[serial, default: []].count / 2
            log.files[serial, default: []][copy * size + size / 2] ^= 1
        }
    }

    @Test("a restart finds every value, before and after a checkpoint", arguments: [false, true])
    func survives(hasCheckpoint: Bool) {
        let test = compressedStore()
        let next = restart(dead: hasCheckpoint ? checkpoint(test) : [:])
        next.expectContents(records)
        if hasCheckpoint { #expect(next.compression == test.compression) }
    }

    @Test("a restart replaces a damaged copy of a dictionary", arguments: [[0, 1], [1, 0]])
    func oneCopyDamaged(order: [Int]) {
        var test = compressedStore()
        for copy in order {
            let dead = checkpoint(test)
            damage(copy: copy, in: test)
            test = restart(dead: dead)
            test.expectContents(records)
        }
    }

    @Test("the values of a lost dictionary are reported as corrupt, and can be repaired")
    func bothCopiesDamaged() {
        let test = compressedStore()
        let dead = checkpoint(test)
        for copy in 0..<2 { damage(copy: copy, in: test) }
        let next = restart(dead: dead, isCorrupt: true)
        next.expectContents([])
        next.write(records)
        next.expectContents(records)
    }

    @Test("removing all records deletes the dictionaries from the log")
    func flush() {
        let test = compressedStore()
        test.store.removeAll()
        _ = checkpoint(test)
        #expect(log.files.isEmpty)
    }

    @Test("a full disk leaves the values as they are")
    func fullDisk() {
        let test = TestStore.compressing(log: log)
        test.write(records)
        log.isFull = true
        test.compressAll()
        #expect(test.compression == CompressionStatistics())
        test.expectContents(records)
    }

    @Test("spilled values stay compressed and readable")
    func spilled() {
        let test = TestStore.compressing(.whenScarce, limit: 1 << 20, log: log)
        var generator = SeededGenerator(testSeed: 1)
        let large: [Record] = Record.documents(0..<2000).map { $0.addingNoise(400, &generator) }
        test.write(large)
        let stubs: [RecordView] = large.compactMap { test.store.find($0.key) }.filter(\.isStub)
        let compressed = stubs.filter(\.isCompressed).count
        #expect(compressed > 100)
        test.expectContents(large)
        restart(dead: checkpoint(test)).expectContents(large)
    }
}
