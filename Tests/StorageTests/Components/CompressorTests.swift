import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The compressor")
struct CompressorTests {
    private let test = TestStore.compressing()
    private let records = (0..<200).map { Record.sample($0) }
    private var compressor: Compressor { test.store.compressor }

    private func nextJob() throws -> CompressionJob {
        let job = compressor.nextJob(in: &test.store.table, test.store.compressionConditions)
        return try #require(job)
    }

    @discardableResult
    private func apply(_ result: CompressionJob.Result) -> Int? {
        compressor.apply(result, to: &test.store.table, test.store.compressionConditions)
    }

    @Test("a probe precedes the first batch, and only applying a batch changes the store")
    func probeThenBatch() throws {
        test.write(records)
        let probe = try nextJob()
        guard case .probe = probe.work else {
            Issue.record("the first job is no probe")
            return
        }
        #expect(apply(probe.run()) == nil)
        let result = try nextJob().run()
        #expect(test.compression.values == 0)
        let freed = try #require(apply(result))
        #expect(freed > 0 && freed == test.statistics.deadBytes)
        #expect(test.compression.values > 0)
        #expect(test.snapshot().records.byKey == records.byKey)
    }

    @Test("a batch does not bring back the values that were overwritten while it ran")
    func overwritten() throws {
        test.write(records)
        apply(try nextJob().run())
        let result = try nextJob().run()
        let newer = (0..<200).map { Record.sample($0, generation: 2) }
        test.write(newer)
        apply(result)
        #expect(!result.offsets.isEmpty)
        #expect(test.compression.values == 0)
        #expect(test.snapshot().records.byKey == newer.byKey)
    }
}
