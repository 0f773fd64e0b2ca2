import GrepvineSimulation
import TestSupport
import Testing

@Suite("The queue checker", .long)
struct QueueHistoryTests {
    @Test("a history in which each acknowledged job appears exactly once is valid")
    func validHistory() {
        var history = QueueChecker()
        let jobs = (0..<4).map { _ in history.beginEnqueue() }
        for job in jobs.dropLast() { history.endEnqueue(job, wasApplied: true) }
        let take = history.beginDequeue(2)
        history.endDequeue(take, found: [0])
        // The outcome of the last enqueue is unknown.
        #expect(history.violations(remaining: [1, 2]) == [])
        #expect(history.violations(remaining: [3, 1, 2]) == [])
        #expect(history.dequeuedCount == 1)
    }

    @Test("a duplicated, rejected or never enqueued job is a violation")
    func invalidHistories() {
        var history = QueueChecker()
        let first = history.beginEnqueue()
        let second = history.beginEnqueue()
        history.endEnqueue(first, wasApplied: true)
        history.endEnqueue(second, wasApplied: false)
        history.endDequeue(history.beginDequeue(1), found: [first])
        #expect(history.violations(remaining: [first]).count == 1)
        #expect(history.violations(remaining: [second]).count == 1)
        history.endDequeue(history.beginDequeue(1), found: [7])
        #expect(history.violations(remaining: []).count == 1)
    }

    @Test("a lost job is a violation unless a dequeue of unknown outcome explains it")
    func lost() {
        var history = QueueChecker()
        history.endEnqueue(history.beginEnqueue(), wasApplied: true)
        #expect(history.violations(remaining: []).count == 1)
        let take = history.beginDequeue(1)
        #expect(history.violations(remaining: []) == [])
        history.endDequeue(take, found: [])
        #expect(history.violations(remaining: []).count == 1)
    }
}
