package import GrepvineDistCore

/// The pending timers of all components of a node.
package final class Timers {
    private var coarse: TimerWheel<TimerEvent>
    /// Wheel with 1 ms ticks, for short delays that the 10 ms ticks of `coarse` would inflate.
    private var fine: TimerWheel<TimerEvent>

    init(now: Instant) {
        coarse = TimerWheel(startingAt: now)
        fine = TimerWheel(startingAt: now, tick: .milliseconds(1))
    }

    /// When the earliest timer fires.
    package var next: Instant {
        min(coarse.nextDeadline ?? .distantFuture, fine.nextDeadline ?? .distantFuture)
    }

    package func add(_ event: TimerEvent, due: Instant) {
        coarse.add(event, deadline: due)
    }

    /// Adds a timer, with millisecond resolution if the delay is shorter than a second.
    func add(_ event: TimerEvent, after delay: Duration, now: Instant) {
        if delay < .seconds(1) {
            fine.add(event, deadline: now + delay)
        } else {
            coarse.add(event, deadline: now + delay)
        }
    }

    package func takeDue(at now: Instant) -> [TimerEvent] {
        fine.popExpired(until: now) + coarse.popExpired(until: now)
    }
}

/// Identifies the work to resume when a timer fires. Timers are never cancelled, so that work may
/// already have finished.
package enum TimerEvent {
    case write(WriteID)
    case read(ReadID)
    /// Resends a write to the replicas that rejected it because of a Paxos promise, which may have
    /// ended by now.
    case writeRetry(WriteID)
    /// Retries the atomic commands on a key after they were preempted.
    case atomicCommandRetry(GrepvineKey)
    case transactionRetry(TransactionID)
    /// The next step of `IntentReleases`.
    case intentReleases
    case flush(FlushID)
    case pubSub(PubSubRequestID)
    case grepStream(GrepStreamID)
    case deferredSearch(SearchID)
    case localSearch(LocalSearchID)
    case keyspaceStep(KeyspaceStepID)
    case statusQuery(StatusQueryID)
    case keyring(KeyringRequestID)
    case formation
    case recovery
}
