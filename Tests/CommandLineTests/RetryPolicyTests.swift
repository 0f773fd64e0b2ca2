import GrepvineDistCore
import Testing

@testable import GrepvineTools

@Suite("Retries of the command line")
struct RetryPolicyTests {
    @Test(
        "the last failure is definite only if every attempt's was",
        arguments: [false, true], [false, true])
    func outcome(isFirstDefinite: Bool, countsAttempts: Bool) async {
        var failures = [
            GrepvineError(.timedOut, "no reply", isDefinite: isFirstDefinite),
            .notApplied(.unavailable, "no quorum"), .notApplied(.permissionDenied, "revoked"),
        ]
        func attempt() async throws(GrepvineError) { throw failures.removeFirst() }
        let failure = await #expect(throws: GrepvineError.self) {
            if countsAttempts {
                try await RetryPolicy.run(attempts: 3, while: { _ in true }, attempt)
            } else {
                try await RetryPolicy(limit: .seconds(600)).run(attempt)
            }
        }
        #expect(failure?.code == .permissionDenied && failure?.isDefinite == isFirstDefinite)
    }
}
