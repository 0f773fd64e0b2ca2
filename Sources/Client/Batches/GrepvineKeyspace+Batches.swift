public import GrepvineDistCore

/// Reads and writes of many keys. A batch is neither atomic nor a snapshot.
///
/// Its requests are grouped by owner, so an owner that does not reply delays only its own keys. A
/// batch uses at most a quarter of `maxInFlight`, and waits for capacity. A keyspace's timeout
/// limits the whole batch, whereas the configuration's starts again with each success.
///
/// Results are keyed by the caller's IDs. Swift treats canonically equivalent strings as equal
/// although they are different keys, so use `GrepvineKey` as the ID type to tell such keys apart.
extension GrepvineKeyspace {
    /// Reads several values concurrently, and returns them by ID. Missing keys are omitted.
    ///
    /// A value that cannot be decoded is omitted too, and logged as `unreadable-value`.
    /// ``results(_:)`` returns its error.
    ///
    /// - Throws: The first error of any read. If there are values and none can be decoded, the error
    ///   of one of them.
    public func get(_ ids: some Sequence<ID>) async throws
        -> [ID: Value]
    {
        try await entries(ids).mapValues(\.value)
    }

    /// Reads several values like `get`, with their versions and expiries.
    public func entries(_ ids: some Sequence<ID>) async throws
        -> [ID: GrepvineEntry<Value>]
    {
        let results = try await results(ids)
        let entries = results.compactMapValues { try? $0.get() }
        guard entries.count < results.count else { return entries }
        for case .failure(let failure) in results.values {
            guard !entries.isEmpty else { throw failure }
            client.log("unreadable-value", failure)
            break
        }
        client.instruments?.increment(.unreadableValues, by: results.count - entries.count)
        return entries
    }

    /// Reads several values concurrently, and returns each with its version and expiry, or the
    /// reason why it cannot be decoded. Missing keys are omitted.
    ///
    /// - Throws: The first error of any read.
    public func results(_ ids: some Sequence<ID>) async throws
        -> [ID: Result<GrepvineEntry<Value>, GrepvineError>]
    {
        let keys = Dictionary(ids.map { ($0, key(for: $0)) }) { first, _ in first }
        let entries = try await operations.currentEntries(of: Array(keys.values))
        return keys.compactMapValues { key in
            guard let entry = entries[key] else { return nil }
            return Result { () throws(GrepvineError) in
                GrepvineEntry(try codec.value(of: entry, at: key), entry)
            }
        }
    }

    /// Writes several values concurrently, by default with the policy's lifetime. With `.keep`, it
    /// writes one after the other.
    ///
    ///     try await client.strings.set(["a": "1", "b": "2"]).throwIfFailed()
    ///
    /// - Returns: A receipt or an error for each ID.
    /// - Throws: Before any value is sent, `badValue` if one cannot be encoded, or the error of
    ///   reading the policy's tags. Otherwise only `CancellationError`, after which any of the
    ///   values may have been written.
    public func set(_ values: [ID: Value], expiration: GrepvineExpiration? = nil) async throws
        -> GrepvineBatchResult<ID>
    {
        let encoded = try values.map { (id: $0, key: key(for: $0), bytes: try codec.encode($1)) }
        let operations = operations.started()
        var outcomes: KeyOperations.WriteOutcomes = [:]
        if expiration == .keep {
            try await client.observe(.setMany, batchSize: encoded.count) {
                for (_, key, bytes) in encoded {
                    do {
                        outcomes[key] = .success(try await setKeepingExpiry(key, bytes, operations))
                    } catch let failure as GrepvineError {
                        outcomes[key] = .failure(failure)
                    }
                }
            }
        } else {
            let generations = try await operations.generationsForWrite(of: rules.tags.keys)
            let type = codec.contentType
            var requests: [GrepvineKey: Request] = [:]
            for (_, key, bytes) in encoded {
                let record = try rules.record(bytes, type, generations, expiration)
                requests[key] = .set(
                    key, value: record.bytes, type, record.expiration,
                    operations.writeLevel(of: key))
            }
            outcomes = try await operations.write(requests, as: .setMany)
            if !rules.tags.isEmpty || expiration == nil && rules.policy.jitter != .zero {
                outcomes = outcomes.mapValues { $0.mapError(\.withoutVersion) }
            }
        }
        return result(of: outcomes, for: encoded.map { ($0.id, $0.key) })
    }

    /// Deletes several keys concurrently. Duplicates are deleted once.
    ///
    /// - Returns: A receipt or an error for each ID.
    /// - Throws: Only `CancellationError`, after which any of the keys may have been deleted.
    public func delete(_ ids: some Sequence<ID>) async throws
        -> GrepvineBatchResult<ID>
    {
        let keys = ids.map { (id: $0, key: key(for: $0)) }
        let outcomes = try await operations.delete(keys.map(\.key), reportsExistence: false)
        return result(of: outcomes, for: keys)
    }

    private func result(
        of outcomes: KeyOperations.WriteOutcomes, for keys: [(id: ID, key: GrepvineKey)]
    ) -> GrepvineBatchResult<ID> {
        var result = GrepvineBatchResult<ID>()
        for (id, key) in keys {
            guard let outcome = outcomes[key] else {
                preconditionFailure("a batch has no outcome for one of its keys")
            }
            result.record(outcome, for: id)
        }
        return result
    }
}

extension KeyOperations {
    package typealias WriteOutcomes = [GrepvineKey: Result<GrepvineWriteReceipt, GrepvineError>]

    /// Deletes several keys.
    ///
    /// - Parameters:
    ///   - reportsExistence: Whether each receipt must say if its key had a value, as Redis's `DEL`
    ///     does. That takes a Paxos round for each key.
    ///   - version: The version of an earlier attempt to delete the only key.
    package func delete(
        _ keys: [GrepvineKey], reportsExistence: Bool, retrying version: GrepvineVersion? = nil
    ) async throws -> WriteOutcomes {
        var requests: [GrepvineKey: Request] = [:]
        for key in keys {
            requests[key] = .delete(
                key, writeLevel(of: key), retrying: version, reportsExistence: reportsExistence)
        }
        return try await write(requests, as: .deleteMany)
    }

    fileprivate func write(_ requests: [GrepvineKey: Request], as name: ObservedOperation.Name)
        async throws -> WriteOutcomes
    {
        try await client.observe(name, batchSize: requests.count) {
            let items = requests.map { ($0, TypedRequest.receipt(for: $1)) }
            var outcomes: WriteOutcomes = [:]
            for (key, outcome) in try await client.send(items, timeout: timeout) {
                if case .success(let receipt) = outcome {
                    session?.record(receipt.version, of: key)
                }
                outcomes[key] = outcome
            }
            return outcomes
        } failure: { outcomes in
            let errors = outcomes.compactMapValues {
                if case .failure(let error) = $0 { error } else { nil }
            }
            return errors.min { $0.key < $1.key }?.value
        }
    }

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
