import Testing

@testable import GrepvineDistCore

@Suite("The cause and outcome of a failure")
struct FailureOutcomeTests {
    @Test(
        "a new outcome replaces the old one and determines isDefinite",
        arguments: GrepvineError.Outcome.allCases, GrepvineError.Outcome.allCases)
    func replacement(old: GrepvineError.Outcome, new: GrepvineError.Outcome) {
        let cause = "no quorum (full: a; unreachable: b)"
        let failure = GrepvineError(.timedOut, cause: cause, outcome: old, version: .zero).with(
            new)
        #expect(failure == GrepvineError(.timedOut, cause: cause, outcome: new, version: .zero))
        #expect(failure.cause == cause)
        #expect(failure.outcome == new)
        #expect(failure.isDefinite == (new == .notApplied))
    }

    @Test(
        "an indefinite failure never claims that nothing happened",
        arguments: ["busy", "busy; nothing was written", "busy; nothing was sent"])
    func indefinite(message: String) {
        let failure = GrepvineError.notApplied(.overloaded, message).indefinite.indefinite
        #expect(failure.message == "busy; the write may have been applied")
        #expect(!failure.isDefinite)
    }

    @Test("a committed transaction stays committed when its failure is marked indefinite")
    func committed() {
        let failure = GrepvineError(.timedOut, cause: "no quorum", outcome: .committed)
        #expect(failure.indefinite == failure)
    }

    @Test("a write that fails only for lack of memory names the node and the limit")
    func memoryLimit() {
        let quorumFailure = QuorumFailure(
            code: .overloaded, level: .quorum, reached: 0, needed: 1, owners: 1,
            missing: [node(0)], isDefinite: true, version: .zero, outOfSpace: [node(0)])
        #expect(
            quorumFailure.failure { _ in "a" }.message
                == "node a reached its memory or disk limit (--max-memory); nothing was written")
    }
}
