import GrepvineDistCore

/// The arguments of a `getOrCompute` call that say how its value is read and stored.
struct ComputePolicy<Value: Sendable>: Sendable {
    private let contentType: GrepvineContentType
    private let decode: @Sendable ([UInt8]) -> Value?
    private let encode: @Sendable (Value) throws(GrepvineFailure) -> [UInt8]
    var expiration = GrepvineExpiration.never
    var staleWindow = Duration.zero
    /// Nil if the computation always returns a value.
    var notFoundTTL: Duration?
    var tags = TagSet([], prefix: "")

    func with(
        _ expiration: GrepvineExpiration, _ staleWindow: Duration, _ notFoundTTL: Duration?,
        _ tags: TagSet
    ) -> Self {
        var policy = self
        (policy.expiration, policy.staleWindow) = (expiration, staleWindow.clamped)
        policy.notFoundTTL = notFoundTTL.map { min($0.clamped, ComputeCommand.maxNotFoundTTL) }
        policy.tags = tags
        return policy
    }

    /// The reason why no result can be stored with these arguments, if there is one.
    var problem: GrepvineFailure? {
        if expiration == .keep {
            return GrepvineFailure(.badRequest, "a computed value has no expiry")
        }
        if case .after(let ttl) = expiration, ttl <= .zero {
            return GrepvineFailure(.badRequest, "the time to live must be positive")
        }
        guard staleWindow < .zero || notFoundTTL.map({ $0 <= .zero }) == true else { return nil }
        return GrepvineFailure(.badRequest, "staleWhileRevalidate and notFoundTTL must be positive")
    }

    /// Returns the value of an entry; nil if it is of another type.
    func value(of entry: GrepvineEntry) -> Value? {
        entry.contentType.isCollection ? nil : decode(entry.value)
    }

    func stored(_ value: Value) throws(GrepvineFailure) -> ComputeCommand.Value {
        ComputeCommand.Value(try encode(value), contentType, storedExpiration)
    }

    /// Deleting a value leaves its stamp, which is of no use after its tags have expired.
    var stampExpiration: GrepvineExpiration {
        storedExpiration == .never ? .after(TagSet.lifetime) : storedExpiration
    }

    /// The expiry of the stored value, which includes the time for which it is served stale.
    private var storedExpiration: GrepvineExpiration {
        switch expiration {
        case .never, .keep: .never
        case .after(let ttl): .after(max(.milliseconds(1), ttl.clamped + staleWindow))
        case .at(let time): .at(time + staleWindow)
        }
    }
}

extension ComputePolicy where Value == [UInt8] {
    init() { self.init(contentType: .bytes, decode: { $0 }, encode: { $0 }) }
}

extension ComputePolicy where Value: Codable {
    init(json client: GrepvineClient) {
        self.init(
            contentType: .json,
            decode: { try? client.decodeJSON($0, of: "", as: Value.self) },
            encode: { (value) throws(GrepvineFailure) in try client.encodeJSON(value) })
    }
}

/// The failure of a request that a computation can do without, as opposed to its closure's errors.
struct CacheFailure: Error {
    let cause: GrepvineFailure
}

extension GrepvineClient {
    /// Whether `getOrCompute` runs its closure without the cluster after this failure.
    func computes(despite failure: GrepvineFailure) -> Bool {
        let refusals: [GrepvineFailure.Code] = [
            .permissionDenied, .unauthenticated, .unauthorized, .tlsFailed,
        ]
        return !refusals.contains(failure.code)
            && (configuration.computesDuringOutage || !failure.isRetryable)
    }

    /// Logs an error that no caller receives. Its text is left out, because it may contain a key.
    func log(_ name: String, _ error: any Error) {
        let cause = (error as? CacheFailure)?.cause ?? error as? GrepvineFailure
        instruments?.log(.warning, name, ["error": cause?.code.rawValue ?? "\(type(of: error))"])
    }
}
