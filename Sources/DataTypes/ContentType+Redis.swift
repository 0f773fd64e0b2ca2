package import GrepvineDistCore

extension GrepvineContentType {
    /// The content type that a collection has once it is chunked.
    var chunked: GrepvineContentType {
        switch self {
        case .list: .chunkedList
        case .hash: .chunkedHash
        case .set: .chunkedSet
        case .sortedSet: .chunkedSortedSet
        case .stream: .chunkedStream
        default: self
        }
    }

    /// Returns the numeric type code (`kind`) for a Redis type name such as `hash`. An unknown name
    /// yields 255, which matches no type.
    package static func kind(redisName: String) -> UInt8 {
        let all: [GrepvineContentType] = [.bytes, .hash, .list, .set, .sortedSet, .stream]
        return all.first { $0.redisName == redisName }?.kind ?? 255
    }

    /// The type name that the TYPE command returns.
    package var redisName: String {
        switch unchunked {
        case .hash: "hash"
        case .list: "list"
        case .set: "set"
        case .sortedSet: "zset"
        case .stream: "stream"
        default: "string"
        }
    }
}
