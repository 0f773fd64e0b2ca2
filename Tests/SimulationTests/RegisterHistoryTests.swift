import GrepvineSimulation
import TestSupport
import Testing

@Suite("The register linearizability checker", .long)
struct RegisterHistoryTests {
    /// A history and its expected verdict. In `order`, a letter's first occurrence starts that call
    /// and its second ends it.
    private struct HistoryCase {
        let name: String
        let calls: [Character: LinearizabilityChecker.Effect]
        let order: String
        /// Calls that never got a reply.
        var unknownOutcomes: Set<Character> = []
        var pipelined = false
        let firstViolation: Character?
    }

    private static let first = Int(("a" as Character).asciiValue ?? 0)

    private static func number(_ call: Character) -> Int { Int(call.asciiValue ?? 0) - first }

    private static let cases = [
        HistoryCase(
            name: "a value that was written is read until it is deleted",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(nil)],
            order: "aabbccdd", firstViolation: nil),
        HistoryCase(
            name: "a deleted value reappears",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(0)],
            order: "aabbccdd", firstViolation: "d"),
        HistoryCase(
            name: "a deleted value reappears while its write is still pending",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(0)],
            order: "abbccdda", firstViolation: "d"),
        HistoryCase(
            name: "concurrent calls may take effect in any order",
            calls: ["a": .write(0), "b": .write(1), "c": .read(1), "d": .read(0)],
            order: "abcdabcd", firstViolation: nil),
        HistoryCase(
            name: "a write of unknown outcome may take effect late",
            calls: ["a": .write(0), "b": .read(nil), "c": .read(0)], order: "abbcc",
            unknownOutcomes: ["a"],
            firstViolation: nil),
        HistoryCase(
            name: "a write of unknown outcome takes effect at most once",
            calls: ["a": .write(0), "b": .read(0), "c": .write(1), "d": .read(1), "e": .read(0)],
            order: "abbccddee", unknownOutcomes: ["a"], firstViolation: "e"),
        HistoryCase(
            name: "a delete of unknown outcome may take effect late",
            calls: ["a": .write(0), "b": .write(nil), "c": .read(0), "d": .read(nil)],
            order: "aabccdd", unknownOutcomes: ["b"], firstViolation: nil),
        HistoryCase(
            name: "pipelined calls take effect in order",
            calls: ["a": .write(nil), "b": .write(1), "c": .read(nil)], order: "ababcc",
            pipelined: true, firstViolation: "c"),
    ]

    @Test("the checker reports exactly the first non-linearizable call", arguments: 0..<cases.count)
    func findsFirstViolation(_ index: Int) {
        let testCase = Self.cases[index]
        var history = LinearizabilityChecker()
        var open: Set<Character> = []
        for (moment, call) in testCase.order.enumerated() {
            guard let effect = testCase.calls[call] else { continue }
            let number = Self.number(call)
            if open.insert(call).inserted {
                var begun: LinearizabilityChecker.Effect?
                if case .write = effect { begun = effect }
                history.begin(
                    number, begun, at: moment * 2,
                    after: testCase.pipelined && number > 0 ? number - 1 : nil)
            } else if !testCase.unknownOutcomes.contains(call) {
                history.end(number, effect, at: moment * 2)
            }
        }
        #expect(
            history.firstNonlinearizableCall() == testCase.firstViolation.map(Self.number),
            "\(testCase.name)"
        )
    }
}
