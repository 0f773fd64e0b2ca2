import GrepvineDistCore
import GrepvineNodeCore

/// A state of a key that a stream delivers unless the reader already has it.
final class FeedCandidate {
    enum Stage {
        case new
        /// The key's other owners are being asked whether the reader has the state.
        case inspecting
        /// The record must be read, for its value or, of an existing key, for its metadata.
        case needsRead
        case reading
        case needsSearch
        case ready
        case dropped
    }

    let key: GrepvineKey
    let fingerprint: DeliveredStates.Fingerprint
    /// The node whose journal has the state; nil for an existing key.
    let source: NodeID?
    /// Whether the source could not match the state against the followed grep.
    let isUnsearched: Bool
    /// The state that the source has reported, and the same or a later one to deliver.
    let reported: ChangedState
    var state: ChangedState
    var hit: PackedHit?
    var value: [UInt8]?
    /// Whether the value is absent for the reader, who gets a delete in its place.
    var isHidden: Bool = false
    /// The shared form of a large `value`.
    var payload: SharedPayloads.Payload?
    /// The size of the value or hit that was discarded for lack of room.
    var discardedBytes: Int?
    /// The candidate's part of `FeedReads.reservedBytes`.
    var reservedBytes = 0
    var stage = Stage.new
    var failedReads = 0
    /// Whether the candidate was dropped because no owner has its version any more.
    var isLost = false

    init(
        _ key: GrepvineKey, _ state: ChangedState, from source: NodeID?, isUnsearched: Bool = false
    ) {
        self.key = key
        self.state = state
        self.source = source
        self.isUnsearched = isUnsearched
        reported = state
        fingerprint = DeliveredStates.Fingerprint(key)
    }

    convenience init(_ hit: PackedHit, from source: NodeID?) {
        self.init(hit.key, ChangedState(version: hit.version, kind: .set), from: source)
        self.hit = hit
    }

    /// The approximate size of the event in a reply, in bytes.
    var size: Int { hit?.size ?? key.bytes.count + 64 + (value?.count ?? 0) }

    /// Discards everything that was decided or read.
    func reset() {
        stage = .new
        state = reported
        value = nil
        isHidden = false
        payload = nil
        reservedBytes = 0
    }

    /// Turns a value whose expiry time has passed into its removal.
    func expireIfDue(at now: GrepvineTime) {
        guard state.kind == .set, let expiry = state.expiry, expiry <= now else { return }
        state.kind = .expire
        value = nil
    }

    func change(includesExpiries: Bool) -> GrepvineChange {
        guard state.kind == .set, !isHidden else {
            let kind = includesExpiries && state.kind != .set ? state.kind : .delete
            return GrepvineChange(key: key, version: state.version, kind: kind)
        }
        return GrepvineChange(
            key: key, version: state.version, kind: .set, contentType: state.contentType,
            expiry: state.expiry, value: value)
    }
}
