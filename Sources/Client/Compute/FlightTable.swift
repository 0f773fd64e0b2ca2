import GrepvineDistCore
import GrepvineTransport

/// The running computations of one client, each with the callers that share it (single flight).
///
/// A flight runs in a task of its own, so it does not depend on the caller that started it. It goes
/// on when its last caller has left, so that later callers get its result.
final class FlightTable: @unchecked Sendable {
    // Sendable: all mutable state, including that of the flights, is guarded by the lock.

    /// The calls that can share a flight.
    struct ID: Hashable {
        enum Kind: Hashable {
            case computation(isOptional: Bool)
            /// A computation without the cluster, which cannot notice a delete.
            case uncached(isOptional: Bool)
        }

        let lookup: TaggedRead
        let kind: Kind
        /// The type of the flight's value.
        let type: ObjectIdentifier
    }

    /// The result of a flight.
    struct Outcome: Sendable {
        private struct Box<Value: Sendable>: Sendable {
            let value: Value?
        }

        private let result: Result<any Sendable, any Error>
        /// The latest time at which the result was known to be current. A caller that arrived
        /// later may have deleted the key first, so it must not receive the result.
        let validAt: Instant
        /// The version of the stored value; zero if the result was not stored.
        private(set) var version = GrepvineVersion.zero

        /// - Parameter value: Nil for "not found".
        init<Value: Sendable>(_ value: Value?, _ version: GrepvineVersion = .zero, validAt: Instant)
        {
            result = .success(Box(value: value))
            self.version = version
            self.validAt = validAt
        }

        init(_ error: any Error) {
            result = .failure(error)
            validAt = .distantFuture
        }

        /// Throws the flight's error, if it has one.
        func check() throws { _ = try result.get() }

        func value<Value: Sendable>(as type: Value.Type) throws -> Value? {
            guard let box = try result.get() as? Box<Value> else {
                preconditionFailure("a flight for \(type) has a value of another type")
            }
            return box.value
        }
    }

    /// A function by which a flight reports early that its result is valid only at a past time. The
    /// callers that have arrived since then start another flight.
    typealias Detach = @Sendable (_ validAt: Instant) -> Void
    typealias Work = @Sendable (@escaping Detach) async -> Outcome

    /// The maximum number of keys that are refreshed in the background at a time.
    static let maxRefreshes = 128
    /// The number of flights beyond which one without callers is cancelled.
    private static let maxUnattended = 1024

    private struct Caller {
        let arrival: Instant
        /// Receives nil if the caller must join another flight.
        let reply: OneShot<Outcome?>
    }

    private struct Flight {
        let id: ID
        let task: Task<Void, Never>
        var callers: [UInt64: Caller] = [:]
    }

    private let lock = Lock()
    private var flights: [UInt64: Flight] = [:]
    /// The flights that new callers may join.
    private var open: [ID: UInt64] = [:]
    private var refreshes: [GrepvineKey: Task<Void, Never>] = [:]
    private var lastNumber: UInt64 = 0
    private var isShutDown = false
    private var offset = Duration.zero
    private var nextClockCheck: Instant?

    let tagSightings = TagSightings()
    /// The keys that an increment has found to have neither a stamp nor a header.
    let plainCounters = RecentKeys()

    private static let clockCheckInterval = Duration.seconds(60)

    /// How far the cluster's clock was ahead of this machine's when that was last noted.
    var clockOffset: Duration { lock.withLock { offset } }

    func noteClusterTime(_ time: GrepvineTime) {
        lock.withLock {
            offset = time - SystemClock.wall()
            nextClockCheck = SystemClock.instant() + Self.clockCheckInterval
        }
    }

    /// Returns whether the caller must ask for the cluster's time. Once it is known, one caller does.
    func claimClockCheck() -> Bool {
        lock.withLock {
            guard let due = nextClockCheck else { return true }
            guard due <= SystemClock.instant() else { return false }
            nextClockCheck = SystemClock.instant() + Self.clockCheckInterval
            return true
        }
    }

    /// The number of callers that wait for a computation.
    var callerCount: Int {
        lock.withLock { flights.values.reduce(0) { $0 + $1.callers.count } }
    }

    /// Joins the open flight or starts one, and returns its outcome or throws its error. The caller
    /// joins a second flight at most, because that one begins after the caller's arrival.
    func outcome(
        _ kind: ID.Kind, of lookup: TaggedRead, as type: (some Sendable).Type,
        until deadline: Instant, _ work: @escaping Work
    ) async throws -> Outcome {
        let id = ID(lookup: lookup, kind: kind, type: ObjectIdentifier(type))
        let arrival = SystemClock.instant()
        while true {
            try Task.checkCancellation()
            let caller = Caller(arrival: arrival, reply: OneShot())
            let (flight, number) = try join(id, caller, work)
            guard let reply = await caller.reply.wait(until: deadline) else {
                removeCallers(of: flight) { $0[number] = nil }
                try Task.checkCancellation()
                // A computation goes on without its callers, and may still store its result.
                throw GrepvineError(
                    .timedOut, "the value of \(lookup.key) was not ready in time",
                    isDefinite: false)
            }
            try reply?.check()
            if let reply { return reply }
        }
    }

    /// Starts a background refresh, unless the key has one or the limit is reached.
    func refresh(_ key: GrepvineKey, _ work: @escaping @Sendable () async -> Void) {
        lock.withLock {
            guard !isShutDown, refreshes[key] == nil, refreshes.count < Self.maxRefreshes else {
                return
            }
            refreshes[key] = Task {
                await work()
                self.lock.withLock { self.refreshes[key] = nil }
            }
        }
    }

    /// Fails all callers, and cancels all flights and refreshes.
    func shutDown() {
        let (ended, tasks) = lock.withLock {
            defer {
                isShutDown = true
                flights = [:]
                open = [:]
            }
            return (flights.values, refreshes.values)
        }
        for flight in ended {
            for caller in flight.callers.values {
                caller.reply.set(Outcome(CacheFailure(cause: .clientShutDown)))
            }
            flight.task.cancel()
        }
        for task in tasks { task.cancel() }
    }

    private func join(_ id: ID, _ caller: Caller, _ work: @escaping Work) throws
        -> (flight: UInt64, caller: UInt64)
    {
        try lock.withLock {
            guard !isShutDown else { throw CacheFailure(cause: .clientShutDown) }
            lastNumber += 1
            let flight = open[id] ?? lastNumber
            if open.updateValue(flight, forKey: id) == nil {
                let task = Task {
                    let outcome = await work { self.detach(flight, validAt: $0) }
                    self.finish(flight, outcome)
                }
                flights[flight] = Flight(id: id, task: task)
            }
            flights[flight]?.callers[lastNumber] = caller
            return (flight, lastNumber)
        }
    }

    private func detach(_ flight: UInt64, validAt: Instant) {
        var late: [Caller] = []
        removeCallers(of: flight, closing: true) { callers in
            late = callers.values.filter { $0.arrival > validAt }
            callers = callers.filter { $0.value.arrival <= validAt }
        }
        for caller in late { caller.reply.set(nil) }
    }

    private func finish(_ flight: UInt64, _ outcome: Outcome) {
        var all: [UInt64: Caller] = [:]
        removeCallers(of: flight, closing: true) { swap(&$0, &all) }
        for caller in all.values {
            caller.reply.set(caller.arrival <= outcome.validAt ? outcome : nil)
        }
    }

    /// Lets `remove` change a flight's callers, and ends it if none is left or may join.
    private func removeCallers(
        of number: UInt64, closing: Bool = false, _ remove: (inout [UInt64: Caller]) -> Void
    ) {
        let abandoned = lock.withLock { () -> Task<Void, Never>? in
            guard var flight = flights.removeValue(forKey: number) else { return nil }
            remove(&flight.callers)
            let isSurplus = flight.callers.isEmpty && flights.count >= Self.maxUnattended
            if closing || isSurplus, open[flight.id] == number { open[flight.id] = nil }
            guard !flight.callers.isEmpty || open[flight.id] == number else { return flight.task }
            flights[number] = flight
            return nil
        }
        abandoned?.cancel()
    }
}
