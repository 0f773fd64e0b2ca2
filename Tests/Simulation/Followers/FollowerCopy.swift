import GrepvineDistCore

/// A follower's copy of the keys, built from the events of a feed or a followed grep. It keeps the
/// highest version of each key, and detects events that are out of order.
struct FollowerCopy {
    /// The newest state of a key that has been delivered.
    struct State {
        var change: GrepvineChange
        /// The number of the stream that delivered it.
        let stream: Int
    }

    /// An event that does not advance its key.
    struct Anomaly: Equatable {
        /// Whether the version is older than the one in the copy, and not merely the same.
        let isReversal: Bool
        /// Whether the same stream has delivered the newer state, or has a newer flush in its
        /// cursor. That is a violation even after a failure.
        let isWithinStream: Bool
    }

    private(set) var states: [GrepvineKey: State] = [:]
    /// The version up to which FLUSHALL has removed all keys.
    private(set) var flushed = GrepvineVersion.zero

    mutating func apply(_ change: GrepvineChange, stream: Int) -> Anomaly? {
        guard change.version > flushed else {
            return Anomaly(isReversal: true, isWithinStream: true)
        }
        let state = State(change: change, stream: stream)
        guard let known = states[change.key], !Self.supersedes(change, known.change) else {
            states[change.key] = state
            return nil
        }
        let isReversal = Self.supersedes(known.change, change)
        if !isReversal { states[change.key] = state }
        return Anomaly(isReversal: isReversal, isWithinStream: known.stream == stream)
    }

    /// Returns the version up to which the copy has the key's changes.
    func version(of key: GrepvineKey) -> GrepvineVersion {
        max(states[key]?.change.version ?? .zero, flushed)
    }

    mutating func flush(upTo version: GrepvineVersion) {
        flushed = max(flushed, version)
        states = states.filter { $0.value.change.version > version }
    }

    /// The expiry of a value follows its write, although both have one version.
    private static func supersedes(_ new: GrepvineChange, _ old: GrepvineChange) -> Bool {
        new.version == old.version
            ? old.kind == .set && new.kind != .set : new.version > old.version
    }
}

/// The facts about one key with which a follower's copy must agree once the cluster has converged.
struct FinalKeyState {
    /// The record of the key's owners; nil if they have no value. It may have expired.
    var stored: Record?
    /// Whether the value is on disk, so that `stored` lacks it.
    var isSpilled = false
    /// Whether the copy must have the stored value even if it has no earlier version of the key.
    var isRequired = false
    /// The newest write that began after the follower's start and was acknowledged at QUORUM.
    var acknowledged = GrepvineVersion.zero
    /// The version above which writes may have been lost after their delivery, because no quorum
    /// had them; nil if the run has lost no write.
    var mayLoseAbove: GrepvineVersion?
    var mayBeEvicted = false
    /// The latest time that a node's clock may show.
    var time = GrepvineTime(milliseconds: 0)

    /// The stored value, unless it may have expired.
    var live: Record? { stored.flatMap { $0.isLive(at: time) ? $0 : nil } }
}

extension FollowerCopy {
    /// The result of comparing one key with the cluster.
    enum Verdict: Equatable {
        case agrees
        /// The copy has a version that no quorum had, and that the cluster has lost.
        case hasLostVersion
        case differs(String)
    }

    func compare(_ key: GrepvineKey, with final: FinalKeyState, for query: ChangeQuery) -> Verdict {
        let known = states[key]?.change
        let version = version(of: key)
        if query.grep == nil, version < final.acknowledged {
            return .differs("missed \(final.acknowledged), which was acknowledged")
        }
        let mismatch =
            query.grep == nil
            ? Self.mismatch(of: known, with: final, for: query)
            : Self.mismatch(ofHit: known?.version, with: final)
        guard let mismatch else { return .agrees }
        let isLost = final.mayLoseAbove.map { version > max($0, final.stored?.version ?? .zero) }
        return known != nil && isLost == true ? .hasLostVersion : .differs(mismatch)
    }

    private static func mismatch(ofHit version: GrepvineVersion?, with final: FinalKeyState)
        -> String?
    {
        guard let live = final.live, final.isRequired, version != live.version else { return nil }
        return "missed the match in \(live.version)"
    }

    private static func mismatch(
        of known: GrepvineChange?, with final: FinalKeyState, for query: ChangeQuery
    ) -> String? {
        guard let live = final.live else {
            guard let known, known.kind == .set, !final.mayBeEvicted else { return nil }
            guard let expiry = known.expiry, expiry <= final.time else {
                return "missed the removal of the key"
            }
            // The owners report an expiry when they remove the value.
            return query.includesExpiries && final.stored == nil ? "missed the expiry" : nil
        }
        guard known != nil || final.isRequired else { return nil }
        guard let known, known.kind == .set, known.version == live.version else {
            return "missed \(live.version)"
        }
        if known.expiry != live.expiry { return "has the wrong expiry" }
        if known.contentType != live.contentType.unchunked { return "has the wrong content type" }
        guard query.includesValues, !live.contentType.isCollection else {
            return known.value == nil ? nil : "has a value that it should not have"
        }
        guard let value = known.value else { return final.mayBeEvicted ? nil : "has no value" }
        return final.isSpilled || value == live.value ? nil : "has the wrong value"
    }
}
