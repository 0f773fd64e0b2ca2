import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

@Suite("Suspicion timeouts, dissemination and backoff")
struct SuspicionTests {
    @Test("confirmations reduce the timeout logarithmically from the maximum to the minimum")
    func formula() {
        func seconds(_ confirmations: Int, _ wanted: Int) -> Double {
            let timeout = Suspicion.timeout(
                confirmations: confirmations, expectedConfirmations: wanted,
                minTimeout: .seconds(4),
                maxTimeout: .seconds(24))
            return Double(timeout.wholeMilliseconds) / 1000
        }
        #expect(seconds(0, 2) == 24)
        // 24 - 20 · log 2 / log 3
        #expect(abs(seconds(1, 2) - 11.381) < 0.002)
        #expect(seconds(2, 2) == 4)
        #expect(seconds(9, 2) == 4)
        #expect(seconds(0, 0) == 4)
        // 24 - 20 · log 2 / log 4
        #expect(abs(seconds(1, 3) - 14) < 0.002)
    }

    @Test(
        "the minimum suspicion timeout is 4·max(1, log10(n)) probe intervals",
        arguments: [(1, 4000), (3, 4000), (10, 4000), (100, 8000), (1000, 12000), (50, 6796)])
    func minSuspicionTimeout(members: Int, milliseconds: Int64) {
        let timeout = GossipConfiguration.lan.minSuspicionTimeout(members: members)
        #expect(abs(timeout.wholeMilliseconds - milliseconds) <= 1)
    }

    @Test(
        "the minimum timeout applies when no other live member can confirm",
        arguments: [2, 3, 5, 30])
    func noConfirmers(members: Int) {
        let suspicion = Suspicion(
            start: .start, accusers: [NodeID(high: 0, low: 1)], members: members,
            configuration: .lan)
        let minTimeout = GossipConfiguration.lan.minSuspicionTimeout(members: members)
        #expect(suspicion.deadline(otherAliveCount: 0) == .start + minTimeout)
        if members > 2 {
            #expect(suspicion.deadline(otherAliveCount: members - 2) == .start + minTimeout * 6)
        }
    }

    @Test("unanimous suspicion halves the minimum timeout; a repeated accuser counts once")
    func unanimity() {
        var suspicion = Suspicion(
            start: .start, accusers: [NodeID(high: 0, low: 1)], members: 3, configuration: .lan)
        let isRepeatCounted = suspicion.confirm(by: NodeID(high: 0, low: 1))
        #expect(!isRepeatCounted)
        #expect(suspicion.deadline(otherAliveCount: 1) == .start + .seconds(24))
        let isCounted = suspicion.confirm(by: NodeID(high: 0, low: 2))
        #expect(isCounted)
        #expect(suspicion.deadline(otherAliveCount: 1) == .start + .seconds(2))
        #expect(suspicion.deadline(otherAliveCount: 2) == .start + .seconds(4))
    }

    @Test(
        "a membership update is sent 4·ceil(log10(n + 1)) times",
        arguments: [(1, 4), (9, 4), (10, 8), (99, 8), (100, 12), (999, 12), (1000, 16)])
    func transmissions(members: Int, count: Int) {
        #expect(GossipConfiguration.lan.retransmitLimit(members: members) == count)
    }

    @Test("the queue holds one entry per member and kind, and the least sent goes first")
    func dissemination() {
        var queue = TransmitLimitedQueue<UpdateTopic>()
        let ids = (0..<3).map { NodeID(high: 0, low: $0) }
        for _ in 0..<5 {
            for id in ids { queue.enqueue(id, .state) }
        }
        #expect(queue.count == 3)
        var order: [NodeID] = []
        queue.send(limit: 3) { entry in
            order.append(entry.id)
            return entry.id == ids[2] ? .taken : .skipped
        }
        #expect(order == [ids[2], ids[1], ids[0]])
        order = []
        queue.send(limit: 3) { entry in
            order.append(entry.id)
            return .taken
        }
        #expect(order == [ids[1], ids[0], ids[2]])
        queue.enqueue(ids[0], .metadata)
        queue.send(limit: 3) { _ in .taken }
        #expect(queue.entries.map(\.item.id) == [ids[0], ids[1], ids[0]])
        for _ in 0..<2 { queue.send(limit: 3) { _ in .taken } }
        #expect(queue.isEmpty)
    }

    @Test("a broadcast is admitted only if it is the newest of its origin and kind")
    func window() {
        var window = BroadcastDeduplicator()
        let other = BroadcastKind(rawValue: 2)!
        func admit(_ boot: UInt64, _ sequence: UInt64, _ kind: BroadcastKind = .topology) -> Bool {
            window.admit(
                GossipBroadcast(
                    origin: MemberIdentity(id: NodeID(high: 0, low: 1), bootEpoch: boot),
                    kind: kind,
                    sequence: sequence, payload: []))
        }
        #expect(admit(1, 5) && !admit(1, 5) && !admit(1, 3) && admit(1, 6) && !admit(1, 0))
        #expect(admit(1, 4, other) && !admit(1, 4, other))
        #expect(admit(2, 1) && !admit(1, 201) && !admit(2, 1))
    }

    @Test("a new broadcast replaces the queued one of the same origin and kind")
    func broadcastsReplace() {
        var queue = TransmitLimitedQueue<GossipBroadcast>()
        func add(_ low: UInt64, _ kind: BroadcastKind, _ sequence: UInt64) {
            queue.enqueue(
                GossipBroadcast(
                    origin: MemberIdentity(id: NodeID(high: 0, low: low), bootEpoch: 1), kind: kind,
                    sequence: sequence, payload: []))
        }
        add(1, .topology, 1)
        add(1, BroadcastKind(rawValue: 2)!, 2)
        add(2, .topology, 1)
        add(1, .topology, 3)
        var sent: [UInt64] = []
        queue.send(limit: 9) { broadcast in
            sent.append(broadcast.sequence)
            return .taken
        }
        #expect(sent == [2, 1, 3])
        for low in 0..<UInt64(2 * TransmitLimitedQueue<GossipBroadcast>.capacity) {
            add(low, .topology, 9)
        }
        #expect(queue.count == TransmitLimitedQueue<GossipBroadcast>.capacity)
    }

    @Test("backoff doubles up to its limit, and jitter shortens it by at most a quarter")
    func backoff() {
        var generator = SeededGenerator(testSeed: 1)
        var backoff = RetrySchedule(next: .start, delay: .seconds(1))
        for expected in [1, 2, 4, 8, 16, 30, 30, 30] {
            backoff.advance(from: .start, upTo: .seconds(30), &generator)
            let pause = backoff.next - .start
            #expect(pause <= .seconds(expected) && pause >= .seconds(expected) * 3 / 4)
        }
    }
}
