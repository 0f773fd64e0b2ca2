package import GrepvineDistCore
import GrepvineNodeCore

/// The options of Redis's CLIENT TRACKING that the node applies.
package struct TrackingOptions: Hashable, Sendable {
    /// The connection that receives the invalidations instead of the client itself.
    package var redirect: UInt64?
    /// In broadcasting mode (BCAST), the prefixes of the names whose changes are sent; empty in the
    /// default mode.
    package var prefixes: [[UInt8]] = []
    /// Whether the client's own writes are left out (NOLOOP).
    package var skipsOwnWrites = false
    /// The keys that may be broadcast to the client; nil for all.
    package var scope: KeyScope?

    package init() {}

    package var isBroadcast: Bool { !prefixes.isEmpty }

    func broadcasts(_ key: GrepvineKey) -> Bool {
        key.hasName(startingWithAnyOf: prefixes) && scope?.contains(key.bytes) ?? true
    }
}

/// A tracker's state for one connection: the keys that it holds, and its undelivered invalidations.
package struct TrackingClient {
    /// The connection's writes of one key that are in flight.
    private struct OwnWrites {
        var count = 0
        var deadline = Instant.start
        /// The causes of the invalidations that wait for the outcome. Two suffice to tell whether
        /// all of them are due to one write.
        var deferred: [GrepvineVersion] = []
        /// Whether a read of the key has begun meanwhile, whose reply may follow that of a write.
        var precedesRead = false
    }

    /// The size of the undelivered keys at which all keys are invalidated instead.
    private static let maxPendingBytes = 1 << 20
    private static let maxOwnVersions = 4096
    /// The longest time for which a write defers the invalidations of its key.
    private static let maxDeferral = Duration.milliseconds(500)

    /// The options of a Redis client; nil for a client that polls over RPC.
    var options: TrackingOptions?
    var keys: Set<GrepvineKey> = []
    /// When the tracked reads in flight began, by their request numbers.
    var reads: [UInt64: Instant] = [:]
    /// The request that waits for invalidations.
    var poll: (id: RequestID, arrivedAt: Instant)?
    /// The number of the last `InvalidationBatch`.
    var sequence: UInt64 = 0

    private var pending: Set<GrepvineKey> = []
    private var pendingBytes = 0
    private(set) var dropsAll = false
    private var writes: [GrepvineKey: OwnWrites] = [:]
    /// The versions of the connection's writes whose broadcast is still to come and not needed.
    private var ownVersions: Set<GrepvineVersion> = []

    var hasPending: Bool { dropsAll || !pending.isEmpty }
    var hasWrites: Bool { !writes.isEmpty }

    /// Queues an invalidation, or defers it while the connection is writing the key.
    ///
    /// - Parameter cause: The key's new version; `.zero` if there is none.
    mutating func invalidate(_ key: GrepvineKey, cause: GrepvineVersion) {
        guard ownVersions.isEmpty || ownVersions.remove(cause) == nil else { return }
        guard let deferred = writes[key]?.deferred else { return queue(key) }
        if deferred.count < 2, !deferred.contains(cause) { writes[key]?.deferred.append(cause) }
    }

    mutating func queue(_ key: GrepvineKey) {
        guard !dropsAll, pending.insert(key).inserted else { return }
        pendingBytes += key.bytes.count + 16
        if pendingBytes > Self.maxPendingBytes { invalidateAll() }
    }

    mutating func invalidateAll() {
        dropsAll = true
        pending = []
        pendingBytes = 0
    }

    /// Returns the queued keys in ascending order, or nil for all keys.
    mutating func takePending() -> [GrepvineKey]? {
        defer {
            dropsAll = false
            pending = []
            pendingBytes = 0
        }
        return dropsAll ? nil : pending.sorted()
    }

    /// - Parameter isOnlyWrite: Whether the connection has no other write in flight.
    mutating func beginWrite(of key: GrepvineKey, isOnlyWrite: Bool, now: Instant) {
        var own = writes[key] ?? OwnWrites()
        if own.count == 0 { own.deadline = now + Self.maxDeferral }
        own.count = isOnlyWrite ? 1 : own.count + 1
        writes[key] = own
    }

    mutating func noteRead(of key: GrepvineKey) {
        if hasWrites { writes[key]?.precedesRead = true }
    }

    /// Ends a write, and returns whether its key must be invalidated directly after its reply.
    mutating func finishWrite(of key: GrepvineKey, _ outcome: OwnWriteOutcome, now: Instant) -> Bool
    {
        let own = writes[key] ?? OwnWrites()
        let remaining = OwnWrites(
            count: own.count - 1, deadline: now + Self.maxDeferral, precedesRead: own.precedesRead)
        writes[key] = remaining.count > 0 ? remaining : nil
        // An invalidation with another cause may concern the later read, and must follow its reply.
        if own.precedesRead, own.deferred.contains(where: { $0 == .zero || $0 != outcome.version })
        {
            queue(key)
        }
        guard let options, outcome != .unchanged else { return !own.deferred.isEmpty }
        let isSkipped = options.skipsOwnWrites && outcome == .wrote(outcome.version)
        guard options.isBroadcast else { return !isSkipped && !own.deferred.isEmpty }
        guard options.broadcasts(key) else { return !own.deferred.isEmpty }
        if outcome.version != .zero, !own.deferred.contains(outcome.version) {
            if ownVersions.count >= Self.maxOwnVersions { ownVersions = [] }
            ownVersions.insert(outcome.version)
        }
        return !isSkipped || own.deferred.contains { $0 != outcome.version }
    }

    /// Queues the invalidations that slow writes have deferred for too long.
    mutating func endDeferrals(now: Instant) {
        for (key, own) in writes where own.deadline <= now {
            if !own.deferred.isEmpty { queue(key) }
            writes[key] = nil
        }
    }
}

/// The effect of a tracking client's own write on its key.
enum OwnWriteOutcome: Equatable {
    case unchanged
    /// A quorum has this version, which contains no other client's change.
    case wrote(GrepvineVersion)
    /// An atomic command has read or written this version, perhaps together with the commands of
    /// other clients. It is `.zero` if the key had no record.
    case reached(GrepvineVersion)
    case unknown

    init(_ response: Response) {
        switch response {
        case .written(let receipt) where !receipt.existed: self = .unchanged
        case .written(let receipt) where receipt.acks * 2 > receipt.owners:
            self = .wrote(receipt.version)
        case .atomic(_, let version): self = .reached(version)
        case .failure(let failure) where failure.isDefinite: self = .unchanged
        default: self = .unknown
        }
    }

    /// The key's version afterwards; `.zero` if it is not known.
    var version: GrepvineVersion {
        switch self {
        case .wrote(let version), .reached(let version): version
        case .unchanged, .unknown: .zero
        }
    }

    /// Whether the write may have changed a key that was read in this state.
    func outdates(_ state: KeyState) -> Bool {
        switch self {
        case .unchanged: false
        case .unknown: true
        case .wrote(let version), .reached(let version):
            version == .zero ? state.exists : version > state.version
        }
    }
}
