package import GrepvineDistCore
package import GrepvineTransport

/// Applies injected faults to a node's traffic with its peers: drops, duplicates or delays each
/// message and counts the results. Performs no I/O.
package struct FaultFilter: Sendable {
    package var injector: FaultInjector
    private var delayed = DelayQueue(limit: Self.maxDelayedBytes)
    private var overflowed: UInt64 = 0
    private let decoder: FrameDecoder

    /// The limit on the total size of delayed messages, in bytes. Messages beyond it are dropped
    /// and counted as overflow (rule W6).
    package static let maxDelayedBytes = 16 << 20

    package init(seed: UInt64, maxFrameSize: Int) {
        injector = FaultInjector(seed: seed)
        decoder = FrameDecoder(limit: maxFrameSize)
    }

    package var counts: ChaosCounts {
        var counts = injector.counts
        counts.overflowed = overflowed
        counts.heldBytes = delayed.bytes
        return counts
    }

    /// The earliest time at which a delayed message is due or a rule expires.
    package var nextDue: Instant { min(delayed.nextDue, injector.nextExpiry) }

    /// Removes and returns the next delayed message that is due at `now`, if any.
    package mutating func popDue(_ now: Instant) -> DelayQueue.Item? { delayed.popDue(now) }

    /// Applies faults to a datagram and returns the number of copies (0 to 2) to deliver
    /// immediately. Delayed copies are queued.
    package mutating func filter(
        datagram: [UInt8], _ peer: NodeID?, _ direction: FaultInjector.Direction,
        on destination: DelayQueue.Destination, now: Instant
    ) -> Int {
        let verdict = injector.verdict(of: .datagram, peer, direction, now: now)
        guard let due = verdict.due else { return verdict.copies }
        for _ in 0..<verdict.copies { enqueue(datagram, destination, due) }
        return 0
    }

    /// Applies faults to each complete frame in `frames` and appends those to be delivered
    /// immediately to `passing`. Returns the number of bytes processed. From the first invalid
    /// frame on, the input is passed through unchanged, so that the next decoder reports the error.
    package mutating func filter(
        frames: UnsafeRawBufferPointer, _ peer: NodeID, _ direction: FaultInjector.Direction,
        on destination: DelayQueue.Destination, now: Instant, into passing: inout IOBuffer
    ) -> Int {
        var processed = 0
        while processed < frames.count {
            let rest = UnsafeRawBufferPointer(rebasing: frames[processed...])
            switch decoder.decode(rest) {
            case .needMore: return processed
            case .invalid:
                passing.append(rest)
                return frames.count
            case .frame(_, _, let length):
                let frame = UnsafeRawBufferPointer(rebasing: rest[..<length])
                let verdict = injector.verdict(of: .frame, peer, direction, now: now)
                for _ in 0..<verdict.copies {
                    if let due = verdict.due {
                        enqueue(Array(frame), destination, due)
                    } else {
                        passing.append(frame)
                    }
                }
                processed += length
            }
        }
        return processed
    }

    private mutating func enqueue(
        _ bytes: [UInt8], _ destination: DelayQueue.Destination, _ due: Instant
    ) {
        if !delayed.enqueue(bytes, on: destination, until: due) { overflowed += 1 }
    }
}
