import GrepvineTransport
import Testing

@testable import Grepvine

/// Tests that run each batch themselves. A batch that is not run stands for a blocked thread pool.
@Suite("Completion batches", .timeLimit(.minutes(5)))
struct CompletionBatchTests {
    private let submissions: Mailbox<PendingCall>
    private let deadline = Instant.start + CompletionBatch.maxDelay

    init() throws {
        submissions = try ClientEventLoop(GrepvineClientConfiguration(seeds: [])).submissions
    }

    private static func call() -> PendingCall {
        PendingCall(.members, to: .anyNode(first: nil), timeout: .seconds(1), at: .start)
    }

    private func complete(_ calls: [PendingCall], in batches: inout CompletionBatches)
        -> CompletionBatch?
    {
        let reply = PendingCall.Reply(result: .success(.members([])), connection: 7)
        for call in calls { call.finish(with: reply) }
        var completed = calls
        return batches.resume(&completed, submissions, at: .start)
    }

    private func begin(in batches: inout CompletionBatches) throws -> CompletionBatch {
        let batch = complete([Self.call(), Self.call()], in: &batches)
        return try #require(batch)
    }

    private func submit(_ count: Int) {
        for _ in 0..<count { #expect(submissions.post(Self.call())) }
    }

    /// Returns the number of calls that the event loop would find, or nil if it is not woken.
    private func drainIfWoken() throws -> Int? {
        let poller = try Poller(capacity: 1)
        try poller.add(submissions.wakeup.descriptor, token: 0, interest: .read)
        guard try poller.wait(timeout: .zero) == 1 else { return nil }
        submissions.wakeup.clear()
        var calls: [PendingCall] = []
        submissions.drain(into: &calls)
        return calls.count
    }

    @Test("the next calls of callers that were resumed together wake the event loop once")
    func together() async throws {
        var batches = CompletionBatches()
        let calls = [Self.call(), Self.call(), Self.call()]
        let batch = complete(calls, in: &batches)
        submit(3)
        #expect(try drainIfWoken() == nil)
        await batch?.run()
        for call in calls { #expect(call.isComplete) }
        #expect(try drainIfWoken() == 3)
        submit(1)
        #expect(try drainIfWoken() == 1)
        batches.update(at: .start)
        #expect(batches.nextDeadline == .distantFuture)
    }

    @Test("a single caller is resumed at once, and its next call is not deferred")
    func single() throws {
        var batches = CompletionBatches()
        let call = Self.call()
        let batch = complete([call], in: &batches)
        #expect(batch == nil)
        #expect(call.isComplete)
        submit(1)
        #expect(try drainIfWoken() == 1)
    }

    @Test("a caller is resumed once when two threads complete its call as it starts to wait")
    func racingCompletions() async {
        for number in 1...2000 as ClosedRange<UInt64> {
            let call = Self.call()
            call.finish(with: .init(result: .success(.members([])), connection: number))
            for _ in 0..<2 { Task.detached { call.complete() } }
            await call.waitUntilComplete()
            #expect(call.takeReply().connection == number)
        }
    }

    @Test("a full batch of calls is sent before all callers have run")
    func full() throws {
        var batches = CompletionBatches()
        _ = try begin(in: &batches)
        submit(CompletionBatch.maxDeferredCalls - 1)
        #expect(try drainIfWoken() == nil)
        submit(1)
        #expect(try drainIfWoken() == CompletionBatch.maxDeferredCalls)
    }

    @Test("a later batch does not extend the wait of a call")
    func overlapping() async throws {
        var batches = CompletionBatches()
        let first = try begin(in: &batches)
        submit(1)
        let second = try begin(in: &batches)
        await first.run()
        #expect(try drainIfWoken() == 1)
        submit(1)
        #expect(try drainIfWoken() == nil)
        await second.run()
        #expect(try drainIfWoken() == 1)
    }

    @Test("a busy thread pool delays replies and calls for a limited time, and keeps batching")
    func busy() throws {
        var batches = CompletionBatches()
        let calls = [Self.call(), Self.call()]
        _ = complete(calls, in: &batches)
        for deadline in [deadline, deadline + CompletionBatch.maxDelay] {
            submit(2)
            #expect(try drainIfWoken() == nil)
            #expect(batches.nextDeadline == deadline)
            batches.update(at: deadline)
            for call in calls { #expect(call.isComplete) }
            #expect(try drainIfWoken() == 2)
        }
    }

    @Test("a blocked thread pool is bypassed until it recovers")
    func blocked() async throws {
        var batches = CompletionBatches()
        let calls = [Self.call(), Self.call()]
        let blocked = complete(calls, in: &batches)
        batches.update(at: .start + CompletionBatch.stallTimeout)
        for call in calls { #expect(call.isComplete) }
        #expect(batches.nextDeadline == .distantFuture)
        _ = try drainIfWoken()
        submit(1)
        #expect(try drainIfWoken() == 1)

        let later = [Self.call(), Self.call()]
        let bypassed = complete(later, in: &batches)
        #expect(bypassed == nil)
        for call in later { #expect(call.isComplete) }

        await blocked?.run()
        batches.update(at: deadline)
        submit(1)
        #expect(try drainIfWoken() == 1)
        _ = try begin(in: &batches)
        submit(1)
        #expect(try drainIfWoken() == nil)
    }

    @Test("a completed call waits briefly for the fan-outs that were sent with it, and no others")
    func delay() {
        var table = FanOutTable()
        var delay = CompletionDelay()
        for size in [1, 3, 1] {
            for _ in 0..<size {
                table.append(
                    FanOutRequest(
                        table.nextID, Self.call(), GrepvineKey("k"), [], epoch: 1,
                        ownerDeadline: deadline))
            }
            table.closeGroup()
        }
        func waits(afterCompleting id: UInt64, at now: Instant) -> Bool {
            if let fanOut = table[id] { delay.recordCompletion(of: fanOut) }
            table.remove(id)
            return delay.mustWait(for: table, at: now)
        }
        #expect(waits(afterCompleting: 3, at: .start))
        #expect(!waits(afterCompleting: 2, at: .start + CompletionDelay.maxDelay))
        #expect(!waits(afterCompleting: 4, at: .start))
    }

    @Test(
        "a completed call waits only if its callers paused for less than its round trip",
        arguments: [(50, true), (2000, false)])
    func pause(microseconds: Int, waits: Bool) throws {
        var table = FanOutTable()
        var delay = CompletionDelay()
        for _ in 0..<2 {
            table.append(
                FanOutRequest(
                    table.nextID, Self.call(), GrepvineKey("k"), [], epoch: 1,
                    ownerDeadline: deadline))
        }
        let sentAt = Instant.start + .microseconds(microseconds)
        delay.end(resumingCallers: true, at: .start)
        delay.recordSend(at: sentAt)
        delay.recordCompletion(of: try #require(table[1]))
        table.remove(1)
        let result = delay.mustWait(for: table, at: sentAt + .microseconds(300))
        #expect(result == waits)
    }
}
