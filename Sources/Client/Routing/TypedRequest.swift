import GrepvineDistCore

/// A request paired with a function that extracts the expected result from its response.
struct TypedRequest<Output: Sendable>: Sendable {
    let request: Request
    /// Extracts the result, or returns nil if the response is of another kind.
    private let extract: @Sendable (Response) -> Output?

    private init(_ request: Request, _ extract: @escaping @Sendable (Response) -> Output?) {
        self.request = request
        self.extract = extract
    }

    /// Returns the result contained in a response.
    ///
    /// - Throws: `badResponse` if the response is of another kind. A write may then have been
    ///   applied.
    func output(in response: Response) throws(Failure) -> Output {
        guard let value = extract(response) else { throw .unexpectedResponse(to: request) }
        return value
    }

    /// Creates a call for this request.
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
            throw Failure.unexpectedResponse(to: call.request)
        }
        return value
    }
}

extension Failure {
    fileprivate static func unexpectedResponse(to request: Request) -> Failure {
        request.isRead ? unexpectedResponse : unexpectedResponse.indefinite
    }

    static let unexpectedResponse = Failure(
        .badResponse, "the node's response does not match the request")
}

extension TypedRequest<Topology> {
    static var topology: Self {
        Self(.topology) { if case .topology(let topology) = $0 { topology } else { nil } }
    }

    static func topologyChange(_ change: TopologyChange) -> Self {
        Self(.topologyChange(change)) {
            if case .topology(let topology) = $0 { topology } else { nil }
        }
    }
}

extension TypedRequest<TopologyReport> {
    static func topologyReport(after change: TopologyChange?) -> Self {
        Self(.topologyReport(after: change)) {
            if case .topologyReport(let report) = $0 { report } else { nil }
        }
    }
}

extension TypedRequest<[String]> {
    static func stopCheck(_ names: [String]) -> Self {
        Self(.stopCheck(names)) { if case .stopCheck(let reasons) = $0 { reasons } else { nil } }
    }
}

extension TypedRequest<[MemberStatus]> {
    static var members: Self {
        Self(.members) { if case .members(let members) = $0 { members } else { nil } }
    }
}

extension TypedRequest<KeyPlacement> {
    static func placement(of key: Key) -> Self {
        Self(.explain(key)) {
            if case .explanation(let placement) = $0 { placement } else { nil }
        }
    }
}

extension TypedRequest<PrefixStatistics> {
    static func statistics(_ query: StatisticsQuery) -> Self {
        Self(.statistics(query)) {
            if case .statistics(let statistics) = $0 { statistics } else { nil }
        }
    }
}

extension TypedRequest<[SettingReport]> {
    static var settings: Self {
        Self(.settings) { if case .settings(let settings) = $0 { settings } else { nil } }
    }
}

extension TypedRequest<KeyringReport> {
    static func keyring(_ request: KeyringRequest) -> Self {
        Self(.keyring(request)) { if case .keyring(let report) = $0 { report } else { nil } }
    }
}

extension TypedRequest<RepairReport> {
    static func repair(_ request: RepairRequest) -> Self {
        Self(.repair(request)) { if case .repair(let report) = $0 { report } else { nil } }
    }
}

extension TypedRequest<AccessReport> {
    static func access(_ request: AccessRequest) -> Self {
        Self(.access(request)) { if case .access(let report) = $0 { report } else { nil } }
    }
}

extension TypedRequest<JobReport> {
    static func job(_ request: JobRequest) -> Self {
        Self(.job(request)) { if case .job(let report) = $0 { report } else { nil } }
    }
}

extension TypedRequest<IngestResult> {
    static func ingest(_ batch: IngestBatch) -> Self {
        Self(.ingest(batch)) { if case .ingested(let result) = $0 { result } else { nil } }
    }
}

extension TypedRequest<NodeHealth> {
    static var health: Self {
        Self(.health) { if case .health(let health) = $0 { health } else { nil } }
    }
}

extension TypedRequest<ChaosReport> {
    static func chaos(_ request: ChaosRequest) -> Self {
        Self(.chaos(request)) { if case .chaos(let report) = $0 { report } else { nil } }
    }
}

extension TypedRequest<Entry?> {
    @inline(__always)
    static func entry(
        of key: Key, _ level: Consistency?, atLeast: Version? = nil
    ) -> Self {
        Self(.get(key, level, atLeast: atLeast)) {
            if case .entry(let entry) = $0 { .some(entry) } else { nil }
        }
    }

    /// A read at QUORUM whose result the near cache may store.
    static func trackedEntry(of key: Key, atLeast: Version?) -> Self {
        Self(.trackedGet(key, atLeast: atLeast)) {
            switch $0 {
            case .entry(let entry), .tracked(let entry): .some(entry)
            default: nil
            }
        }
    }
}

extension TypedRequest<WriteReceipt> {
    /// Wraps a set, delete or expire request, whose result is a write receipt.
    @inline(__always)
    static func receipt(for request: Request) -> Self {
        Self(request) { if case .written(let receipt) = $0 { receipt } else { nil } }
    }
}

extension TypedRequest<(reply: CommandReply, version: Version)> {
    static func outcome(of command: AtomicCommand, on key: Key) -> Self {
        Self(.atomic(key, command)) {
            if case .atomic(let reply, let version) = $0 { (reply, version) } else { nil }
        }
    }
}
