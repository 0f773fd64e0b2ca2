import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineServer

@Suite("Fault filter and delay queue")
struct FaultFilterTests {
    private static let peer = NodeID(high: 1, low: 0)
    private static let start = Instant(nanoseconds: 1_000_000_000)

    private static func flow(_ direction: FaultInjector.Direction) -> FaultInjector.Flow {
        FaultInjector.Flow(peer: peer, direction: direction)
    }

    private static func makeFilter(_ change: (inout LinkFaults) -> Void) -> FaultFilter {
        var filter = FaultFilter(seed: 3, maxFrameSize: 1 << 20)
        var faults = LinkFaults()
        change(&faults)
        filter.injector.set(faults, on: flow(.incoming), until: nil)
        return filter
    }

    private static func frame(_ number: Int, size: Int = 0) -> [UInt8] {
        FrameEncoder.encode(
            FrameHeader(kind: 40, requestID: UInt64(number)),
            body: [UInt8](repeating: UInt8(number), count: size))
    }

    /// Filters incoming frames. Returns the number of bytes consumed and the bytes that pass
    /// immediately.
    private static func applyFilter(
        _ bytes: [UInt8], _ filter: inout FaultFilter, at now: Instant = start
    ) -> (consumed: Int, passing: [UInt8]) {
        var passing = IOBuffer()
        let looked = bytes.withUnsafeBytes {
            filter.filter(
                frames: $0, peer, .incoming, on: .incomingFrame(session: 9), now: now,
                into: &passing)
        }
        return (looked, passing.bytes)
    }

    @Test("only complete frames are consumed, wherever the input ends")
    func completeFrames() {
        let frames = (0..<3).map { Self.frame($0, size: 5 * $0) }
        let bytes = frames.flatMap(\.self)
        for end in 0...bytes.count {
            var filter = Self.makeFilter { $0.duplicate = .always }
            let (looked, passing) = Self.applyFilter(Array(bytes[..<end]), &filter)
            var complete: [[UInt8]] = []
            for frame in frames where complete.joined().count + frame.count <= end {
                complete.append(frame)
            }
            #expect(looked == complete.joined().count)
            #expect(passing == complete.flatMap { $0 + $0 })
        }
    }

    @Test("frames are dropped as a unit, and the following frames arrive intact")
    func losses() {
        var filter = Self.makeFilter { $0.drop = Probability(millionths: 500_000) ?? .never }
        let frames = (0..<200).map { Self.frame($0, size: $0 % 7) }
        let (looked, passing) = Self.applyFilter(frames.flatMap(\.self), &filter)
        #expect(looked == frames.joined().count)
        var rest = passing[...]
        var arrived = 0
        for frame in frames where rest.starts(with: frame) {
            rest = rest.dropFirst(frame.count)
            arrived += 1
        }
        #expect(rest.isEmpty)
        #expect((60...140).contains(arrived))
        #expect(filter.counts.dropped == UInt64(200 - arrived))
    }

    @Test("bytes that are not a valid frame pass unchanged, for the reader to reject")
    func garbage() {
        var filter = Self.makeFilter { $0.delay = .seconds(1) }
        var corrupt = Self.frame(1)
        corrupt[20] ^= 1
        let bytes = Self.frame(0) + corrupt + Self.frame(2)
        let (looked, passing) = Self.applyFilter(bytes, &filter)
        #expect(looked == bytes.count)
        #expect(passing == corrupt + Self.frame(2))
        #expect(filter.counts.heldBytes == FrameHeader.size)
    }

    @Test("delayed frames and their duplicates are delivered when due and in order")
    func delays() {
        var filter = Self.makeFilter {
            $0.delay = .milliseconds(20)
            $0.jitter = .milliseconds(20)
            $0.duplicate = .always
        }
        let frames = (0..<50).map { Self.frame($0) }
        for (index, frame) in frames.enumerated() {
            let now = Self.start + .milliseconds(index)
            #expect(Self.applyFilter(frame, &filter, at: now).consumed == frame.count)
        }
        #expect(filter.counts.heldBytes <= 100 * FrameHeader.size)
        var arrived: [UInt8] = []
        #expect(filter.popDue(Self.start - .nanoseconds(1)) == nil)
        var now = Self.start
        while filter.nextDue < .distantFuture {
            now = max(now, filter.nextDue)
            while let item = filter.popDue(now) {
                #expect(item.destination == .incomingFrame(session: 9))
                arrived += item.bytes
            }
        }
        let held = frames.flatMap { $0 + $0 }
        // The first frame and its duplicate may have had zero delay and passed immediately.
        #expect(held.count - arrived.count <= 2 * FrameHeader.size)
        #expect(Array(held.suffix(arrived.count)) == arrived)
        #expect(filter.counts.heldBytes == 0)
    }

    @Test("traffic beyond the delay queue's limit is dropped and counted (W6)")
    func bound() {
        var filter = Self.makeFilter { $0.delay = .seconds(1) }
        let frame = Self.frame(1, size: (1 << 20) - FrameHeader.size)
        for _ in 0..<20 { _ = Self.applyFilter(frame, &filter) }
        #expect(filter.counts.heldBytes == FaultFilter.maxDelayedBytes)
        #expect(filter.counts.overflowed == 4)
        #expect(filter.counts.delayed == 20)
        let due = Self.start + .seconds(1)
        for _ in 0..<16 { #expect(filter.popDue(due) != nil) }
        #expect(filter.popDue(due) == nil)
        #expect(filter.counts.heldBytes == 0)
    }

    @Test("datagrams are passed, dropped, duplicated or delayed")
    func datagrams() {
        func times(_ change: (inout LinkFaults) -> Void) -> (now: Int, held: Int) {
            var filter = Self.makeFilter(change)
            let now = filter.filter(
                datagram: [1, 2], Self.peer, .incoming,
                on: .incomingDatagram(from: GrepvineAddress(host: "a", port: 1)), now: Self.start)
            return (now, filter.counts.heldBytes / 2)
        }
        #expect(times { _ in } == (1, 0))
        #expect(times { $0.drop = .always } == (0, 0))
        #expect(times { $0.duplicate = .always } == (2, 0))
        #expect(times { $0.delay = .milliseconds(1) } == (0, 1))
        #expect(
            times {
                $0.delay = .milliseconds(1)
                $0.duplicate = .always
            } == (0, 2))
    }

    @Test("the delay queue orders items by due time, then by arrival")
    func order() {
        var generator = SeededGenerator(testSeed: 11)
        var held = DelayQueue(limit: 1 << 20)
        var model: [(due: Int, bytes: [UInt8])] = []
        for step in 0..<2000 {
            if generator.next() % 3 < 2 {
                let due = Int(generator.next() % 100)
                let bytes = withUnsafeBytes(of: UInt32(step)) { Array($0) }
                let destination = DelayQueue.Destination.outgoingFrame(session: 1)
                let isHeld = held.enqueue(
                    bytes, on: destination, until: Instant(nanoseconds: Int64(due)))
                #expect(isHeld)
                let index = model.firstIndex { $0.due > due } ?? model.count
                model.insert((due, bytes), at: index)
            } else {
                let now = Int(generator.next() % 100)
                let expected = model.first.flatMap { $0.due <= now ? $0.bytes : nil }
                if expected != nil { model.removeFirst() }
                #expect(held.popDue(Instant(nanoseconds: Int64(now)))?.bytes == expected)
            }
            #expect(held.bytes == model.count * 4)
        }
    }
}
