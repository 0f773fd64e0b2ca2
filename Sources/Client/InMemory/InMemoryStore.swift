import GrepvineDistCore
import GrepvineTransport

/// The keys of an in-memory client. It answers requests as a cluster of one node does, so that all
/// code above `GrepvineClient.submit` is the same for both. `KeyspaceContractTests` compares them.
final class InMemoryStore: @unchecked Sendable {
    // Sendable: the records and the version clock are guarded by the lock.

    /// Leases and locks have records of their own beside the key with their name.
    private enum Space: Hashable {
        case keys, leases, locks
    }

    private let clock: GrepvineTestClock
    private let lock = Lock()
    private let versions = VersionClock(origin: 0)
    private var records: [Space: [GrepvineKey: InMemoryRecord]] = [:]

    init(_ clock: GrepvineTestClock) { self.clock = clock }

    var now: GrepvineTime { clock.now }

    /// Runs a call on the caller's thread.
    func complete(_ call: PendingCall) {
        let late = "the call has no time left; nothing was sent"
        let response =
            call.timeout > .zero
            ? response(to: call.request) : .failure(.notApplied(.timedOut, late))
        var reply = PendingCall.Reply(result: .success(response), time: now)
        if case .failure(let error) = response { reply.result = .failure(error) }
        call.finish(with: reply)
        call.complete()
    }

    func response(to request: Request) -> Response {
        lock.lock()
        defer { lock.unlock() }
        do { return try response(to: request, at: now) } catch { return .failure(error) }
    }

    private func response(to request: Request, at now: GrepvineTime) throws(GrepvineError)
        -> Response
    {
        guard request.valueBytes <= Record.defaultMaxValueSize else {
            throw .notApplied(
                .tooLarge,
                "the value has \(request.valueBytes) bytes, the limit is"
                    + " \(Record.defaultMaxValueSize) (max-value-size); nothing was written")
        }
        switch request {
        case .get(let key, _, let atLeast, _):
            let record = record(of: key, at: now)
            guard record.version >= atLeast ?? .zero else {
                throw .notApplied(.stale, "the key \(key) does not have that version")
            }
            return .entry(record.entry)
        case .set(let key, let bytes, let type, let expiration, _, let version):
            let expiry = expiration.expiry(at: now, keeping: record(of: key, at: now).value?.expiry)
            let value = InMemoryRecord.Value(bytes: bytes, contentType: type, expiry: expiry)
            return .written(try write(value, to: key, retrying: version, at: now))
        case .delete(let key, _, let version, let reportsExistence):
            let existed = record(of: key, at: now).value != nil
            var receipt = try write(nil, to: key, retrying: version, at: now)
            receipt.existed = existed || !reportsExistence
            return .written(receipt)
        case .expire(let key, let expiration, _):
            guard var value = record(of: key, at: now).value else {
                return .written(.init(version: .zero, acks: 1, owners: 1, existed: false))
            }
            value.expiry = expiration.expiry(at: now, keeping: value.expiry)
            return .written(try write(value, to: key, retrying: nil, at: now))
        case .atomic(let key, let command): return try run(command, on: key, at: now)
        case .grep(let query): return .hits(try listing(query, at: now))
        case .members: return .members([])
        default: throw .needsNode("this call")
        }
    }

    /// Returns a key's record, without its value if that has expired.
    private func record(of key: GrepvineKey, in space: Space = .keys, at now: GrepvineTime)
        -> InMemoryRecord
    {
        var record = records[space]?[key] ?? InMemoryRecord()
        record.expire(at: now)
        return record
    }

    private func write(
        _ value: InMemoryRecord.Value?, to key: GrepvineKey, retrying earlier: GrepvineVersion?,
        at now: GrepvineTime
    ) throws(GrepvineError) -> GrepvineWriteReceipt {
        if let reason = GrepvineKey.validationError(key.bytes) {
            throw .notApplied(.badRequest, "\(reason); nothing was written")
        }
        let version = earlier ?? versions.next(at: now)
        versions.advance(version.clock)
        // A retry has been applied already, and may have been overwritten since.
        if version > record(of: key, at: now).version {
            records[.keys, default: [:]][key] = InMemoryRecord(value: value, version: version)
        }
        return GrepvineWriteReceipt(version: version, acks: 1, owners: 1)
    }

    private func run(_ command: AtomicCommand, on key: GrepvineKey, at now: GrepvineTime)
        throws(GrepvineError) -> Response
    {
        let isLease = command.operation == .lease
        let space: Space = command.isLock ? .locks : isLease ? .leases : .keys
        var record = record(of: key, in: space, at: now)
        let ballot = versions.nextBallot(at: now, isCompute: command.operation.isCompute)
        let reply = try record.apply(command, as: ballot, at: now)
        if record.version == ballot { records[space, default: [:]][key] = record }
        return .atomic(reply, record.version)
    }

    /// Lists the keys that a query selects by their names. A cursor is the last key of its page.
    private func listing(_ query: GrepQuery, at now: GrepvineTime) throws(GrepvineError)
        -> GrepBatch
    {
        var listing = GrepQuery.listingKeys(withPrefix: query.keyPrefix)
        listing.filter.globs = query.filter.globs
        guard query.pattern.isEmpty, query.options == listing.options, query.order == .key,
            query.output == listing.output, query.filter == listing.filter, query.grouping == nil
        else { throw .needsNode("a search") }
        guard let last = Base64URL.decoded(query.cursor ?? "").map({ GrepvineKey($0) }) else {
            throw .notApplied(.badCursor, "the cursor is not that of an in-memory client")
        }
        var hits: [GrepHit] = []
        var summary = GrepSummary()
        for key in records[.keys, default: [:]].keys.filter({ $0 > last }).sorted() {
            guard key.bytes.starts(with: query.keyPrefix), !TagKey.contains(key.bytes),
                query.filter.admits(key.bytes[query.idOffset...]),
                let entry = record(of: key, at: now).entry
            else { continue }
            guard hits.count < query.limit ?? .max else {
                summary.limitReached = true
                summary.cursor = hits.last.map { Base64URL.encoded($0.key.bytes) }
                break
            }
            hits.append(GrepHit(key: key, version: entry.version, matchingLines: 0))
        }
        return GrepBatch(stream: 0, hits: HitList(hits), summary: summary)
    }
}

extension GrepFilter {
    /// Whether the globs select an ID. The last one that matches decides.
    fileprivate func admits(_ id: ArraySlice<UInt8>) -> Bool {
        for glob in globs.reversed() {
            let excludes = glob.hasPrefix("!")
            if RedisGlob.matches(Array(glob.utf8).dropFirst(excludes ? 1 : 0), id) {
                return !excludes
            }
        }
        return globs.allSatisfy { $0.hasPrefix("!") }
    }
}

extension GrepvineError {
    static func needsNode(_ subject: String) -> GrepvineError {
        .notApplied(
            .badRequest,
            "\(subject) needs a node, and the client is in memory; use GrepvineTesting's"
                + " withTestCluster")
    }
}
