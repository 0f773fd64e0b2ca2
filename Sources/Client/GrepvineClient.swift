public import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// A client for a Grepvine cluster.
///
/// The client sends each request directly to the owners of its key. It keeps one connection per
/// node, shared by all calls, and is safe to use from concurrent tasks. It follows the cluster as
/// nodes join and leave, even after all of its seeds have left.
///
/// Keys are read and written through a ``GrepvineKeyspace``, which ``keyspace(_:of:id:policy:contentType:)``,
/// ``strings`` and ``bytes`` return.
///
/// The client must be running while it is used. `withGrepvineClient` runs one for the duration of a
/// closure. A long-lived service shares one client, and awaits `run()` in a task:
///
///     let client = GrepvineClient(GrepvineClientConfiguration(seeds: ["10.0.0.1:7946"]))
///     try await withThrowingTaskGroup { group in
///         group.addTask { try await client.run() }
///         …
///     }
///
/// Every call has a timeout. A call throws a `GrepvineError`, or `CancellationError` as soon as
/// its task is cancelled; a cancelled write may have been applied. Reads are retried on other
/// nodes; a write is retried only if it cannot take effect twice.
public final class GrepvineClient: Sendable {
    /// The configuration that the client was created with.
    public let configuration: GrepvineClientConfiguration
    let nearCache: SharedNearCache?
    /// The keys of a client that has no cluster; nil for any other.
    let memory: InMemoryStore?
    private let lifecycle: ClientLifecycle
    /// The instrumentation; nil if the configuration has no hooks.
    let instruments: ClientInstruments?

    var flights: FlightTable { lifecycle.flights }

    /// Whether the client has been started or shut down.
    var isStarted: Bool { lifecycle.isStarted }

    /// Creates a client that is not running yet. Calls wait for `run()` until a second after the
    /// first of them, and then throw `notRunning`. ``waitUntilReady(timeout:)`` waits longer.
    public convenience init(_ configuration: GrepvineClientConfiguration) {
        self.init(configuration, memory: nil)
    }

    init(_ configuration: GrepvineClientConfiguration, memory: InMemoryStore?) {
        self.memory = memory
        lifecycle = ClientLifecycle(isInMemory: memory != nil)
        self.configuration = configuration.clamped
        instruments = ClientInstruments(configuration)
        nearCache = configuration.nearCache.flatMap {
            $0.validationError == nil ? SharedNearCache($0) : nil
        }
    }

    deinit { lifecycle.stop() }

    /// Starts the client's I/O thread and returns immediately. Connections are opened on first use.
    ///
    /// - Throws: `badConfiguration` if a setting is invalid, `alreadyRunning` if the client was
    ///   already started, `notRunning` if it was shut down, or `unavailable` if its thread or event
    ///   loop cannot be created.
    package func start() throws(GrepvineError) {
        try lifecycle.start(configuration, instruments, nearCache)
    }

    /// Runs the client until the task is cancelled or `shutdown()` is called. Connections are
    /// opened on first use.
    ///
    /// - Throws: `bad-configuration` if a setting is invalid, `already-running` if `run()` was
    ///   called before, `notRunning` if the client was shut down, or `unavailable` if its thread or
    ///   event loop fails.
    public func run() async throws {
        defer { keepCallerIsolation() }
        let lifecycle = lifecycle
        guard lifecycle.beginRun() else {
            throw GrepvineError.notApplied(.alreadyRunning, "run() can be called only once")
        }
        if !lifecycle.isStarted { try start() }
        let failure = await withTaskCancellationHandler {
            await lifecycle.wait()
        } onCancel: {
            lifecycle.stop()
        }
        if let failure { throw failure }
    }

    /// Stops the client and waits until its connections are closed and its event loop has ended.
    ///
    /// Calls in flight fail with `cancelled`, so await them first. A client cannot be restarted.
    public func shutdown() async {
        lifecycle.stop()
        _ = await lifecycle.wait()
    }

    /// The counters and the size of the near cache, or nil if the configuration has none.
    public var nearCacheStatistics: GrepvineNearCacheStatistics? { nearCache?.statistics }

    /// The topology that the client last received; nil before the first, and with a proxy.
    var knownTopology: Topology? { (try? lifecycle.dispatcher())?.sharedTopology.withLock { $0 } }
}

/// Starts a client, passes it to `body`, and shuts it down when `body` returns or throws.
///
///     let value = try await withGrepvineClient(configuration) { client in
///         try await client.strings.get("greeting")
///     }
///
/// - Parameters:
///   - configuration: The seed nodes and other client settings.
///   - body: The work to do with the running client.
/// - Returns: The result of `body`.
/// - Throws: The error thrown by `body`, or any error of `GrepvineClient.run()`.
@discardableResult
public func withGrepvineClient<Value>(
    _ configuration: GrepvineClientConfiguration, _ body: (GrepvineClient) async throws -> Value
) async throws -> Value {
    let client = GrepvineClient(configuration)
    try client.start()
    do {
        let value = try await body(client)
        await client.shutdown()
        return value
    } catch {
        await client.shutdown()
        throw error
    }
}

extension GrepvineClient {
    /// Sends a request to the node at `address`, or to any node if it is nil, and returns the
    /// result that `extract` finds in the response. For the command line, so cancellation is a
    /// failure with the code `cancelled`.
    func send<Output: Sendable>(
        _ request: Request, at address: GrepvineAddress? = nil, timeout: Duration? = nil,
        _ extract: @escaping @Sendable (Response) -> Output?
    ) async throws(GrepvineError) -> Output {
        try await GrepvineError.catching {
            try await send(TypedRequest(request, extract), of: .init(address), timeout: timeout)
        }
    }

    // A call has one small `async` frame, because the frame is out of the CPU cache when the call
    // resumes. The `async` functions are therefore inlined, and the synchronous ones, which handle
    // the large requests and replies, are not (docs/design/client.md).

    @inline(__always)
    func send<Output>(
        _ typedRequest: TypedRequest<Output>, of target: PendingCall.Target, timeout: Duration?
    ) async throws -> Output {
        try await perform(makeCall(typedRequest, to: target, timeout: timeout))
    }

    /// Creates a call, whose timeout starts now, without submitting it.
    @inline(never)
    func makeCall<Output>(
        _ typedRequest: TypedRequest<Output>, to target: PendingCall.Target, timeout: Duration?
    ) -> TypedCall<Output> {
        typedRequest.call(
            to: target, timeout: timeout ?? configuration.timeout, at: SystemClock.instant())
    }

    /// Creates a call to an owner of a key, or throws if the key is invalid.
    @inline(__always)
    func makeCall<Output>(
        _ typedRequest: TypedRequest<Output>, for key: GrepvineKey, timeout: Duration?
    ) throws(GrepvineError) -> TypedCall<Output> {
        try key.validate()
        return makeCall(typedRequest, to: .owner(Partition(of: key)), timeout: timeout)
    }

    @inline(__always)
    func perform<Output>(_ typedCall: TypedCall<Output>) async throws -> Output {
        try Task.checkCancellation()
        try await submitOnceStarted(typedCall.call)
        await waitUntilComplete(typedCall.call)
        return try typedCall.takeOutput()
    }

    func reply(
        to request: Request, from target: PendingCall.Target, timeout: Duration?,
        failsFast: Bool = false
    ) async throws -> PendingCall.Reply {
        try Task.checkCancellation()
        let timeout = timeout ?? configuration.timeout
        let call = PendingCall(request, to: target, timeout: timeout, at: SystemClock.instant())
        call.failsFast = failsFast
        try await submitOnceStarted(call)
        return await awaitReply(to: call)
    }

    /// Like `submit`, but waits briefly for another task to start the client.
    func submitOnceStarted(
        _ request: Request, to target: PendingCall.Target, _ timeout: Duration
    ) async throws -> PendingCall {
        let call = PendingCall(request, to: target, timeout: timeout, at: SystemClock.instant())
        try await submitOnceStarted(call)
        return call
    }

    @inline(__always)
    func submitOnceStarted(_ call: PendingCall) async throws {
        if !trySubmit(call) { try await submitAfterStart(call) }
    }

    @inline(never)
    private func trySubmit(_ call: PendingCall) -> Bool { (try? submit(call)) != nil }

    @inline(never)
    private func submitAfterStart(_ call: PendingCall) async throws {
        let deadline = min(call.deadline, lifecycle.startDeadline())
        while !lifecycle.isStarted, SystemClock.instant() < deadline { try await backOff(2) }
        try submit(call)
    }

    /// Sleeps for a random time of up to 2^`exponent` milliseconds, and at most 512 milliseconds.
    func backOff(_ exponent: Int) async throws {
        defer { keepCallerIsolation() }
        let backoff = Backoff(from: .milliseconds(1), to: .milliseconds(512))
        try await Task.sleep(for: backoff.delay(doublings: exponent).jittered(by: 1))
    }

    /// Sends a request that ends something on one connection, such as a stream, without waiting for
    /// the node. An error is ignored, because it means that the connection has closed.
    func sendAndForget(_ request: Request, on connection: UInt64, timeout: Duration? = nil) {
        let timeout = timeout ?? configuration.timeout
        _ = try? submit(request, to: .connection(connection), timeout: timeout, isInternal: true)
    }

    /// Queues a request for the dispatcher without waiting. `awaitReply(to:)` returns the reply.
    func submit(
        _ request: Request, to target: PendingCall.Target, timeout: Duration,
        isInternal: Bool = false
    ) throws(GrepvineError) -> PendingCall {
        let call = PendingCall(
            request, to: target, timeout: timeout, at: SystemClock.instant(),
            isInternal: isInternal)
        try submit(call)
        return call
    }

    private func submit(_ call: PendingCall) throws(GrepvineError) {
        if let memory, !lifecycle.hasEnded { return memory.complete(call) }
        let dispatcher = try lifecycle.dispatcher()
        if instruments != nil { call.operation = ObservedOperation.current }
        if dispatcher.completeInProcess(call) || dispatcher.submissions.post(call) { return }
        throw .clientShutDown
    }

    /// Waits for the reply to a call, which can be done once.
    func awaitReply(to call: PendingCall) async -> PendingCall.Reply {
        await waitUntilComplete(call)
        return call.takeReply()
    }

    @inline(__always)
    func waitUntilComplete(_ call: PendingCall) async {
        guard !call.isComplete else { return }
        defer { keepCallerIsolation() }
        await withTaskCancellationHandler {
            await call.waitUntilComplete()
        } onCancel: {
            cancel(call)
        }
    }

    /// Fails the call with `cancelled` unless it has already completed.
    func cancel(_ call: PendingCall) {
        // If the dispatcher is not running, every call has already completed.
        try? lifecycle.dispatcher().cancel(call)
    }
}
