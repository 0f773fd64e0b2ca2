public import GrepvineDistCore
import GrepvineTransport

/// The lifetime and the tags that every write of a keyspace gives its value, and when `getOrCompute`
/// may return an old one. See <doc:CachingPatterns>.
///
/// A policy remembers which of its properties have been named, and `with(policy:)` changes only
/// those.
public struct GrepvineComputePolicy: Hashable, Sendable {
    /// The properties that have been named, except for the tags.
    private struct Named: Hashable {
        var expiration: GrepvineExpiration?
        var staleWhileRevalidate: Duration?
        var notFoundTTL: Duration??
        var jitter: Duration?
        var staleIfError: Duration?
        var staleIfSlowerThan: Duration??
        var servesInvalidated: Bool?
    }

    private var named: Named

    /// When a value stops being fresh, unless its write says otherwise: `.never`, `.at` a time, or
    /// `.after` a positive duration.
    public var expiration: GrepvineExpiration {
        get { named.expiration ?? .never }
        set { named.expiration = newValue }
    }
    /// How long the value is kept after `expiration`. During that time `getOrCompute` for one key
    /// returns it at once, and starts one refresh in the background.
    ///
    /// Any value with at most this much time left counts as stale. A refresh is cancelled when its
    /// key is written or deleted, after `computeTimeout`, and at shutdown. After a failure, a call
    /// tries again within a second.
    public var staleWhileRevalidate: Duration {
        get { named.staleWhileRevalidate ?? .zero }
        set { named.staleWhileRevalidate = newValue }
    }
    /// How long calls return nil without computing after a closure has returned nil. It must be
    /// positive, and counts as at most ten minutes. A write or delete of the key ends that time.
    public var notFoundTTL: Duration? {
        get { named.notFoundTTL ?? nil }
        set { named.notFoundTTL = .some(newValue) }
    }
    /// The tags that writes give their values, for ``GrepvineClient/invalidate(tag:timeout:)``.
    /// Reads do not depend on them.
    public var tags: [String]
    /// The longest random time that is added to `expiration`, so that values which were written
    /// together do not expire together.
    public var jitter: Duration {
        get { named.jitter ?? .zero }
        set { named.jitter = newValue }
    }
    /// How long after its expiry `getOrCompute` returns the last value if the closure throws. The
    /// value stays stored for that time, but is absent for all other calls.
    public var staleIfError: Duration {
        get { named.staleIfError ?? .zero }
        set { named.staleIfError = newValue }
    }
    /// How long `getOrCompute` for one key waits for the closure before it returns the last value,
    /// if `staleIfError` allows that. The computation goes on.
    public var staleIfSlowerThan: Duration? {
        get { named.staleIfSlowerThan ?? nil }
        set { named.staleIfSlowerThan = .some(newValue) }
    }
    /// Whether the last value of `staleIfError` may be one whose tag has been invalidated.
    public var servesInvalidated: Bool {
        get { named.servesInvalidated ?? false }
        set { named.servesInvalidated = newValue }
    }

    /// Creates a policy. Nil leaves a property unnamed. By default a value never expires, no old
    /// value is returned, and "not found" is not remembered.
    public init(
        expiration: GrepvineExpiration? = nil, staleWhileRevalidate: Duration? = nil,
        notFoundTTL: Duration? = nil, tags: [String] = [], jitter: Duration? = nil,
        staleIfError: Duration? = nil, staleIfSlowerThan: Duration? = nil,
        servesInvalidated: Bool? = nil
    ) {
        named = Named(
            expiration: expiration, staleWhileRevalidate: staleWhileRevalidate,
            notFoundTTL: notFoundTTL.map { .some($0) }, jitter: jitter, staleIfError: staleIfError,
            staleIfSlowerThan: staleIfSlowerThan.map { .some($0) },
            servesInvalidated: servesInvalidated)
        self.tags = tags
    }

    /// Takes over the properties that `other` names, except for the tags.
    mutating func adopt(_ other: GrepvineComputePolicy) {
        let new = other.named
        if let value = new.expiration { expiration = value }
        if let value = new.staleWhileRevalidate { staleWhileRevalidate = value }
        if let value = new.notFoundTTL { notFoundTTL = value }
        if let value = new.jitter { jitter = value }
        if let value = new.staleIfError { staleIfError = value }
        if let value = new.staleIfSlowerThan { staleIfSlowerThan = value }
        if let value = new.servesInvalidated { servesInvalidated = value }
    }
}

/// What the closure of `getOrCompute` decides about the value that it returns.
public struct GrepvineEntryOptions: Hashable, Sendable {
    /// Tags for the value, in addition to the keyspace's.
    public var tags: [String]
    /// When the value stops being fresh; nil for the policy's `expiration`.
    public var expiration: GrepvineExpiration?

    /// Creates options. The defaults leave everything to the keyspace's policy.
    public init(tags: [String] = [], expiration: GrepvineExpiration? = nil) {
        self.tags = tags
        self.expiration = expiration
    }
}

/// The rules by which a keyspace judges entries and stores values.
struct ComputeRules<Value: Sendable>: Sendable {
    let codec: GrepvineCodec<Value>
    /// The policy, whose tags are in `tags` instead.
    private(set) var policy: GrepvineComputePolicy
    var tags: TagSet
    /// Whether the caller accepts nil as a result.
    var isOptional = false

    init(_ policy: GrepvineComputePolicy, _ codec: GrepvineCodec<Value>) {
        self.codec = codec
        self.policy = policy
        self.policy.tags = []
        tags = TagSet(policy.tags)
    }

    mutating func adopt(_ other: GrepvineComputePolicy) {
        policy.adopt(other)
        tags = tags.union(TagSet(other.tags))
    }

    var staleWindow: Duration { policy.staleWhileRevalidate.clamped }

    /// Nil unless the caller accepts nil, and the policy remembers it.
    var notFoundTTL: Duration? {
        isOptional ? policy.notFoundTTL.map { min($0.clamped, ComputeCommand.maxNotFoundTTL) } : nil
    }

    /// The reason why no value can be stored with this policy, if there is one.
    var problem: GrepvineError? {
        let durations = [staleWindow, policy.jitter, policy.staleIfError]
        guard durations.allSatisfy({ $0 >= .zero }), notFoundTTL.map({ $0 > .zero }) != false else {
            return .notApplied(.badRequest, "the durations of a policy must be positive")
        }
        return Self.problem(of: policy.expiration)
    }

    private static func problem(of expiration: GrepvineExpiration) -> GrepvineError? {
        if expiration == .keep {
            return .notApplied(.badRequest, "a new value has no expiry to keep")
        }
        guard case .after(let ttl) = expiration, ttl <= .zero else { return nil }
        return .notApplied(.badRequest, "the time to live must be positive")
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

    /// Returns the value of an entry if the policy allows it in place of a computation's. An
    /// invalidated one must not become part of another computed value (rule C7).
    func lastValue(of found: CheckedEntry?, at now: GrepvineTime) -> Value? {
        guard policy.staleIfError > .zero, let found, found.state != .unusable,
            found.state != .invalidated || policy.servesInvalidated && !KeyOperations.isComputing,
            found.entry.expiry.map({ now < $0 + policy.staleIfError.clamped }) != false
        else { return nil }
        return value(of: found.entry)
    }

    /// Returns the expiration of a value that is fresh until `freshness`, by default the policy's.
    /// It includes the jitter, and the time for which the value is served stale.
    func lifetime(_ freshness: GrepvineExpiration? = nil) throws(GrepvineError)
        -> GrepvineExpiration
    {
        if let problem = problem ?? freshness.flatMap(Self.problem(of:)) { throw problem }
        let jitter = policy.jitter.clamped.wholeMilliseconds
        let extra = staleWindow + .milliseconds(jitter > 0 ? Int64.random(in: 0...jitter) : 0)
        return switch freshness ?? policy.expiration {
        case .never, .keep: .never
        case .after(let ttl): .after(max(.milliseconds(1), ttl.clamped + extra))
        case .at(let time): .at(time + extra)
        }
    }

    /// Returns the bytes and the expiration of the record for a value.
    ///
    /// - Parameters:
    ///   - expiration: Nil for the policy's, which `.keep` also is without an old value.
    ///   - old: The valid value that is being changed, whose tags stay.
    func record(
        _ bytes: [UInt8], _ type: GrepvineContentType, _ generations: Generations,
        _ expiration: GrepvineExpiration?, changing old: CheckedEntry? = nil
    ) throws(GrepvineError) -> (bytes: [UInt8], expiration: GrepvineExpiration) {
        var header = old?.header ?? TagHeader()
        // A newer generation would revive a value that is invalidated during the change.
        header.generations.merge(generations) { kept, _ in kept }
        invariant(
            !header.generations.values.contains(.zero), rule: "C7",
            "a value has generations that existed before it was computed")
        var lifetime = expiration ?? .keep
        if expiration == nil || expiration == .keep && old == nil { lifetime = try self.lifetime() }
        switch lifetime {
        case .keep: break
        case .never: header.grace = .zero
        case .after, .at:
            header.grace = .milliseconds(max(0, policy.staleIfError.clamped.wholeMilliseconds))
        }
        return (header.attached(to: bytes, type), lifetime.extended(by: header.grace))
    }

    /// Returns the result of a computation as it is stored.
    func stored(_ value: Value, _ generations: Generations, freshness: GrepvineExpiration?)
        throws(GrepvineError) -> ComputeCommand.Value
    {
        let type = codec.contentType
        let (bytes, expiration) = try record(
            try codec.encode(value), type, generations, try lifetime(freshness))
        return ComputeCommand.Value(bytes, type, expiration)
    }
}

extension GrepvineExpiration {
    /// Returns the expiration of a record that outlives its value by `grace`.
    func extended(by grace: Duration) -> GrepvineExpiration {
        guard grace > .zero else { return self }
        return switch self {
        case .never, .keep: self
        case .after(let ttl): .after(ttl.clamped + grace)
        case .at(let time): .at(time + grace)
        }
    }
}

/// The failure of a request that a computation can do without, as opposed to its closure's errors.
struct CacheFailure: Error {
    let cause: GrepvineError
}

extension GrepvineClient {
    /// The cluster's time, as of the last reply whose time was noted.
    var clusterTime: GrepvineTime { memory?.now ?? SystemClock.wall() + flights.clockOffset }

    /// Whether `getOrCompute` runs its closure without the cluster after this failure.
    func computes(despite failure: GrepvineError) -> Bool {
        // The last requests of an application may outlive its client.
        (!failure.isRefusal || failure == .clientShutDown) && !failure.isDueToClientLimit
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
