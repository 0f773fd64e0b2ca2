package import GrepvineDistCore

/// Applies injected faults to a node's traffic with its peers: drops, duplicates or delays each
/// message and counts the results. Performs no I/O.
package struct FaultyEdge: Sendable {
    package var injector: FaultInjector
    private var held = HeldTraffic(limit: Self.mostHeld)
    private var overflowed: UInt64 = 0
    private let decoder: FrameDecoder

    /// The limit on the total size of delayed messages, in bytes. Messages beyond it are dropped
    /// and counted as overflow (W6).
    package static let mostHeld = 16 << 20

    package init(seed: UInt64, largestFrame: Int) {
        injector = FaultInjector(seed: seed)
        decoder = FrameDecoder(limit: largestFrame)
    }

    package var counts: ChaosCounts {
        var counts = injector.counts
        counts.overflowed = overflowed
        counts.heldBytes = held.bytes
        return counts
    }

    /// The earliest time at which a delayed message is due or a rule expires.
    package var nextDue: Instant { min(held.nextDue, injector.nextEnd) }

    /// Removes and returns the next delayed message that is due at `now`, if any.
    package mutating func take(_ now: Instant) -> HeldTraffic.Item? { held.take(now) }

    /// Applies faults to a datagram and returns the number of copies (0 to 2) to deliver
    /// immediately. Delayed copies are queued.
    package mutating func screen(
        datagram: [UInt8], _ peer: NodeID?, _ direction: FaultInjector.Direction,
        on way: HeldTraffic.Way, now: Instant
    ) -> Int {
        let fate = injector.fate(of: .datagram, peer, direction, now: now)
        guard let due = fate.due else { return fate.copies }
        for _ in 0..<fate.copies { hold(datagram, way, due) }
        return 0
    }

    /// Applies faults to each complete frame in `frames` and appends those to be delivered
    /// immediately to `passing`. Returns the number of bytes processed. From the first invalid
    /// frame on, the input is passed through unchanged, so that the next decoder reports the error.
    package mutating func screen(
        frames: UnsafeRawBufferPointer, _ peer: NodeID, _ direction: FaultInjector.Direction,
        on way: HeldTraffic.Way, now: Instant, into passing: inout IOBuffer
    ) -> Int {
        var looked = 0
        while looked < frames.count {
            let rest = UnsafeRawBufferPointer(rebasing: frames[looked...])
            switch decoder.decode(rest) {
            case .needMore: return looked
            case .invalid:
                passing.append(rest)
                return frames.count
            case .frame(_, _, let length):
                let frame = UnsafeRawBufferPointer(rebasing: rest[..<length])
                let fate = injector.fate(of: .frame, peer, direction, now: now)
                for _ in 0..<fate.copies {
                    if let due = fate.due {
                        hold(Array(frame), way, due)
                    } else {
                        passing.append(frame)
                    }
                }
                looked += length
            }
        }
        return looked
    }

    private mutating func hold(_ bytes: [UInt8], _ way: HeldTraffic.Way, _ due: Instant) {
        if !held.hold(bytes, on: way, until: due) { overflowed += 1 }
    }
}
