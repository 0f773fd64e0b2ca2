public import GrepvineDistCore
package import GrepvineTransport

/// Cluster inspection and administration.
extension GrepvineClient {
    /// Fetches the current topology (members and partition owners) from the node at `address`, or
    /// from any node if it is nil.
    package func topology(of address: GrepvineAddress? = nil, timeout: Duration? = nil)
        async throws(GrepvineError) -> Topology
    {
        try await send(.topology, at: address, timeout: timeout) {
            if case .topology(let topology) = $0 { topology } else { nil }
        }
    }

    /// Changes the cluster's members or settings through the node at `address`, or any node if it
    /// is nil. Returns the topology that starts the change; partitions move afterwards.
    package func change(
        topology change: TopologyChange, at address: GrepvineAddress? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineError) -> Topology {
        try await send(.topologyChange(change), at: address, timeout: timeout) {
            if case .topology(let topology) = $0 { topology } else { nil }
        }
    }

    /// Returns a node's view of the members and the rebalance in progress. With a change, returns
    /// the topology that would start it, and changes nothing.
    package func topologyReport(
        after change: TopologyChange? = nil, of address: GrepvineAddress? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineError) -> TopologyReport {
        try await send(.topologyReport(after: change), at: address, timeout: timeout) {
            if case .topologyReport(let report) = $0 { report } else { nil }
        }
    }

    /// Returns the reasons why the named members must not be stopped now; none if it is safe.
    package func reasonsNotToStop(_ names: [String]) async throws(GrepvineError) -> [String] {
        try await send(.stopCheck(names)) {
            if case .stopCheck(let reasons) = $0 { reasons } else { nil }
        }
    }

    /// Lists or changes the cluster's users and tokens through any node.
    package func access(_ request: AccessRequest) async throws(GrepvineError) -> AccessReport {
        try await send(.access(request)) {
            if case .access(let report) = $0 { report } else { nil }
        }
    }

    /// Returns the cluster's members as one node sees them. Membership spreads by gossip, so nodes
    /// may briefly disagree.
    ///
    /// - Parameters:
    ///   - address: The RPC address of the node to query, or nil for any node.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The members that the node knows, sorted by name. Their `liveness` in SWIM's
    ///   failure detector is `alive`, `suspect`, `dead` or `left`.
    /// - Throws: `unreachable` if the node cannot be reached, or `timedOut`.
    public func members(
        of address: GrepvineAddress? = nil, timeout: Duration? = nil
    ) async throws -> [(name: String, address: GrepvineAddress, zone: String, liveness: String)] {
        try await memberStatuses(of: address, timeout: timeout).map {
            ($0.name, $0.address, $0.zone, $0.liveness.rawValue)
        }
    }

    package func memberStatuses(of address: GrepvineAddress? = nil, timeout: Duration? = nil)
        async throws -> [MemberStatus]
    {
        let request = TypedRequest<[MemberStatus]>(.members) {
            if case .members(let members) = $0 { members } else { nil }
        }
        return try await observe(.members) {
            try await send(request, of: PendingCall.Target(address), timeout: timeout)
        }
    }

    /// Returns the placement of a key and how one of its owners would serve it.
    package func explain(_ key: GrepvineKey) async throws(GrepvineError) -> KeyPlacement {
        try key.validate()
        let request = TypedRequest<KeyPlacement>(.explain(key)) {
            if case .explanation(let placement) = $0 { placement } else { nil }
        }
        return try await GrepvineError.catching {
            try await send(request, of: .owner(Partition(of: key)), timeout: nil)
        }
    }

    /// Returns the number and size of the keys with a prefix. The result says whether it is
    /// complete.
    package func statistics(_ query: StatisticsQuery) async throws(GrepvineError)
        -> PrefixStatistics
    {
        try GrepvineKey.checkPrefix(query.prefix)
        return try await GrepvineError.catching {
            try await send(.statistics(query), of: PendingCall.Target(nil), timeout: nil)
        }
    }

    /// Returns the cluster's hottest keys, largest keys and largest prefixes.
    ///
    /// - Parameters:
    ///   - prefix: Selects the keys that begin with these bytes.
    ///   - limit: The maximum length of each list, which is clamped to 1 to 100.
    ///   - includesSizes: Whether to read all key names for the sizes. Pass false when polling.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: Three lists in descending order, and whether all nodes, partitions and prefixes
    ///   were counted. `hot` has estimates for about the last minute, with each key's share of the
    ///   requests from 0 to 1. Sizes include the key, but neither compression nor replicas.
    ///   `prefixes` has the totals by the next `:` or `/`.
    /// - Throws: A `GrepvineError`, for example if the user may not search.
    public func top(
        prefix: some GrepvineBytesConvertible = "", limit: Int = 10, includesSizes: Bool = true,
        timeout: Duration? = .seconds(30)
    ) async throws -> (
        hot: [(key: GrepvineKey, requestsPerSecond: Double, share: Double)],
        largest: [(key: GrepvineKey, contentType: GrepvineContentType, bytes: Int)],
        prefixes: [(prefix: GrepvineKey, keys: Int, bytes: Int)], isComplete: Bool
    ) {
        let query = StatisticsQuery(
            prefix: prefix.grepvineBytes, limit: max(1, limit), includesSizes: includesSizes)
        try GrepvineKey.checkPrefix(query.prefix)
        let result: PrefixStatistics = try await observe(.top) {
            try await send(.statistics(query), of: PendingCall.Target(nil), timeout: timeout)
        }
        let top = TopKeys(result, prefix: query.prefix)
        return (top.hot, top.largest, top.prefixes, top.isComplete)
    }

    /// Returns the settings of a running node, each with its origin. Queries the node at `address`,
    /// or any node if it is nil.
    package func settings(
        of address: GrepvineAddress? = nil, timeout: Duration? = nil
    ) async throws(GrepvineError) -> [SettingReport] {
        try await send(.settings, at: address, timeout: timeout) {
            if case .settings(let settings) = $0 { settings } else { nil }
        }
    }

    /// Sends a request to any node, and returns the gossip encryption keys of every node.
    package func keyring(_ request: KeyringRequest = .list) async throws(GrepvineError)
        -> KeyringReport
    {
        try await send(.keyring(request)) {
            if case .keyring(let report) = $0 { report } else { nil }
        }
    }

    /// Returns a node's anti-entropy status and, if `request` says so, starts a repair. Queries the
    /// node at `address`, or any node if it is nil.
    package func repair(
        _ request: RepairRequest = RepairRequest(), of address: GrepvineAddress? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineError) -> RepairReport {
        try await send(.repair(request), at: address, timeout: timeout) {
            if case .repair(let report) = $0 { report } else { nil }
        }
    }

    /// Returns the health of the node at `address`, or of any node if it is nil.
    package func health(
        of address: GrepvineAddress? = nil, timeout: Duration? = nil
    ) async throws(GrepvineError) -> NodeHealth {
        try await send(.health, at: address, timeout: timeout) {
            if case .health(let health) = $0 { health } else { nil }
        }
    }

    /// Sets or shows the faults injected into the peer traffic of the node that is the client's
    /// proxy. The node must run with `--enable-chaos`.
    package func chaos(_ request: ChaosRequest) async throws(GrepvineError) -> ChaosReport {
        try await send(.chaos(request)) { if case .chaos(let report) = $0 { report } else { nil } }
    }

    /// Changes the gossip keyring of the whole cluster.
    ///
    /// - Parameters:
    ///   - currentKey: A key in the cluster's keyring. It authorises the change and encrypts the
    ///     request.
    ///   - newKey: The key to add, if the change adds one.
    ///   - cluster: The cluster name. The request is valid only for that cluster.
    package func change(
        keyring change: KeyringChange, adding newKey: GrepvineSecretKey? = nil,
        with currentKey: GrepvineSecretKey,
        cluster: String
    ) async throws(GrepvineError) -> KeyringReport {
        let envelope = KeyringEnvelope.encrypt(
            KeyringChangePayload(change, adding: newKey).encoded, .change, cluster: cluster,
            key: currentKey,
            cipher: AuthenticatedCipher(currentKey), nonce: KeyringEnvelope.randomNonce())
        return try await keyring(.change(envelope))
    }
}

extension GrepvineKey {
    /// Throws `tooLarge` for a prefix that is longer than any key.
    static func checkPrefix(_ prefix: [UInt8]) throws(GrepvineError) {
        guard prefix.count > maxLength else { return }
        throw GrepvineError.notApplied(
            .tooLarge, "the prefix is \(prefix.count) bytes, the limit is \(maxLength)")
    }
}
