import GrepvineDataTypes
import GrepvineDistCore

/// Writes the keys that were read from a Redis server to the cluster, or only checks them.
struct MigrationWriter: Sendable {
    enum Outcome: Sendable {
        case copied
        case gone
        /// The key cannot be copied, but others can.
        case rejected(reason: String)
        /// The cluster failed the write in a way that ends the copy.
        case failed(GrepvineError)
    }

    enum Mode: Sendable {
        case write(RestoreWriter, RetryPolicy)
        /// A dry run, with the cluster's maximum value size in bytes.
        case check(maxValueSize: Int)
    }

    let options: MigrationOptions
    let mode: Mode

    /// Returns the outcomes of a batch, in no particular order. After an outcome that is `failed`,
    /// the keys that were not yet started get the same one.
    func write(_ batch: [SourceKey]) async -> [(key: SourceKey, outcome: Outcome)] {
        var pending = batch[...]
        var outcomes: [(key: SourceKey, outcome: Outcome)] = []
        var failure: Outcome?
        await UploadWindow().run { () -> (SourceKey, Int)? in
            // Only the number of keys in flight is limited, not their size.
            failure == nil ? pending.popFirst().map { ($0, 0) } : nil
        } upload: { key in
            await write(key)
        } completed: { key, outcome in
            if case .failed = outcome, failure == nil { failure = outcome }
            outcomes.append((key, outcome))
            return true
        }
        if let failure { outcomes += pending.map { (key: $0, outcome: failure) } }
        return outcomes
    }

    private func write(_ source: SourceKey) async -> Outcome {
        switch source.content {
        case .gone: return .gone
        case .unreadable(let reason): return .rejected(reason: reason)
        case .value(let value):
            let key = options.prefix(of: source.database) + source.name
            if let reason = Self.defect(of: key, in: source.database) {
                return .rejected(reason: reason)
            }
            return await write(value, to: GrepvineKey(key))
        }
    }

    private static func defect(of key: [UInt8], in database: Int) -> String? {
        guard database < DatabaseKeyPrefix.count else {
            return "Grepvine has only the databases 0 to \(DatabaseKeyPrefix.count - 1)"
        }
        guard DatabaseKeyPrefix.name(of: key, in: database) != nil else {
            return "in Grepvine, this name belongs to another database"
        }
        return GrepvineKey.validationError(key)
    }

    private func write(_ value: StoredValue, to key: GrepvineKey) async -> Outcome {
        switch mode {
        case .check(let limit):
            return value.sizeError(under: key, maxValueSize: limit).map { .rejected(reason: $0) }
                ?? .copied
        case .write(let writer, let retries):
            do {
                let rejection = try await writer.rejection(writing: value, to: key, retries)
                return rejection.map { .rejected(reason: $0.cause) } ?? .copied
            } catch {
                return .failed(error)
            }
        }
    }
}
