/// Checks something that only a bug in Grepvine can make false, in every kind of build.
///
/// What a peer, a client or a timer can cause needs a guard instead (docs/internals/rules.md).
///
/// - Parameters:
///   - rule: The label of the rule that the condition stands for, such as `"C2"`.
///   - claim: What must be true, with the values that show why it is not.
@inline(__always)
package func invariant(
    _ condition: Bool, rule: StaticString? = nil, _ claim: @autoclosure () -> String,
    file: StaticString = #fileID, line: UInt = #line
) {
    if _slowPath(!condition) { Invariants.report(claim(), rule: rule, file: file, line: line) }
}

/// Like `invariant`, for a condition that is evaluated only if `Invariants.checksAll` is set.
/// It must have no side effects.
@inline(__always)
package func costlyInvariant(
    _ condition: @autoclosure () -> Bool, rule: StaticString? = nil,
    _ claim: @autoclosure () -> String, file: StaticString = #fileID, line: UInt = #line
) {
    guard _slowPath(Invariants.checksAll) else { return }
    invariant(condition(), rule: rule, claim(), file: file, line: line)
}

/// Stops the process where a broken invariant leaves no way to continue, as in a `guard`.
@inline(never)
package func invariantFailure(
    rule: StaticString? = nil, _ claim: String, file: StaticString = #fileID, line: UInt = #line
) -> Never {
    // Unlike `preconditionFailure`, this prints its message in an optimised build too.
    fatalError(Invariants.describe(claim, rule: rule), file: file, line: line)
}

/// Decides which invariants are checked, and what happens when one is broken.
package enum Invariants {
    /// Whether `costlyInvariant` evaluates its condition in this process. The simulator and
    /// `--check-invariants` set it once, before they start a node, so no lock is needed.
    @safe package nonisolated(unsafe) static var checksAll = _isDebugAssertConfiguration()

    private static let observer = TaskLocal<Observer?>(wrappedValue: nil)

    // Sendable: `observing` is synchronous, so only its own thread calls the closure.
    private struct Observer: @unchecked Sendable {
        let run: String?
        let record: (String) -> Void
    }

    /// Runs `body`, and passes its broken invariants to `record` instead of stopping the process.
    /// The simulator can then name the seed, and test its checkers against a planted bug.
    ///
    /// - Parameter run: A name such as "seed 17". It opens each message, also that of an
    ///   `invariantFailure`, which stops the process all the same.
    package static func observing<Result>(
        _ record: @escaping (String) -> Void, in run: String? = nil,
        during body: () throws -> Result
    ) rethrows -> Result {
        try observer.withValue(Observer(run: run, record: record), operation: body)
    }

    @inline(never)
    static func report(_ claim: String, rule: StaticString?, file: StaticString, line: UInt) {
        guard let observer = observer.get() else {
            invariantFailure(rule: rule, claim, file: file, line: line)
        }
        observer.record("\(describe(claim, rule: rule)) (\(file):\(line))")
    }

    fileprivate static func describe(_ claim: String, rule: StaticString?) -> String {
        let run = observer.get()?.run.map { "\($0): " } ?? ""
        return run + (rule.map { "rule \($0) is broken: " } ?? "an invariant is broken: ") + claim
    }
}
