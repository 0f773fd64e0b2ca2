import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The compressor")
struct CompressorTests {
    private let test = TestStore.compressing()
    private let records = (0..<200).map { Record.sample($0) }
    private var compressor: Compressor { test.store.compressor }

    private func nextJob() throws -> CompressionJob {
        let job = compressor.nextJob(in: &test.store)
        return try #require(job)
    }

    @Test("a probe precedes the first batch, and only applying a batch changes the store")
    func probeThenBatch() throws {
        test.write(records)
        let probe = try nextJob()
        guard case .probe = probe.work else {
            Issue.record("the first job is no probe")
            return
        }
        compressor.apply(probe.run(), to: &test.store)
        let result = try nextJob().run()
        #expect(test.compression.values == 0)
        compressor.apply(result, to: &test.store)
        #expect(test.compression.values > 0)
        #expect(test.snapshot().records.byKey == records.byKey)
    }

    @Test("a batch does not bring back the values that were overwritten while it ran")
    func overwritten() throws {
        test.write(records)
        compressor.apply(try nextJob().run(), to: &test.store)
        let result = try nextJob().run()
        let newer = (0..<200).map { Record.sample($0, generation: 2) }
        test.write(newer)
        compressor.apply(result, to: &test.store)
        #expect(!result.offsets.isEmpty)
        #expect(test.compression.values == 0)
        #expect(test.snapshot().records.byKey == newer.byKey)
    }
}
