import GrepvineDistCore
import GrepvineTransport

/// A public operation of a client with hooks, from its start until it returns. It has at most one
/// span and one duration, however many requests it sends.
final class ObservedOperation: Sendable {
    /// The value of `db.operation.name` and of the `operation` label.
    enum Name: String, Sendable {
        case get, set, delete, setExpiration, timeToLive, increment, update
        case getMany, setMany, deleteMany, getOrCompute
        case acquireLease, renewLease, releaseLease
        case execute, publish, subscribe, getOrComputeMany, invalidate, deleteMatching
        case grep, keys, changes, follow, members, top
    }

    /// The operation on whose behalf the current task sends requests.
    @TaskLocal static var current: ObservedOperation?

    let name: Name
    /// The context that the operation's frames carry; `none` unless its span is sampled.
    let trace: TraceContext
    private let instruments: ClientInstruments
    private let span: (any GrepvineSpan)?
    private let batchSize: Int?
    private let start: Instant

    /// Starts an operation and its span. Call `end` exactly once.
    init(_ name: Name, batchSize: Int? = nil, _ instruments: ClientInstruments) {
        self.name = name
        self.instruments = instruments
        self.batchSize = batchSize
        span = instruments.configuration.hooks.tracer?.startSpan(name.rawValue)
        trace = span?.traceParent.flatMap(TraceContext.init(sampledTraceParent:)) ?? .none
        start = SystemClock.instant()
    }

    /// Records the duration and ends the span. `error` is nil if the operation succeeded.
    func end(_ error: (any Error)?) {
        let errorType = error.map(Self.errorType)
        instruments.measure(.operation(name, SystemClock.instant() - start, errorType: errorType))
        guard let span else { return }
        var attributes = instruments.spanAttributes
        attributes["db.operation.name"] = .string(name.rawValue)
        attributes["db.operation.batch.size"] = batchSize.map { .integer($0) }
        attributes["error.type"] = errorType.map { .string($0) }
        span.end(attributes: attributes)
    }

    /// OpenTelemetry's `error.type` for errors that have no name of their own.
    static let otherErrorType = "_OTHER"

    private static func errorType(of error: any Error) -> String {
        if error is CancellationError { return GrepvineError.Code.cancelled.rawValue }
        // The code can come from a node, so its length is not trusted.
        guard let code = (error as? GrepvineError)?.code.rawValue, code.utf8.count <= 32 else {
            return otherErrorType
        }
        return code
    }
}

extension PendingCall {
    var trace: TraceContext { operation?.trace ?? .none }

    /// Whether the call needs frames of its own, because a batch frame has only one trace context.
    var isTraced: Bool { trace.span != 0 }
}

extension GrepvineClient {
    /// Runs `body` as a public operation, unless it is a step of another operation. The paths of
    /// `get` and `set` check `instruments` first, which saves them this `async` frame.
    ///
    /// `failure` returns the error of an operation that reports it in its result.
    func observe<Value>(
        _ name: ObservedOperation.Name, batchSize: Int? = nil, _ body: () async throws -> Value,
        failure: (Value) -> GrepvineError? = { _ in nil }
    ) async throws -> Value {
        guard let operation = startOperation(name, batchSize: batchSize) else {
            return try await body()
        }
        do {
            let value = try await within(operation, body)
            operation.end(failure(value))
            return value
        } catch {
            operation.end(error)
            throw error
        }
    }

    /// Starts an operation. Returns nil without hooks, and within another operation.
    func startOperation(_ name: ObservedOperation.Name, batchSize: Int? = nil)
        -> ObservedOperation?
    {
        guard let instruments, ObservedOperation.current == nil else { return nil }
        return ObservedOperation(name, batchSize: batchSize, instruments)
    }

    /// Runs `body` as a step of `operation`. A closure of the application runs with nil, so that
    /// its calls are operations of their own.
    func within<Value>(_ operation: ObservedOperation?, _ body: () async throws -> Value)
        async throws -> Value
    {
        guard instruments != nil else { return try await body() }
        defer { keepCallerIsolation() }
        return try await ObservedOperation.$current.withValue(operation) { try await body() }
    }
}
