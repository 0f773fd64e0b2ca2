public import GrepvineDistCore
import GrepvineTransport

/// The lifetime of a keyspace's computed values, and the tags that invalidate its values. See
/// <doc:CachingPatterns>.
public struct GrepvineComputePolicy: Hashable, Sendable {
    /// When a computed value stops being fresh: `.never`, `.at` a time, or `.after` a positive
    /// duration.
    public var expiration: GrepvineExpiration
    /// How long the value is kept after `expiration`. During that time a call for one key returns it
    /// at once, and starts one refresh in the background.
    ///
    /// Any value with at most this much time left counts as stale. A refresh is cancelled when its
    /// key is written or deleted, after `computeTimeout`, and at shutdown. After a failure, a call
    /// tries again within a second.
    public var staleWhileRevalidate: Duration
    /// How long calls return nil without computing after a closure has returned nil. It must be
    /// positive, and counts as at most ten minutes. A write or delete of the key ends that time.
    public var notFoundTTL: Duration?
    /// The tags of the values, for ``GrepvineClient/invalidate(tag:timeout:)``. They also apply to
    /// the keyspace's reads, and to `set` and `update`.
    public var tags: [String]

    /// Creates a policy. By default a value never expires, and "not found" is not remembered.
    public init(
        expiration: GrepvineExpiration = .never, staleWhileRevalidate: Duration = .zero,
        notFoundTTL: Duration? = nil, tags: [String] = []
    ) {
        self.expiration = expiration
        self.staleWhileRevalidate = staleWhileRevalidate
        self.notFoundTTL = notFoundTTL
        self.tags = tags
    }
}

/// The rules by which a keyspace judges entries and stores results.
struct ComputeRules<Value: Sendable>: Sendable {
    let codec: GrepvineCodec<Value>
    var tags: TagSet
    let staleWindow: Duration
    private let expiration: GrepvineExpiration
    private let configuredNotFoundTTL: Duration?
    /// Whether the caller accepts nil as a result.
    var isOptional = false

    init(_ policy: GrepvineComputePolicy, _ codec: GrepvineCodec<Value>) {
        self.codec = codec
        tags = TagSet(policy.tags)
        staleWindow = policy.staleWhileRevalidate.clamped
        expiration = policy.expiration
        configuredNotFoundTTL = policy.notFoundTTL.map {
            min($0.clamped, ComputeCommand.maxNotFoundTTL)
        }
    }

    /// Nil unless the caller accepts nil, and the policy remembers it.
    var notFoundTTL: Duration? { isOptional ? configuredNotFoundTTL : nil }

    /// The reason why no result can be stored with this policy, if there is one.
    var problem: GrepvineError? {
        if expiration == .keep { return .notApplied(.badRequest, "a computed value has no expiry") }
        if case .after(let ttl) = expiration, ttl <= .zero {
            return .notApplied(.badRequest, "the time to live must be positive")
        }
        guard staleWindow < .zero || notFoundTTL.map({ $0 <= .zero }) == true else { return nil }
        return .notApplied(.badRequest, "staleWhileRevalidate and notFoundTTL must be positive")
    }

    /// Returns the value of an entry; nil if it is of another type.
    func value(of entry: StoredEntry) -> Value? {
        entry.contentType.isCollection ? nil : try? codec.decode(entry.value, "")
    }

    /// Whether an entry is kept only to be served during a refresh.
    func isStale(_ entry: StoredEntry, at now: @autoclosure () -> GrepvineTime) -> Bool {
        guard staleWindow > .zero, let expiry = entry.expiry else { return false }
        return expiry - now() <= staleWindow
    }

    /// Returns a result as it is stored. Its expiry includes the time for which it is served stale.
    func stored(_ value: Value, stamp: UInt64) throws(GrepvineError) -> ComputeCommand.Value {
        invariant(
            stamp != TagSet.invalidated && (stamp == TagSet.none) == tags.isEmpty, rule: "C7",
            "a result is stamped with generations that existed before its computation")
        let expiration: GrepvineExpiration =
            switch expiration {
            case .never, .keep: .never
            case .after(let ttl): .after(max(.milliseconds(1), ttl.clamped + staleWindow))
            case .at(let time): .at(time + staleWindow)
            }
        return ComputeCommand.Value(
            try codec.encode(value), codec.contentType, expiration, stamp: stamp)
    }
}

/// The failure of a request that a computation can do without, as opposed to its closure's errors.
struct CacheFailure: Error {
    let cause: GrepvineError
}

extension GrepvineClient {
    /// The cluster's time, as of the last reply to a computation.
    var clusterTime: GrepvineTime { SystemClock.wall() + flights.clockOffset }

    /// Whether `getOrCompute` runs its closure without the cluster after this failure.
    func computes(despite failure: GrepvineError) -> Bool {
        let refusals: [GrepvineError.Code] = [
            .permissionDenied, .unauthenticated, .unauthorized, .tlsFailed,
        ]
        return !refusals.contains(failure.code) && !failure.isDueToClientLimit
            && (configuration.computesDuringOutage || !failure.isRetryable)
    }

    /// Runs the closure of a computation, whose calls are operations of their own.
    ///
    /// - Parameter isStored: Whether the result may be stored. Its reads are then fenced.
    func compute<Value>(isStored: Bool, _ body: () async throws -> Value) async throws -> Value {
        defer { keepCallerIsolation() }
        instruments?.increment(.computations)
        let fences = KeyOperations.fences.union(isStored ? .computation : [])
        return try await KeyOperations.$fences.withValue(fences) {
            try await within(nil, body)
        }
    }

    /// Logs an error that no caller receives. Its text is left out, because it may contain a key.
    func log(_ name: String, _ error: any Error) {
        let cause = (error as? CacheFailure)?.cause ?? error as? GrepvineError
        instruments?.log(.warning, name, ["error": cause?.code.rawValue ?? "\(type(of: error))"])
    }
}
