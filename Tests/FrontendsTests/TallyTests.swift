import GrepvineDistCore
import Testing

@testable import GrepvineFrontends

@Suite("The error of a command on several keys")
struct TallyTests {
    private static let rejected = Response.failure(
        Failure(.overloaded, cause: "full", outcome: .notApplied))
    private static let uncertain = Response.failure(
        Failure(.timedOut, cause: "late", outcome: .unknown))
    private static let written = Response.written(
        WriteReceipt(version: .zero, acks: 1, owners: 1, existed: false))

    private func error(_ responses: Response...) -> String? {
        var tally = MultiKeyResult()
        for response in responses { tally.add(.response(response)) }
        return tally.error
    }

    @Test("it says that nothing was written only if that holds for every key")
    func outcome() {
        let partial = "; some keys may have been changed"
        #expect(error(Self.written, Self.written) == nil)
        #expect(error(Self.rejected, Self.rejected) == "OOM full; nothing was written")
        #expect(error(Self.written, Self.rejected) == "OOM 1 of 2 keys failed: full" + partial)
        #expect(error(Self.rejected, Self.uncertain) == "OOM 2 of 2 keys failed: full" + partial)
    }
}
