import GrepvineDistCore

/// A request paired with a function that extracts the expected result from its response.
struct Question<Answer: Sendable>: Sendable {
    let request: Request
    /// Extracts the result, or returns nil if the response is of another kind.
    private let take: @Sendable (Response) -> Answer?

    private init(_ request: Request, _ take: @escaping @Sendable (Response) -> Answer?) {
        self.request = request
        self.take = take
    }

    /// Returns the result contained in a response.
    ///
    /// - Throws: `badResponse` if the response is of another kind. A write may then have been
    ///   applied.
    func answer(in response: Response) throws(Failure) -> Answer {
        guard let answer = take(response) else {
            throw request.isRead ? .mismatch : .mismatch.indefinite
        }
        return answer
    }
}

extension Failure {
    static let mismatch = Failure(
        .badResponse, "the node's response does not match the request")
}

extension Question<Topology> {
    static var topology: Self {
        Self(.topology) { if case .topology(let topology) = $0 { topology } else { nil } }
    }
}

extension Question<[MemberStatus]> {
    static var members: Self {
        Self(.members) { if case .members(let members) = $0 { members } else { nil } }
    }
}

extension Question<Explanation> {
    static func explanation(of key: Key) -> Self {
        Self(.explain(key)) {
            if case .explanation(let explanation) = $0 { explanation } else { nil }
        }
    }
}

extension Question<[SettingValue]> {
    static var settings: Self {
        Self(.settings) { if case .settings(let settings) = $0 { settings } else { nil } }
    }
}

extension Question<KeyringReport> {
    static func keyring(_ request: KeyringRequest) -> Self {
        Self(.keyring(request)) { if case .keyring(let report) = $0 { report } else { nil } }
    }
}

extension Question<RepairReport> {
    static func repair(_ request: RepairRequest) -> Self {
        Self(.repair(request)) { if case .repair(let report) = $0 { report } else { nil } }
    }
}

extension Question<NodeCondition> {
    static var condition: Self {
        Self(.condition) { if case .condition(let condition) = $0 { condition } else { nil } }
    }
}

extension Question<ChaosReport> {
    static func chaos(_ request: ChaosRequest) -> Self {
        Self(.chaos(request)) { if case .chaos(let report) = $0 { report } else { nil } }
    }
}

extension Question<Entry?> {
    static func entry(
        of key: Key, _ level: Consistency?, atLeast: Version? = nil
    ) -> Self {
        Self(.get(key, level, atLeast: atLeast)) {
            if case .entry(let entry) = $0 { .some(entry) } else { nil }
        }
    }
}

extension Question<WriteReceipt> {
    /// Wraps a set, delete or expire request, whose result is a write receipt.
    static func receipt(for request: Request) -> Self {
        Self(request) { if case .written(let receipt) = $0 { receipt } else { nil } }
    }
}

extension Question<(reply: OperationReply, version: Version)> {
    static func outcome(of operation: Operation, on key: Key) -> Self {
        Self(.operate(key, operation)) {
            if case .operated(let reply, let version) = $0 { (reply, version) } else { nil }
        }
    }
}
