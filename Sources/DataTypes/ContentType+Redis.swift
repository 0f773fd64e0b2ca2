package import GrepvineDistCore

extension ContentType {
    /// What a collection is once it has pieces.
    var whenLong: ContentType {
        switch self {
        case .list: .longList
        case .hash: .longHash
        case .set: .longSet
        case .sortedSet: .longSortedSet
        case .stream: .longStream
        default: self
        }
    }

    /// 255, which is no type, for a name that is none.
    package static func kind(redisName: String) -> UInt8 {
        let all: [ContentType] = [.bytes, .hash, .list, .set, .sortedSet, .stream]
        return all.first { $0.redisName == redisName }?.kind ?? 255
    }

    /// What TYPE of the Redis protocol says.
    package var redisName: String {
        switch whenShort {
        case .hash: "hash"
        case .list: "list"
        case .set: "set"
        case .sortedSet: "zset"
        case .stream: "stream"
        default: "string"
        }
    }
}
