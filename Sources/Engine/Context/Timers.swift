import GrepvineDistCore

/// The pending timers of all components of a node.
struct Timers {
    private var coarse: Deadlines<Deadline>
    /// Wheel with 1 ms ticks, for short delays that the 10 ms ticks of `coarse` would inflate.
    private var fine: Deadlines<Deadline>

    init(now: Instant) {
        coarse = Deadlines(startingAt: now)
        fine = Deadlines(startingAt: now, tick: .milliseconds(1))
    }

    /// When the earliest timer fires.
    var next: Instant { min(coarse.next ?? .distantFuture, fine.next ?? .distantFuture) }

    mutating func add(_ deadline: Deadline, due: Instant) { coarse.add(deadline, due: due) }

    /// Adds a timer, with millisecond resolution if the delay is shorter than a second.
    mutating func add(_ deadline: Deadline, after pause: Duration, now: Instant) {
        if pause < .seconds(1) {
            fine.add(deadline, due: now + pause)
        } else {
            coarse.add(deadline, due: now + pause)
        }
    }

    mutating func takeDue(at now: Instant) -> [Deadline] {
        fine.take(until: now) + coarse.take(until: now)
    }
}
