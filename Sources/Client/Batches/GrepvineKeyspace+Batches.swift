public import GrepvineDistCore

/// Reads and writes of many keys. A batch is neither atomic nor a snapshot.
///
/// Its requests are grouped by owner, so an owner that does not reply delays only its own keys. A
/// batch uses at most a quarter of `maxInFlight`, and waits for capacity. A keyspace's timeout
/// limits the whole batch, whereas the configuration's starts again with each success.
///
/// Results hold each ID as a `GrepvineKey`, because `String` treats different bytes as equal if
/// they are canonically equivalent. They can be subscripted with any ID.
extension GrepvineKeyspace {
    /// Reads several values concurrently, and returns them by ID. Missing keys are omitted.
    ///
    /// - Throws: The first error of any read.
    public func get(_ ids: some Sequence<some GrepvineBytesConvertible>) async throws
        -> [GrepvineKey: Value]
    {
        try await entries(ids).mapValues(\.value)
    }

    /// Reads several values concurrently, with their versions and expiries. Missing keys are
    /// omitted.
    ///
    /// - Throws: The first error of any read.
    public func entries(_ ids: some Sequence<some GrepvineBytesConvertible>) async throws
        -> [GrepvineKey: GrepvineEntry<Value>]
    {
        let entries = try await operations.entries(of: ids.map { key(for: $0) })
        return Dictionary(
            uniqueKeysWithValues: try entries.map { key, entry in
                (droppingPrefix(of: key), GrepvineEntry(try codec.value(of: entry, at: key), entry))
            })
    }

    /// Writes several values concurrently.
    ///
    ///     try await client.strings.set(["a": "1", "b": "2"]).throwIfFailed()
    ///
    /// - Returns: A receipt or an error for each ID.
    /// - Throws: `badValue`, before anything is sent, if a value cannot be encoded. Otherwise only
    ///   `CancellationError`, after which any of the values may have been written.
    public func set(
        _ values: [some GrepvineBytesConvertible & Hashable: Value],
        expiration: GrepvineExpiration = .never
    ) async throws -> GrepvineBatchResult {
        let requests = try values.map { id, value in
            let (key, bytes) = (key(for: id), try codec.encode(value))
            let level = operations.writeLevel(of: key)
            return (key, Request.set(key, value: bytes, codec.contentType, expiration, level))
        }
        return try await write(requests, as: .setMany)
    }

    /// Deletes several keys concurrently. Duplicates are deleted once.
    ///
    /// - Returns: A receipt or an error for each ID.
    /// - Throws: Only `CancellationError`, after which any of the keys may have been deleted.
    public func delete(_ ids: some Sequence<some GrepvineBytesConvertible>) async throws
        -> GrepvineBatchResult
    {
        let keys = Set(ids.map { key(for: $0) })
        let requests = keys.map { ($0, Request.delete($0, operations.writeLevel(of: $0))) }
        return try await write(requests, as: .deleteMany)
    }

    private func write(_ requests: [(GrepvineKey, Request)], as name: ObservedOperation.Name)
        async throws -> GrepvineBatchResult
    {
        try await client.observe(name, batchSize: requests.count) {
            let outcomes = try await client.send(
                requests.map { ($0, TypedRequest.receipt(for: $1)) }, timeout: operations.timeout)
            for case (let key, .success(let receipt)) in outcomes {
                operations.session?.record(receipt.version, of: key)
            }
            return GrepvineBatchResult(outcomes.map { (droppingPrefix(of: $0), $1) })
        } failure: { result in
            result.errors.min { $0.key < $1.key }?.value
        }
    }
}

extension KeyOperations {
    /// Reads several keys. A session reads each from one owner, and not through the near cache.
    package func entries(of keys: [GrepvineKey]) async throws -> [GrepvineKey: StoredEntry] {
        let entries = try await entries(of: keys, defaultLevel: session == nil ? nil : .one)
        for (key, entry) in entries { session?.record(entry.version, of: key) }
        return entries
    }

    /// - Parameter onError: Receives the keys that cannot be read. Without it, the first error is
    ///   thrown.
    func entries(
        of keys: [GrepvineKey], defaultLevel: GrepvineConsistency?,
        onError: ((GrepvineKey, GrepvineError) throws -> Void)? = nil
    ) async throws -> [GrepvineKey: StoredEntry] {
        var entries: [GrepvineKey: StoredEntry] = [:]
        var requests: [BatchWindow<StoredEntry?>.Item] = []
        for key in Set(keys) {
            var options = readOptions(for: key)
            options.level = options.level ?? defaultLevel
            if let cached = try cachedEntry(of: key, options) {
                entries[key] = cached
            } else {
                requests.append((key, readRequest(for: key, options)))
            }
        }
        try Task.checkCancellation()
        if requests.isEmpty { return entries }
        return try await client.observe(.getMany, batchSize: requests.count) {
            let outcomes = try await client.send(
                requests, stopsAtFailure: onError == nil, timeout: timeout)
            for (key, result) in outcomes {
                if case .failure(let error) = result { try onError?(key, error) }
                guard case .success(let entry) = result else { continue }
                entries[key] = try await reassembled(entry, of: key, consistency ?? defaultLevel)
            }
            return entries
        }
    }
}
