import GrepvineDistCore
import TestSupport
import Testing

@testable import Grepvine

@Suite("The queue of calls that wait to be sent")
struct CallQueueTests {
    @Test("calls leave in order, whichever are removed in between", arguments: 1...20)
    func model(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        var queue = CallQueue()
        var expected: [(ticket: CallQueue.Ticket, call: PendingCall)] = []
        var tickets: [CallQueue.Ticket] = []
        for _ in 0..<500 {
            switch Int.random(in: 0..<100, using: &random) {
            case ..<55:
                let call = PendingCall(.topology, to: .connection(1), timeout: .zero, at: .start)
                expected.append((queue.append(call), call))
                tickets.append(expected[expected.count - 1].ticket)
            case ..<80:
                // The ticket may be that of a call which has already left.
                guard let ticket = tickets.suffix(30).randomElement(using: &random) else {
                    continue
                }
                queue.remove(ticket)
                expected.removeAll { $0.ticket == ticket }
            case ..<99:
                #expect(queue.popFirst() === expected.first?.call)
                expected = Array(expected.dropFirst())
            default:
                #expect(queue.takeAll().count == expected.count)
                expected = []
            }
            #expect(queue.count == expected.count)
            #expect(
                queue.all.map(ObjectIdentifier.init) == expected.map { ObjectIdentifier($0.call) })
        }
    }
}
