package import GrepvineDistCore
package import GrepvineNodeCore

/// A message from a tracker to an owner: the keys that its clients hold, and its heartbeat.
package struct TrackMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.track
    package static let layout = WireLayout(
        Self.init, \.stream, \.sequence, \.heartbeat, \.prefixes, \.keys)
    /// The size in bytes above which the messages of a stream take no more keys.
    static let maxSize = 256 << 10
    /// The most prefixes in a message. A tracker that has more asks for all keys.
    static let maxPrefixes = 64

    var stream: UInt64
    /// The number of the message in its stream, from 1.
    var sequence: UInt64 = 0
    /// The number of the heartbeat that follows the keys; 0 for none.
    var heartbeat: UInt64 = 0
    /// The prefixes of the names whose changes the tracker wants from now on; nil if unchanged.
    var prefixes: [[UInt8]]?
    var keys: [VersionedKey] = []

    package var isValid: Bool {
        guard let prefixes else { return true }
        return prefixes.count <= Self.maxPrefixes && prefixes.allSatisfy { $0.count <= UInt16.max }
    }
}

/// A message from an owner to a tracker: invalidations, and the answer to a heartbeat.
package struct InvalidateMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.invalidate
    package static let layout = WireLayout(
        Self.init, \.stream, \.sequence, \.heartbeat, \.confirmed, \.isIncomplete, \.items)

    enum Item: Equatable, WireValue {
        /// The end of a registration. `cause` is the newer version, or `.zero` if there is none.
        /// `rank` is the number of other nodes on which a client has been blocked for longer.
        case invalidated(VersionedKey, cause: GrepvineVersion, rank: UInt8 = 0)
        /// A new version of a key with one of the tracker's prefixes.
        case written(GrepvineKey, GrepvineVersion)
        /// The expiry or eviction of a value with one of the tracker's prefixes.
        case removed(GrepvineKey, GrepvineVersion)

        func write(to body: inout ByteWriter) {
            switch self {
            case .invalidated(let held, let cause, let rank): body.write(case: 0, held, cause, rank)
            case .written(let key, let version): body.write(case: 1, key, version)
            case .removed(let key, let version): body.write(case: 2, key, version)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: try .invalidated(body.read(), cause: body.read(), rank: body.read())
            case 1: try .written(body.read(), body.read())
            case 2: try .removed(body.read(), body.read())
            default: throw MalformedMessage()
            }
        }

        var isValid: Bool {
            switch self {
            case .invalidated: true
            case .written(let key, _), .removed(let key, _): GrepvineKey.isValid(key.bytes)
            }
        }
    }

    var stream: UInt64
    /// The number of the message in its stream, from 1; 0 if the owner does not have the stream.
    var sequence: UInt64 = 0
    /// The heartbeat that is answered after the items; 0 for none.
    var heartbeat: UInt64 = 0
    /// The partitions in which the owner counts towards a quorum, if a heartbeat is answered.
    var confirmed: PartitionSet?
    /// Whether changes of keys with the tracker's prefixes were left out.
    var isIncomplete = false
    var items: [Item] = []

    var isEmpty: Bool { heartbeat == 0 && !isIncomplete && items.isEmpty }

    package var isValid: Bool { (heartbeat == 0) == (confirmed == nil) }
}
