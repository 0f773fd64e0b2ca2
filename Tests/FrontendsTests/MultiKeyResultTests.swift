import GrepvineDistCore
import Testing

@testable import GrepvineFrontends

@Suite("Errors of multi-key commands")
struct MultiKeyResultTests {
    private static let rejected = Response.failure(
        GrepvineError(.overloaded, cause: "full", outcome: .notApplied))
    private static let uncertain = Response.failure(
        GrepvineError(.timedOut, cause: "late", outcome: .unknown))
    private static let written = Response.written(
        GrepvineWriteReceipt(version: .zero, acks: 1, owners: 1, existed: false))

    private func error(_ responses: Response...) -> String? {
        var result = MultiKeyResult()
        for response in responses { result.add(.response(response)) }
        return result.error
    }

    @Test("the error says that nothing was written only if that holds for every key")
    func outcome() {
        let partial = "; some keys may have been changed"
        #expect(error(Self.written, Self.written) == nil)
        #expect(error(Self.rejected, Self.rejected) == "OOM full; nothing was written")
        #expect(
            error(Self.written, Self.rejected) == "INDETERMINATE 1 of 2 keys failed: full" + partial
        )
        #expect(
            error(Self.rejected, Self.uncertain) == "INDETERMINATE 2 of 2 keys failed: full"
                + partial)
    }
}
