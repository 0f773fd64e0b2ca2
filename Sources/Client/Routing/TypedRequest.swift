import GrepvineDistCore

/// A request paired with a function that extracts the expected result from its response.
struct TypedRequest<Output: Sendable>: Sendable {
    let request: Request
    /// Extracts the result, or returns nil if the response is of another kind.
    private let extract: @Sendable (Response) -> Output?

    init(_ request: Request, _ extract: @escaping @Sendable (Response) -> Output?) {
        self.request = request
        self.extract = extract
    }

    /// Returns the result contained in a response.
    ///
    /// - Throws: `badResponse` if the response is of another kind. A write may then have been
    ///   applied.
    func output(in response: Response) throws(GrepvineError) -> Output {
        guard let value = extract(response) else { throw .unexpectedResponse(to: request) }
        return value
    }

    @inline(__always)
    func call(to target: PendingCall.Target, timeout: Duration, at now: Instant)
        -> TypedCall<Output>
    {
        TypedCall(
            call: PendingCall(request, to: target, timeout: timeout, at: now), extract: extract)
    }
}

/// The call for a `TypedRequest`.
struct TypedCall<Output: Sendable>: Sendable {
    let call: PendingCall
    fileprivate let extract: @Sendable (Response) -> Output?

    /// Removes the reply of the complete call and returns its result, or throws its failure.
    @inline(never)
    func takeOutput() throws -> Output {
        guard let value = extract(try call.takeReply().response()) else {
            throw GrepvineError.unexpectedResponse(to: call.request)
        }
        return value
    }
}

extension GrepvineError {
    fileprivate static func unexpectedResponse(to request: Request) -> GrepvineError {
        request.isReadOnly ? unexpectedResponse : unexpectedResponse.indefinite
    }

    static let unexpectedResponse = GrepvineError.notApplied(
        .badResponse, "the node's response does not match the request")
}

extension TypedRequest<PrefixStatistics> {
    static func statistics(_ query: StatisticsQuery) -> Self {
        Self(.statistics(query)) {
            if case .statistics(let statistics) = $0 { statistics } else { nil }
        }
    }
}

extension TypedRequest<StoredEntry?> {
    @inline(__always)
    static func entry(
        of key: GrepvineKey, _ level: GrepvineConsistency?, atLeast: GrepvineVersion? = nil,
        mode: ReadMode = .value
    ) -> Self {
        Self(.get(key, level, atLeast: atLeast, mode: mode)) {
            if case .entry(let entry) = $0 { .some(entry) } else { nil }
        }
    }

    /// A read at QUORUM whose result the near cache may store.
    static func trackedEntry(of key: GrepvineKey, atLeast: GrepvineVersion?) -> Self {
        Self(.trackedGet(key, atLeast: atLeast)) {
            switch $0 {
            case .entry(let entry), .tracked(let entry): .some(entry)
            default: nil
            }
        }
    }
}

extension TypedRequest<GrepvineWriteReceipt> {
    /// Wraps a set, delete or expire request, whose result is a write receipt.
    @inline(__always)
    static func receipt(for request: Request) -> Self {
        Self(request) { if case .written(let receipt) = $0 { receipt } else { nil } }
    }
}

extension TypedRequest<(reply: CommandReply, version: GrepvineVersion)> {
    static func outcome(of command: AtomicCommand, on key: GrepvineKey) -> Self {
        Self(.atomic(key, command)) {
            if case .atomic(let reply, let version) = $0 { (reply, version) } else { nil }
        }
    }
}
