public import GrepvineDistCore

/// Batches of a session. Their parameters, results and failures are those of the client's batches.
extension GrepvineSession {
    /// Reads several keys concurrently, each with at least the version that the session last saw.
    /// Missing and expired keys are omitted. The reads bypass the near cache.
    public func get(
        _ keys: some Sequence<some GrepvineKeyConvertible>, timeout: Duration? = nil
    ) async throws -> [GrepvineKey: GrepvineEntry] {
        let entries = try await client.entries(of: keys.map(\.grepvineKey), timeout) { key in
            switch minVersion(of: key) {
            case .none: (.one, nil)
            case .version(let version): (.one, version)
            case .unknown: (.quorum, nil)
            }
        }
        for (key, entry) in entries { record(entry.version, of: key) }
        return entries
    }

    /// Reads several keys concurrently and decodes their values as JSON. Missing and expired keys
    /// are omitted.
    public func get<Value: Decodable>(
        _ keys: some Sequence<some GrepvineKeyConvertible>, as type: Value.Type,
        timeout: Duration? = nil
    ) async throws -> [GrepvineKey: Value] {
        try client.decodeJSON(try await get(keys, timeout: timeout), as: type)
    }

    /// Writes several values concurrently, and records the version of each write that succeeds.
    public func set(
        _ values: [some GrepvineKeyConvertible & Hashable: some GrepvineValueConvertible],
        contentType: GrepvineContentType? = nil, expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        recording(
            try await client.set(
                values, contentType: contentType, expiration: expiration, consistency: consistency,
                timeout: timeout))
    }

    /// Writes several values as JSON, and records the version of each write that succeeds.
    public func set(
        json values: [some GrepvineKeyConvertible & Hashable: some Encodable],
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        recording(
            try await client.set(
                json: values, expiration: expiration, consistency: consistency, timeout: timeout))
    }

    /// Deletes several keys concurrently, and records the version of each delete that succeeds.
    public func delete(
        _ keys: some Sequence<some GrepvineKeyConvertible>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        recording(try await client.delete(keys, consistency: consistency, timeout: timeout))
    }

    private func recording(_ result: GrepvineBatchResult) -> GrepvineBatchResult {
        for (key, receipt) in result.receipts { record(receipt.version, of: key) }
        return result
    }
}
