import GrepvineDistCore

/// The pending timers of all components of a node.
struct Timers {
    private var coarse: TimerWheel<TimerEvent>
    /// Wheel with 1 ms ticks, for short delays that the 10 ms ticks of `coarse` would inflate.
    private var fine: TimerWheel<TimerEvent>

    init(now: Instant) {
        coarse = TimerWheel(startingAt: now)
        fine = TimerWheel(startingAt: now, tick: .milliseconds(1))
    }

    /// When the earliest timer fires.
    var next: Instant {
        min(coarse.nextDeadline ?? .distantFuture, fine.nextDeadline ?? .distantFuture)
    }

    mutating func add(_ event: TimerEvent, due: Instant) { coarse.add(event, deadline: due) }

    /// Adds a timer, with millisecond resolution if the delay is shorter than a second.
    mutating func add(_ event: TimerEvent, after delay: Duration, now: Instant) {
        if delay < .seconds(1) {
            fine.add(event, deadline: now + delay)
        } else {
            coarse.add(event, deadline: now + delay)
        }
    }

    mutating func takeDue(at now: Instant) -> [TimerEvent] {
        fine.popExpired(until: now) + coarse.popExpired(until: now)
    }
}
