import GrepvineDistCore
import GrepvineTransport

/// The read with which `getOrCompute` begins: a key and its tags, in one round trip. Only calls with
/// equal lookups share a flight.
struct ComputeLookup: Hashable, Sendable {
    let key: GrepvineKey
    let tags: TagSet
    let options: KeyOperations.ReadOptions
    private let tagOptions: KeyOperations.ReadOptions

    init(_ key: GrepvineKey, _ tags: TagSet, _ operations: KeyOperations) {
        self.key = key
        self.tags = tags
        options = operations.reading(.value).readOptions(for: key)
        tagOptions = KeyOperations.ReadOptions(
            level: options.level ?? operations.client.tagLevel(for: [key]))
    }

    /// Returns the near cache's answer, in which an invalidated value is absent, or else nil.
    func cachedEntry(in client: GrepvineClient) throws -> StoredEntry?? {
        let operations = KeyOperations(client)
        guard let cached = try operations.cachedEntry(of: key, options) else { return nil }
        guard let entry = cached else { return .some(nil) }
        var generations: [GrepvineVersion] = []
        for key in tags.keys {
            guard let tag = try operations.cachedEntry(of: key, tagOptions) else { return nil }
            generations.append(tag?.version ?? .zero)
        }
        return .some(entry.isCurrent(for: TagSet.stamp(of: generations)) ? entry : nil)
    }

    /// Reads the key, and leaves half of the time for computing it in case the read times out.
    /// Callers share the first read that is sent after their call, so each sees its own writes.
    func entry(in client: GrepvineClient, _ timeout: Duration) async throws -> StoredEntry? {
        let hasFallback = client.configuration.computesDuringOutage
        let deadline = SystemClock.instant() + (hasFallback ? timeout / 2 : timeout)
        do {
            return try await client.flights.outcome(
                .read, of: self, as: StoredEntry.self, until: deadline
            ) { _ in
                let sentAt = SystemClock.instant()
                do {
                    let entry = try await read(in: client, failsFast: hasFallback)
                    return FlightTable.Outcome(entry, validAt: sentAt)
                } catch {
                    return FlightTable.Outcome(error)
                }
            }.value(as: StoredEntry.self)
        } catch let failure as GrepvineError where client.computes(despite: failure) {
            throw CacheFailure(cause: failure)
        }
    }

    /// Submits all reads before it waits for one, so that they share frames.
    private func read(in client: GrepvineClient, failsFast: Bool) async throws -> StoredEntry? {
        let operations = KeyOperations(client)
        var generations: [GrepvineVersion] = []
        let valueRead = try operations.readCall(key, options)
        var tagReads: [(index: Int, read: TypedCall<StoredEntry?>)] = []
        for (index, key) in tags.keys.enumerated() {
            let cached = try operations.cachedEntry(of: key, tagOptions)
            generations.append(cached??.version ?? .zero)
            if cached == nil { tagReads.append((index, try operations.readCall(key, tagOptions))) }
        }
        let calls = [valueRead.call] + tagReads.map { $0.read.call }
        for call in calls {
            call.failsFast = failsFast
            try await client.submitOnceStarted(call)
        }
        for call in calls { await client.waitUntilComplete(call) }
        let entry = try valueRead.takeOutput()
        for (index, read) in tagReads {
            generations[index] = try read.takeOutput()?.version ?? .zero
        }
        return entry?.isCurrent(for: TagSet.stamp(of: generations)) == true ? entry : nil
    }
}
