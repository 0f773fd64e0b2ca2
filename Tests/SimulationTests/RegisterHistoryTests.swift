import GrepvineSimulation
import Testing

@Suite("The checker of values")
struct RegisterHistoryTests {
    /// Letters are calls that begin in this order; the same letter again ends the call.
    private struct Story {
        let name: String
        let calls: [Character: RegisterHistory.Effect]
        let order: String
        /// Calls whose end nobody heard.
        var unheard: Set<Character> = []
        var pipelined = false
        let firstWrong: Character?
    }

    private static let first = Int(("a" as Character).asciiValue ?? 0)

    private static func number(_ call: Character) -> Int { Int(call.asciiValue ?? 0) - first }

    private static let stories = [
        Story(
            name: "a value that was written is read until it is deleted",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(nil)],
            order: "aabbccdd", firstWrong: nil),
        Story(
            name: "a deleted value comes back",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(0)],
            order: "aabbccdd", firstWrong: "d"),
        Story(
            name: "the same, when its writer still waits: a second effect of one write",
            calls: ["a": .write(0), "b": .read(0), "c": .write(nil), "d": .read(0)],
            order: "abbccdda", firstWrong: "d"),
        Story(
            name: "calls at the same time may have happened in any order",
            calls: ["a": .write(0), "b": .write(1), "c": .read(1), "d": .read(0)],
            order: "abcdabcd", firstWrong: nil),
        Story(
            name: "a write of which nobody knows may happen late",
            calls: ["a": .write(0), "b": .read(nil), "c": .read(0)], order: "abbcc", unheard: ["a"],
            firstWrong: nil),
        Story(
            name: "but only once",
            calls: ["a": .write(0), "b": .read(0), "c": .write(1), "d": .read(1), "e": .read(0)],
            order: "abbccddee", unheard: ["a"], firstWrong: "e"),
        Story(
            name: "and so may a delete",
            calls: ["a": .write(0), "b": .write(nil), "c": .read(0), "d": .read(nil)],
            order: "aabccdd", unheard: ["b"], firstWrong: nil),
        Story(
            name: "a pipeline takes effect in its order",
            calls: ["a": .write(nil), "b": .write(1), "c": .read(nil)], order: "ababcc",
            pipelined: true, firstWrong: "c"),
    ]

    @Test("finds the call that no order explains, and no other", arguments: 0..<stories.count)
    func judge(_ index: Int) {
        let story = Self.stories[index]
        var history = RegisterHistory()
        var open: Set<Character> = []
        for (moment, call) in story.order.enumerated() {
            guard let effect = story.calls[call] else { continue }
            let number = Self.number(call)
            if open.insert(call).inserted {
                var begun: RegisterHistory.Effect?
                if case .write = effect { begun = effect }
                history.begin(
                    number, begun, at: moment * 2,
                    after: story.pipelined && number > 0 ? number - 1 : nil)
            } else if !story.unheard.contains(call) {
                history.end(number, effect, at: moment * 2)
            }
        }
        #expect(
            history.firstNonlinearizableCall() == story.firstWrong.map(Self.number), "\(story.name)"
        )
    }
}
