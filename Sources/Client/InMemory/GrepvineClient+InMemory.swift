public import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// The clock of an in-memory client. It starts at the current time, and stands still until a test
/// advances it.
///
/// It decides all lifetimes: of values, of "not found" results, of tags and of leases. Timeouts
/// use real time.
public final class GrepvineTestClock: Sendable {
    private let time = Mutex(SystemClock.wall())

    /// Creates a clock.
    public init() {}

    /// The clock's time.
    public var now: GrepvineTime { time.withLock { $0 } }

    /// Moves the clock forward by whole milliseconds. The duration must not be negative.
    public func advance(by duration: Duration) {
        precondition(
            duration >= .zero, "a clock cannot go back, but the step is \(duration.clamped)")
        time.withLock { $0 = $0 + duration.clamped }
    }
}

extension GrepvineClient {
    /// Returns a client for tests that keeps its keys in its own memory. It needs no node and no
    /// `run()`.
    ///
    ///     let clock = GrepvineTestClock()
    ///     let prices = GrepvineClient.inMemory(clock: clock).keyspace("price:", of: Int.self)
    ///     try await prices.set("lamp", 40, expiration: .after(.seconds(60)))
    ///     clock.advance(by: .seconds(60))  // the price has expired
    ///
    /// Its keyspaces run the same code as those of any client. Calls that a node evaluates, such as
    /// searches and JSON paths, throw `badRequest`; <doc:Testing> lists them.
    ///
    /// - Parameters:
    ///   - clock: The clock by which values expire.
    ///   - configuration: The application's settings, for its JSON coders and compute settings.
    ///     Those for connections, hooks and the near cache are ignored.
    public static func inMemory(
        clock: GrepvineTestClock = GrepvineTestClock(),
        configuration: GrepvineClientConfiguration? = nil
    ) -> GrepvineClient {
        var configuration = configuration ?? GrepvineClientConfiguration(seeds: [GrepvineAddress]())
        configuration.nearCache = nil
        configuration.hooks = GrepvineHooks()
        return GrepvineClient(configuration, memory: InMemoryStore(clock))
    }
}
