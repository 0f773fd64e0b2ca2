import GrepvineDistCore
import GrepvineTransport

/// The run state of a client (idle, running or ended) and its dispatcher thread. A client runs at
/// most once.
final class ClientLifecycle: @unchecked Sendable {
    // Sendable: all mutable state is guarded by the lock.
    private enum State {
        case idle
        case running(ClientEventLoop)
        /// The client runs without a dispatcher, because its keys are in its own memory.
        case inMemory
        case ended(GrepvineError?)
    }

    /// The client's computations, which end with it.
    let flights = FlightTable()
    private let lock = Lock()
    @safe private var state = State.idle
    private var hasRun = false
    private var firstCallAt: Instant?
    private var waiters: [CheckedContinuation<GrepvineError?, Never>] = []

    var isStarted: Bool { lock.withLock { if case .idle = state { false } else { true } } }

    /// Returns the time until which calls wait for another task to start the client. All calls
    /// share one wait, so that a client that nobody runs does not delay each of them.
    func startDeadline() -> Instant {
        lock.withLock {
            let first = firstCallAt ?? SystemClock.instant()
            firstCallAt = first
            return first + .seconds(1)
        }
    }

    /// Records a call to `run()`. Returns true only the first time.
    func beginRun() -> Bool { lock.withLock { !exchange(&hasRun, with: true) } }

    var hasEnded: Bool { lock.withLock { if case .ended = state { true } else { false } } }

    init(isInMemory: Bool) { if isInMemory { state = .inMemory } }

    func start(
        _ configuration: GrepvineClientConfiguration, _ instruments: ClientInstruments?,
        _ nearCache: SharedNearCache?
    ) throws(GrepvineError) {
        if let reason = configuration.validationError {
            throw GrepvineError.notApplied(.badConfiguration, reason)
        }
        let tls = try configuration.tls.map(ClientTLS.init)
        let dispatcher: ClientEventLoop
        let reporter: HookReporter?
        do throws(SocketError) {
            dispatcher = try ClientEventLoop(configuration, tls: tls, nearCache: nearCache)
            dispatcher.instruments = instruments
            reporter = try instruments?.makeReporter(nearCache: nearCache)
        } catch {
            throw GrepvineError.notApplied(.unavailable, "cannot start the client: \(error)")
        }
        try lock.withLock { () throws(GrepvineError) in
            switch state {
            case .idle: state = .running(dispatcher)
            case .running, .inMemory:
                throw GrepvineError.notApplied(.alreadyRunning, "the client is already running")
            case .ended: throw .clientShutDown
            }
        }
        let isStarted =
            reporter?.start() != false
            && WorkerThread.detach("grepvine-client") { [self] in
                let failure = dispatcher.run()
                reporter?.stop()
                end(failure)
            }
        if !isStarted {
            reporter?.stop()
            let failure = GrepvineError.notApplied(
                .unavailable, "cannot start the client: thread creation failed")
            end(failure)
            throw failure
        }
    }

    func dispatcher() throws(GrepvineError) -> ClientEventLoop {
        try lock.withLock { () throws(GrepvineError) in
            switch state {
            case .idle, .inMemory: throw .neverStarted
            case .running(let dispatcher): return dispatcher
            case .ended: throw .clientShutDown
            }
        }
    }

    /// Signals the dispatcher thread to stop, without waiting. A client that was never started can
    /// no longer start.
    func stop() {
        let isInMemory = lock.withLock {
            switch state {
            case .idle: state = .ended(nil)
            case .running(let dispatcher): dispatcher.stop()
            case .inMemory: return true
            case .ended: break
            }
            return false
        }
        if isInMemory { end(nil) }
    }

    /// Waits until the dispatcher has ended. Returns the failure that ended it, or nil after
    /// `stop`.
    func wait() async -> GrepvineError? {
        defer { keepCallerIsolation() }
        return await withCheckedContinuation { waiter in
            let outcome = lock.withLock { () -> GrepvineError?? in
                if case .ended(let failure) = state { return .some(failure) }
                waiters.append(waiter)
                return nil
            }
            if let outcome { waiter.resume(returning: outcome) }
        }
    }

    private func end(_ failure: GrepvineError?) {
        flights.shutDown()
        let waiting = lock.withLock {
            state = .ended(failure)
            return exchange(&waiters, with: [])
        }
        for waiter in waiting { waiter.resume(returning: failure) }
    }
}
