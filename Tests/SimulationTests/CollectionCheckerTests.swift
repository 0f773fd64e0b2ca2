import GrepvineSimulation
import Testing

@Suite("Checker of collection histories")
struct CollectionCheckerTests {
    /// An operation that completes before the next one starts. Each history begins with the
    /// acknowledged elements 0, 1 and 2.
    enum Step: Sendable {
        case add(wasApplied: Bool?)
        case remove([Int])
        case removeWithoutReply(limit: Int?)
        case read([Int])
        case flush
    }

    static let histories: [([Step], String?)] = [
        ([.remove([1]), .read([2, 0])], nil),
        ([.read([0, 2])], "lacks the elements [1]"),
        ([.read([0, 1, 1, 2])], "duplicate or unknown"),
        ([.read([0, 1, 2, 3])], "duplicate or unknown"),
        ([.remove([1]), .remove([1])], "removed twice"),
        ([.remove([1]), .read([0, 1, 2])], "removed elements [1]"),
        ([.removeWithoutReply(limit: 1), .read([0, 1])], nil),
        ([.removeWithoutReply(limit: 1), .read([0])], "at most 1"),
        ([.removeWithoutReply(limit: nil), .read([])], nil),
        ([.read([]), .removeWithoutReply(limit: nil)], "at most 0"),
        ([.add(wasApplied: nil), .read([0, 1, 2]), .read([0, 1, 2, 3])], nil),
        (
            [.add(wasApplied: nil), .read([0, 1, 2, 3]), .read([0, 1, 2])], "lacks the elements [3]"
        ),
        ([.add(wasApplied: false), .read([0, 1, 2, 3])], "although adding them failed"),
        ([.flush, .add(wasApplied: true), .read([3])], nil),
        ([.flush, .read([2])], "removed elements [2]"),
        ([.flush, .add(wasApplied: true), .read([])], "lacks the elements [3]"),
    ]

    @Test("the checker reports exactly the anomaly that a history has", arguments: histories)
    func reportsAnomaly(_ steps: [Step], _ anomaly: String?) {
        var checker = CollectionChecker()
        checker.endAdd(checker.beginAdd(3), wasApplied: true)
        for step in steps { Self.record(step, in: &checker) }
        let violations = checker.violations()
        #expect(violations.count == (anomaly == nil ? 0 : 1), "\(violations)")
        if let anomaly { #expect(violations.first?.contains(anomaly) == true, "\(violations)") }
    }

    private static func record(_ step: Step, in checker: inout CollectionChecker) {
        switch step {
        case .add(let wasApplied):
            let elements = checker.beginAdd(1)
            if let wasApplied { checker.endAdd(elements, wasApplied: wasApplied) }
        case .remove(let found): checker.endRemoval(checker.beginRemoval(limit: nil), found: found)
        case .removeWithoutReply(let limit): _ = checker.beginRemoval(limit: limit)
        case .read(let found): checker.endRead(checker.beginRead(), found: found)
        case .flush:
            checker.beginFlush()
            checker.endFlush()
        }
    }
}
