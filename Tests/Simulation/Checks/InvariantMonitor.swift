import GrepvineDistCore

/// The first assertion that failed in a simulated run.
package struct BrokenInvariant: Sendable, CustomStringConvertible {
    /// The run, the rule, the claim and the place in the source.
    package let description: String
    /// Whether no checker had reported a violation yet.
    package let precedesCheckers: Bool

    /// A line for the report of a run that went on, because it had a planted bug.
    package var summary: String {
        "\(precedesCheckers ? "before any" : "after a") checker's verdict: \(description)"
    }
}

/// Runs simulated nodes with all assertions, and keeps the first that fails.
///
/// A broken invariant ends the run, unless a bug was planted. Then the run goes on and has no
/// violation yet, so that the checkers must find the bug on their own.
final class InvariantMonitor {
    private(set) var first: BrokenInvariant?
    /// Whether a checker has reported a violation.
    var hasVerdict: () -> Bool = { false }
    /// Receives the broken invariant that ends the run.
    var onViolation: (String) -> Void = { _ in }
    private let run: String
    private let hasPlantedBug: Bool
    private var isObserving = false

    // A debug build has the flag set already, and its other tests may be reading it.
    private static let enableCostlyChecks: Void = {
        if !Invariants.checksAll { Invariants.checksAll = true }
    }()

    /// - Parameter run: The name of the run in messages, such as "seed 17".
    init(run: String, hasPlantedBug: Bool) {
        Self.enableCostlyChecks
        self.run = run
        self.hasPlantedBug = hasPlantedBug
    }

    var hasEndedRun: Bool { first != nil && !hasPlantedBug }

    /// Runs code that calls nodes. Calls may be nested.
    func observing<Result>(_ body: () -> Result) -> Result {
        guard !isObserving else { return body() }
        isObserving = true
        defer { isObserving = false }
        return Invariants.observing(record, in: run, during: body)
    }

    private func record(_ message: String) {
        guard first == nil else { return }
        first = BrokenInvariant(description: message, precedesCheckers: !hasVerdict())
        if !hasPlantedBug { onViolation(message) }
    }
}
