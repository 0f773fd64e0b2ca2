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

    /// The type with a Redis name such as `hash`, in lower case.
    init?(redisName: String) {
        let all: [GrepvineContentType] = [.bytes, .hash, .list, .set, .sortedSet, .stream]
        guard let type = all.first(where: { $0.redisName == redisName }) else { return nil }
        self = type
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
