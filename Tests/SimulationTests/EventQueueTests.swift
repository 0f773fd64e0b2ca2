import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("The simulator's event queue", .long)
struct EventQueueTests {
    @Test("events are ordered by time, and ties by insertion order")
    func order() {
        var random = SeededGenerator(testSeed: 3)
        var queue = EventQueue<Int>()
        var expected: [(time: Int64, event: Int)] = []
        for event in 0..<2000 {
            let time = Int64.random(in: 0..<50, using: &random)
            queue.add(event, at: time)
            expected.append((time, event))
        }
        expected.sort { ($0.time, $0.event) < ($1.time, $1.event) }
        var taken: [Int] = []
        while let (_, event) = queue.next() { taken.append(event) }
        #expect(taken == expected.map(\.event))
        #expect(queue.count == 0)
    }
}
