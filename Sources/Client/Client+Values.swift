public import GrepvineDistCore
import GrepvineTransport

/// Keys and values. Each call takes a consistency (nil: the configuration's, or else the node's
/// own default) and a timeout (nil: the configuration's).
extension Client {
    /// The value of a key; nil when there is none, or when it has expired.
    ///
    /// - Parameter atLeast: a version of the key that was seen, or that a receipt named: nothing
    ///   older is answered, whatever the level (R4). `session()` keeps track of them.
    /// - Throws: `unavailable` when fewer owners are alive than the level needs, `unreachable` when
    ///   no node is, `stale` when no owner that answers has `atLeast`, `timedOut`, or another
    ///   failure whose message says what to do.
    public func get(
        _ key: GrepvineKey, consistency: GrepvineConsistency? = nil,
        atLeast: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineEntry? {
        try check(key)
        let entry = try await ask(
            .entry(of: key, consistency ?? configuration.readConsistency, atLeast: atLeast),
            of: .owner(Partition(of: key)), timeout: timeout)
        return try await reassembled(entry, of: key, consistency, timeout)
    }

    /// The values of several keys; those without one are left out. They are asked for all at once,
    /// and each by itself: it is no snapshot.
    ///
    /// - Throws: as `get` does, when any of them cannot be read.
    public func get(
        _ keys: some Sequence<GrepvineKey>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> [GrepvineKey: GrepvineEntry] {
        let wait = timeout ?? configuration.timeout
        let deadline = SystemClock.instant() + wait
        // So many at a time that there is room for other calls.
        let most = max(1, configuration.maxInFlight / 4)
        var entries: [Key: Entry] = [:]
        var calls: [(key: Key, question: Question<Entry?>, call: Call)] = []
        var rest = Array(Set(keys))[...]
        do throws(Failure) {
            while !rest.isEmpty || !calls.isEmpty {
                while calls.count < most, let key = rest.popFirst() {
                    try check(key)
                    let left = max(.zero, deadline - SystemClock.instant())
                    let question = Question.entry(
                        of: key, consistency ?? configuration.readConsistency)
                    let call = try submit(
                        question.request, to: .owner(Partition(of: key)), timeout: left)
                    calls.append((key, question, call))
                }
                let (key, question, call) = calls.removeFirst()
                entries[key] = try question.answer(in: try await answer(to: call).result.get())
            }
        } catch {
            for (_, _, call) in calls { cancel(call) }
            throw error
        }
        for (key, entry) in entries where entry.contentType.hasPieces {
            entries[key] = try await reassembled(entry, of: key, consistency, timeout)
        }
        return entries
    }

    /// Writes a value, whatever was there before.
    ///
    /// - Parameters:
    ///   - value: up to the node's `max-value-size`.
    ///   - contentType: how people and tools may read the bytes; nodes do not interpret them.
    ///   - expiration: `.never`, `.keep` as it was, `.at` a time, or `.after` a duration, which
    ///     counts on the clocks of the cluster.
    ///   - retrying: the `version` of a failure of the same write, to write it once whatever
    ///     happened before: with the same value and expiration, and never over something newer.
    ///     When that may have come first, it fails as `conflict`.
    /// - Throws: a failure whose `isDefinite` is false when the write may have happened (W4); its
    ///   `version`, when there is one, says what to retry.
    @discardableResult
    public func set(
        _ key: GrepvineKey, _ value: [UInt8], contentType: GrepvineContentType = .bytes,
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        retrying version: GrepvineVersion? = nil, timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try check(key)
        let level = consistency ?? configuration.writeConsistency
        return try await write(
            .set(key, value: value, contentType, expiration, level, retrying: version), key,
            timeout)
    }

    /// Writes text as UTF-8.
    @discardableResult
    public func set(
        _ key: GrepvineKey, _ text: String, expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, retrying version: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try await set(
            key, Array(text.utf8), contentType: .text, expiration: expiration,
            consistency: consistency, retrying: version, timeout: timeout)
    }

    /// Deletes a key. The receipt's `existed` says whether there was a value. `retrying` is as for
    /// `set`.
    @discardableResult
    public func delete(
        _ key: GrepvineKey, consistency: GrepvineConsistency? = nil,
        retrying version: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try check(key)
        let level = consistency ?? configuration.writeConsistency
        return try await write(.delete(key, level, retrying: version), key, timeout)
    }

    /// Lets a value expire some time from now, by the clocks of the cluster. The receipt's
    /// `existed` says whether there was a value.
    @discardableResult
    public func expire(
        _ key: GrepvineKey, after time: Duration, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try await change(key, .after(time), consistency, timeout)
    }

    /// Lets a value expire at a time.
    @discardableResult
    public func expire(
        _ key: GrepvineKey, at time: GrepvineTime, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try await change(key, .at(time), consistency, timeout)
    }

    /// Lets a value stay until it is deleted.
    @discardableResult
    public func persist(
        _ key: GrepvineKey, consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineReceipt {
        try await change(key, .never, consistency, timeout)
    }

    /// How long a value will stay, by the clocks of the cluster.
    public func ttl(
        _ key: GrepvineKey, consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws(GrepvineFailure) -> GrepvineTimeToLive {
        try check(key)
        let question = Question.entry(of: key, consistency ?? configuration.readConsistency)
        let reply = try await reply(
            to: question.request, from: .owner(Partition(of: key)), timeout: timeout)
        guard let entry = try question.answer(in: try reply.result.get()) else { return .absent }
        guard let expiry = entry.expiry else { return .unlimited }
        return .remaining(max(.zero, expiry - (reply.time ?? SystemClock.wall())))
    }

    private func change(
        _ key: Key, _ expiration: Expiration, _ consistency: Consistency?, _ timeout: Duration?
    ) async throws(Failure) -> WriteReceipt {
        try check(key)
        let level = consistency ?? configuration.writeConsistency
        return try await write(.expire(key, expiration, level), key, timeout)
    }

    private func write(
        _ request: Request, _ key: Key, _ timeout: Duration?
    ) async throws(Failure) -> WriteReceipt {
        try await ask(
            .receipt(for: request), of: .owner(Partition(of: key)), timeout: timeout)
    }

    func check(_ key: Key) throws(Failure) {
        if key.bytes.isEmpty { throw Failure(.badRequest, "the key is empty; nothing was sent") }
        if key.bytes.count > Key.longest {
            throw Failure(
                .tooLarge,
                "the key is \(key.bytes.count) bytes, the limit is \(Key.longest); nothing was sent"
            )
        }
    }
}

/// How long a value will stay.
public enum GrepvineTimeToLive: Hashable, Sendable {
    /// There is no value.
    case absent
    /// The value does not expire.
    case unlimited
    case remaining(Duration)
}

extension Entry {
    /// The value as UTF-8; nil when it is not.
    public var text: String? { String(validating: value, as: UTF8.self) }
}
