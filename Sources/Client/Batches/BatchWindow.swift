import GrepvineDistCore
import GrepvineTransport

/// The requests of a batch that go to one owner, sent with a sliding window. The window halves when
/// a node is overloaded, and grows with each reply.
struct BatchWindow<Output: Sendable>: Sendable {
    typealias Item = (key: GrepvineKey, request: TypedRequest<Output>)
    typealias Outcome = (key: GrepvineKey, result: Result<Output, GrepvineError>)

    private let client: GrepvineClient
    private let timeout: Duration
    /// Whether each success restarts the timeout, so that the size of a batch cannot make it fail.
    private let restartsTimeout: Bool
    private let maxCalls: Int
    private let maxBytes: Int
    private let stopsAtFailure: Bool
    /// How long requests are repeated after `overloaded` while none succeeds.
    private let overloadTimeout: Duration

    private var deadline: Instant
    private var succeededAt: Instant
    private var size: Int
    private var unsent: ArraySlice<Item>
    private var inFlight: ArraySlice<(item: Item, call: PendingCall)> = []
    private var bytesInFlight = 0
    /// The last rejection of each request that waits to be sent again.
    private var rejections: [GrepvineKey: GrepvineError] = [:]
    private var outcomes: [Outcome] = []

    /// - Parameters:
    ///   - count: The number of windows that share the batch's capacity.
    ///   - timeout: The limit for all requests, or nil for the configuration's `timeout` since the
    ///     last success.
    ///   - stopsAtFailure: Whether `run` throws the first failure instead of returning it.
    init(
        _ items: [Item], oneOf count: Int, _ client: GrepvineClient, timeout: Duration?,
        from start: Instant,
        stopsAtFailure: Bool, overloadTimeout: Duration?
    ) {
        self.client = client
        self.timeout = timeout?.clamped ?? client.configuration.timeout
        restartsTimeout = timeout == nil
        self.stopsAtFailure = stopsAtFailure
        self.overloadTimeout = overloadTimeout ?? self.timeout
        deadline = start + self.timeout
        succeededAt = start
        maxCalls = max(1, client.maxCallsPerBatch / count)
        maxBytes = client.configuration.maxFrame / 4 / count
        size = maxCalls
        unsent = items[...]
        outcomes.reserveCapacity(items.count)
    }

    /// Sends all requests and returns one outcome for each, in no particular order.
    consuming func run() async throws -> [Outcome] {
        do {
            while !unsent.isEmpty || !inFlight.isEmpty { try await step() }
        } catch {
            for (_, call) in inFlight { client.cancel(call) }
            throw error
        }
        return outcomes
    }

    private var maySend: Bool {
        !unsent.isEmpty && inFlight.count < size && bytesInFlight <= maxBytes
    }

    /// Sends the next request if the window allows it, and otherwise awaits the oldest reply.
    private mutating func step() async throws {
        try Task.checkCancellation()
        let (item, call): (Item, PendingCall?) =
            maySend ? (unsent.removeFirst(), nil) : inFlight.removeFirst() as (Item, PendingCall)
        do {
            if let call { try await receive(item, call) } else { try await send(item) }
        } catch let failure as GrepvineError {
            guard failure.code == .overloaded, failure.isDefinite, remainingTime > .zero,
                SystemClock.instant() - succeededAt < overloadTimeout
            else {
                if stopsAtFailure { throw failure }
                return outcomes.append((item.key, .failure(failure)))
            }
            unsent.append(item)
            rejections[item.key] = failure
            size = max(1, size / 2)
            if inFlight.isEmpty { try await client.backOff(3) }
        }
    }

    private var remainingTime: Duration { deadline - SystemClock.instant() }

    private mutating func send(_ item: Item) async throws {
        try item.key.validate()
        let remaining = remainingTime
        guard remaining > .zero else {
            throw rejections[item.key]
                ?? GrepvineError.notApplied(
                    .timedOut, "the batch timed out after \(timeout); nothing was sent")
        }
        let call = try await client.submitOnceStarted(
            item.request.request, to: .owner(Partition(of: item.key)), remaining)
        inFlight.append((item, call))
        bytesInFlight += item.request.request.valueBytes
    }

    private mutating func receive(_ item: Item, _ call: PendingCall) async throws {
        bytesInFlight -= item.request.request.valueBytes
        let response = try await client.awaitReply(to: call).response()
        outcomes.append((item.key, .success(try item.request.output(in: response))))
        size = min(size + 1, maxCalls)
        succeededAt = SystemClock.instant()
        if restartsTimeout { deadline = succeededAt + timeout }
    }
}

extension GrepvineClient {
    /// The limit on the calls that one batch has in flight. It leaves capacity for other calls.
    fileprivate var maxCallsPerBatch: Int { max(1, configuration.maxInFlight / 4) }

    /// Sends one request for each key and returns their outcomes, in no particular order.
    func send<Output>(
        _ items: [BatchWindow<Output>.Item], stopsAtFailure: Bool = false, timeout: Duration?,
        overloadTimeout: Duration? = nil
    ) async throws -> [BatchWindow<Output>.Outcome] {
        defer { keepCallerIsolation() }
        try Task.checkCancellation()
        guard !items.isEmpty else { return [] }
        let start = SystemClock.instant()
        let groups = groupedByOwner(items)
        let windows = groups.map {
            BatchWindow(
                $0, oneOf: groups.count, self, timeout: timeout, from: start,
                stopsAtFailure: stopsAtFailure, overloadTimeout: overloadTimeout)
        }
        if windows.count == 1 { return try await windows[0].run() }
        return try await withThrowingTaskGroup(of: [BatchWindow<Output>.Outcome].self) { group in
            for window in windows { group.addTask { try await window.run() } }
            var outcomes: [BatchWindow<Output>.Outcome] = []
            for try await some in group { outcomes += some }
            return outcomes
        }
    }

    /// Splits a batch by the first owner of each key, so that calls to an unresponsive node cannot
    /// fill the window of the others. A batch that is sent all at once needs no splitting, and none
    /// is possible before the client has a topology.
    private func groupedByOwner<Output>(
        _ items: [BatchWindow<Output>.Item]
    ) -> [[BatchWindow<Output>.Item]] {
        let isSentAtOnce = items.count <= maxCallsPerBatch
        guard !isSentAtOnce, let topology = knownTopology else { return [items] }
        let groups = Dictionary(grouping: items) {
            topology.owners(of: Partition(of: $0.key)).first
        }
        return Array(groups.values)
    }
}
