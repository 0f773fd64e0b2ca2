public import GrepvineDistCore

/// Reads and writes of many keys. A batch is not atomic: each key succeeds or fails by itself.
extension GrepvineClient {
    /// Reads several keys concurrently. The result is not a snapshot.
    ///
    /// A batch uses at most a quarter of `maxInFlight`, and waits for capacity until the timeout.
    ///
    /// - Parameters:
    ///   - keys: The keys to read. Duplicates are read once.
    ///   - consistency: The consistency level, or nil for the configuration's `readConsistency`.
    ///   - timeout: The time limit shared by all keys, or nil for the configuration's `timeout`
    ///     since the last success. Reassembling a chunked collection can take additional time.
    /// - Returns: The entries by key. Missing and expired keys are omitted.
    /// - Throws: The first failure of any read; see `get(_:consistency:atLeast:timeout:)`.
    public func get(
        _ keys: some Sequence<some GrepvineKeyConvertible>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> [GrepvineKey: GrepvineEntry] {
        try await entries(of: keys.map(\.grepvineKey), timeout) { _ in (consistency, nil) }
    }

    /// Reads several keys, each at the level and with the minimum version that `options` returns.
    ///
    /// - Parameter onFailure: Receives the keys that cannot be read. Without it, the first failure
    ///   is thrown.
    func entries(
        of keys: [GrepvineKey], _ timeout: Duration?,
        onFailure: ((GrepvineKey, GrepvineFailure) throws -> Void)? = nil,
        options: (GrepvineKey) -> (consistency: GrepvineConsistency?, atLeast: GrepvineVersion?)
    ) async throws -> [GrepvineKey: GrepvineEntry] {
        var entries: [GrepvineKey: GrepvineEntry] = [:]
        var requests: [BatchWindow<GrepvineEntry?>.Item] = []
        for key in Set(keys) {
            let (consistency, atLeast) = options(key)
            if let cached = try cachedEntry(of: key, consistency, atLeast: atLeast) {
                entries[key] = cached
            } else {
                requests.append((key, readRequest(for: key, consistency, atLeast: atLeast)))
            }
        }
        try Task.checkCancellation()
        if requests.isEmpty { return entries }
        return try await observe(.getMany, batchSize: requests.count) {
            let stops = onFailure == nil
            for (key, result) in try await send(requests, stopsAtFailure: stops, timeout: timeout) {
                if case .failure(let failure) = result { try onFailure?(key, failure) }
                guard case .success(let entry?) = result else { continue }
                entries[key] =
                    entry.contentType.isChunked
                    ? try await reassembled(entry, of: key, options(key).consistency, timeout)
                    : entry
            }
            return entries
        }
    }

    /// Writes several values concurrently, and reports the outcome for each key.
    ///
    /// The writes are grouped by owner, so an owner that does not reply delays only the keys that
    /// it coordinates. A batch uses at most a quarter of `maxInFlight`, and waits for capacity
    /// until the timeout.
    ///
    ///     try await client.set(["a": "1", "b": "2"]).throwIfFailed()
    ///
    /// - Parameters:
    ///   - values: The strings or bytes to write, by key.
    ///   - contentType: The format of all values. Nil means `text` for strings and `bytes`
    ///     otherwise.
    ///   - expiration: The expiry of each key.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - timeout: The time limit shared by all keys, or nil for the configuration's `timeout`
    ///     since the last success.
    /// - Returns: A receipt or a failure for each key.
    /// - Throws: Only `CancellationError`, after which any of the values may have been written.
    public func set<Value: GrepvineValueConvertible>(
        _ values: [some GrepvineKeyConvertible & Hashable: Value],
        contentType: GrepvineContentType? = nil, expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        let type = contentType ?? Value.grepvineContentType
        let requests = values.map { name, value in
            let key = name.grepvineKey
            let level = writeLevel(of: key, consistency)
            let request = Request.set(key, value: value.grepvineBytes, type, expiration, level)
            return (key: key, request: TypedRequest.receipt(for: request))
        }
        return try await write(requests, timeout, as: .setMany)
    }

    /// Deletes several keys concurrently, and reports the outcome for each key.
    ///
    /// The deletes are grouped and limited like the writes of
    /// `set(_:contentType:expiration:consistency:timeout:)`.
    ///
    /// - Parameters:
    ///   - keys: The keys to delete. Duplicates are deleted once.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - timeout: The time limit shared by all keys, or nil for the configuration's `timeout`
    ///     since the last success.
    /// - Returns: A receipt or a failure for each key. A receipt's `existed` is true if the key had
    ///   a value.
    /// - Throws: Only `CancellationError`, after which any of the keys may have been deleted.
    public func delete(
        _ keys: some Sequence<some GrepvineKeyConvertible>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        let requests = Set(keys.map(\.grepvineKey)).map {
            (
                key: $0,
                request: TypedRequest.receipt(for: .delete($0, writeLevel(of: $0, consistency)))
            )
        }
        return try await write(requests, timeout, as: .deleteMany)
    }

    private func write(
        _ requests: [BatchWindow<GrepvineWriteReceipt>.Item], _ timeout: Duration?,
        as name: ObservedOperation.Name
    ) async throws -> GrepvineBatchResult {
        try await observe(name, batchSize: requests.count) {
            GrepvineBatchResult(try await send(requests, timeout: timeout))
        } failure: { result in
            result.failures.min { $0.key < $1.key }?.value
        }
    }
}
