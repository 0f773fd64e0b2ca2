package import GrepvineDistCore
import GrepvineTransport

/// The options of a keyspace, and the requests that apply them. Keys are complete and values are
/// bytes here, so that the path of a request is not generic.
package struct KeyOperations: Sendable {
    /// How one key is read.
    struct ReadOptions: Hashable {
        /// Nil for the near cache if it covers the key, and otherwise for the default level.
        var level: GrepvineConsistency?
        var atLeast: GrepvineVersion?
    }

    /// The closures whose reads outlive them, so that they must not be older than their start (rule C7).
    struct Fences: OptionSet {
        let rawValue: UInt8

        /// The closure of `getOrCompute`, whose result is stored as current.
        static let computation = Fences(rawValue: 1)
        /// The closure of `withLease`, which may write on the strength of a read.
        static let lease = Fences(rawValue: 2)
    }

    /// The closures of these kinds within which the task runs.
    @TaskLocal static var fences: Fences = []

    static var isFenced: Bool { !fences.isEmpty }

    static var isComputing: Bool { fences.contains(.computation) }

    let client: GrepvineClient
    var consistency: GrepvineConsistency?
    var session: GrepvineSession?
    /// The limit that the caller has named for a whole call.
    var timeLimit: Duration?
    private var deadline: Instant?

    /// The time that is left for the next request; nil for the configuration's `timeout`.
    var timeout: Duration? {
        get { deadline.map { max(.zero, $0 - SystemClock.instant()) } ?? timeLimit }
        set {
            timeLimit = newValue
            deadline = nil
        }
    }

    package init(_ client: GrepvineClient, consistency: GrepvineConsistency? = nil) {
        self.client = client
        self.consistency = consistency
    }

    /// Returns the operations of one call, whose requests share the time limit from now on.
    @inline(__always)
    func started() -> Self {
        guard deadline == nil, let timeLimit else { return self }
        var copy = self
        copy.deadline = SystemClock.instant() + timeLimit
        return copy
    }

    /// Combines the level, the session and the task's fence.
    func readOptions(for key: GrepvineKey, atLeast: GrepvineVersion? = nil) -> ReadOptions {
        var options = ReadOptions(level: consistency, atLeast: atLeast)
        if consistency == nil, Self.isFenced {
            options.level = client.configuration.readConsistency == .all ? .all : .quorum
        }
        switch session?.minVersion(of: key) {
        case nil, .none?: break
        case .version(let version)?: options.atLeast = max(version, atLeast ?? .zero)
        case .unknown?: if options.level != .all { options.level = .quorum }
        }
        return options
    }

    /// Reads a key. A session needs only one owner, unless the near cache can store the result.
    @inline(__always)
    package func entry(of key: GrepvineKey, atLeast: GrepvineVersion? = nil) async throws
        -> StoredEntry?
    {
        let options = readOptions(for: key, atLeast: atLeast)
        guard session == nil else { return try await sessionEntry(of: key, options) }
        if let cached = try cachedEntry(of: key, options) { return cached }
        if client.instruments == nil { return try await fetch(key, options) }
        return try await client.observe(.get) { try await fetch(key, options) }
    }

    private func sessionEntry(of key: GrepvineKey, _ options: ReadOptions) async throws
        -> StoredEntry?
    {
        var entry = try cachedEntry(of: key, options)
        if entry == nil {
            entry = try await client.observe(.get) {
                if isCached(key, options) {
                    do {
                        return try await fetch(key, options)
                    } catch let error as GrepvineError where error.code == .unavailable {}
                }
                var options = options
                options.level = options.level ?? .one
                return try await fetch(key, options)
            }
        }
        if let version = entry??.version { session?.record(version, of: key) }
        return entry ?? nil
    }

    @inline(__always)
    private func fetch(_ key: GrepvineKey, _ options: ReadOptions) async throws -> StoredEntry? {
        let operations = started()
        let entry = try await client.perform(try readCall(key, options))
        return try await operations.reassembled(entry, of: key, options.level)
    }

    /// Whether a read goes through the near cache.
    func isCached(_ key: GrepvineKey, _ options: ReadOptions) -> Bool {
        options.level == nil && client.nearCache?.covers(key) == true
    }

    /// Returns the near cache's answer, which is `.some(nil)` for an absent key, or nil if the read
    /// must go to the cluster.
    @inline(__always)
    func cachedEntry(of key: GrepvineKey, _ options: ReadOptions) throws -> StoredEntry?? {
        guard isCached(key, options), let nearCache = client.nearCache else { return nil }
        try Task.checkCancellation()
        return nearCache.lookup(key, atLeast: options.atLeast)
    }

    /// Returns the request for a read that `cachedEntry` has not answered.
    @inline(__always)
    func readRequest(for key: GrepvineKey, _ options: ReadOptions) -> TypedRequest<StoredEntry?> {
        guard !isCached(key, options) else {
            return .trackedEntry(of: key, atLeast: options.atLeast)
        }
        return .entry(
            of: key, options.level ?? client.configuration.readConsistency,
            atLeast: options.atLeast
        )
    }

    @inline(never)
    func readCall(_ key: GrepvineKey, _ options: ReadOptions) throws -> TypedCall<StoredEntry?> {
        try client.makeCall(readRequest(for: key, options), for: key, timeout: timeout)
    }

    /// Reads a key from the cluster, and returns it with the cluster's time. A string may lack its
    /// bytes in the mode `header`, and a chunked collection is not reassembled.
    package func timedEntry(of key: GrepvineKey, mode: ReadMode = .header) async throws
        -> (StoredEntry, now: GrepvineTime)?
    {
        let options = readOptions(for: key)
        let read = TypedRequest.entry(
            of: key, options.level ?? client.configuration.readConsistency,
            atLeast: options.atLeast, mode: mode
        )
        return try await client.observe(.timeToLive) {
            try key.validate()
            let reply = try await client.reply(
                to: read.request, from: .owner(Partition(of: key)), timeout: timeout)
            if let time = reply.time { client.flights.noteClusterTime(time) }
            return try read.output(in: try reply.response())
                .map { ($0, reply.time ?? SystemClock.wall()) }
        }
    }

    /// Makes sure that the client's `clusterTime` does not depend on its own clock being right.
    ///
    /// - Parameter key: Any key that the caller may read.
    func synchronizeClock(by key: GrepvineKey) async throws {
        if client.flights.claimClockCheck() { _ = try await timedEntry(of: key) }
    }

    /// Returns the level of a write, or nil for the cluster's default.
    @inline(__always)
    func writeLevel(of key: GrepvineKey) -> GrepvineConsistency? {
        if let consistency { return consistency }
        guard let level = client.configuration.writeConsistency else { return nil }
        return client.nearCache?.writeLevel(of: key, default: level) ?? level
    }

    /// Sends the write that `request` makes for a level.
    @inline(__always)
    func write(
        _ key: GrepvineKey, as name: ObservedOperation.Name,
        _ request: (GrepvineConsistency?) -> Request
    ) async throws -> GrepvineWriteReceipt {
        let receipt =
            client.instruments == nil
            ? try await client.perform(try writeCall(key, request))
            : try await client.observe(name) {
                try await client.perform(try writeCall(key, request))
            }
        session?.record(receipt.version, of: key)
        return receipt
    }

    @inline(never)
    private func writeCall(_ key: GrepvineKey, _ request: (GrepvineConsistency?) -> Request) throws
        -> TypedCall<GrepvineWriteReceipt>
    {
        try client.makeCall(.receipt(for: request(writeLevel(of: key))), for: key, timeout: timeout)
    }

    /// Runs an atomic command, and throws if it replies with an error.
    ///
    /// - Parameter isReadOnly: Whether the command changes nothing.
    @discardableResult
    package func execute(_ command: AtomicCommand, on key: GrepvineKey, isReadOnly: Bool = false)
        async throws -> (reply: CommandReply, version: GrepvineVersion)
    {
        let typedCall = try client.makeCall(
            .outcome(of: command, on: key), for: key, timeout: timeout)
        typedCall.call.isReadOnlyCommand = isReadOnly
        let outcome = try await client.perform(typedCall)
        if case .error(let text, let code) = outcome.reply {
            throw GrepvineError(reply: text, code, isDefinite: true)
        }
        if outcome.reply != .null { session?.record(outcome.version, of: key) }
        return outcome
    }
}

extension GrepvineKey {
    /// Throws unless a client may read this key. Nodes also refuse plain writes to a tag's key.
    @inline(__always)
    func validate() throws(GrepvineError) {
        guard !Self.isReadable(bytes), let reason = Self.validationError(bytes) else { return }
        throw error(reason)
    }

    private func error(_ reason: String) -> GrepvineError {
        if bytes.isEmpty { return .notApplied(.badRequest, "the key is empty; nothing was sent") }
        guard bytes.count > Self.maxLength else {
            return .notApplied(.badRequest, "\(reason); nothing was sent")
        }
        return .notApplied(
            .tooLarge,
            "the key is \(bytes.count) bytes, the limit is \(Self.maxLength); nothing was sent")
    }
}
