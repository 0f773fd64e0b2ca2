import GrepvineDistCore
package import GrepvineReplication

/// A message from a tracker to an owner: the keys that its clients hold, and its heartbeat.
package struct TrackMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.track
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

    init(stream: UInt64) { self.stream = stream }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64)
        body.write(stream, sequence)
        body.write(heartbeat)
        body.write(UInt8(prefixes.map { $0.count + 1 } ?? 0))
        for prefix in prefixes ?? [] { body.write(uint16Prefixed: prefix) }
        for key in keys { key.write(to: &body) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let stream = reader.readUInt64(), let sequence = reader.readUInt64(),
            let heartbeat = reader.readUInt64(), let count = reader.readUInt8(),
            count <= Self.maxPrefixes + 1
        else { return nil }
        (self.stream, self.sequence, self.heartbeat) = (stream, sequence, heartbeat)
        prefixes = count == 0 ? nil : []
        for _ in 1..<max(1, count) {
            guard let prefix = reader.readUInt16Prefixed() else { return nil }
            prefixes?.append(Array(prefix))
        }
        while reader.remaining > 0 {
            guard let key = VersionedKey(reading: &reader) else { return nil }
            keys.append(key)
        }
    }
}

/// A message from an owner to a tracker: invalidations, and the answer to a heartbeat.
package struct InvalidateMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.invalidate

    enum Item: Equatable {
        /// The end of a registration. `cause` is the newer version, or `.zero` if there is none.
        /// `rank` is the number of other nodes on which a client has been blocked for longer.
        case invalidated(VersionedKey, cause: GrepvineVersion, rank: UInt8 = 0)
        /// A new version of a key with one of the tracker's prefixes.
        case written(GrepvineKey, GrepvineVersion)
        /// The expiry or eviction of a value with one of the tracker's prefixes.
        case removed(GrepvineKey, GrepvineVersion)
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

    init(stream: UInt64) { self.stream = stream }

    var isEmpty: Bool { heartbeat == 0 && !isIncomplete && items.isEmpty }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 192)
        body.write(stream, sequence)
        body.write(heartbeat)
        confirmed?.write(to: &body)
        body.write(UInt8(isIncomplete ? 1 : 0))
        for item in items {
            switch item {
            case .invalidated(let held, let cause, let rank):
                body.write(UInt8(0))
                held.write(to: &body)
                body.write(cause)
                body.write(rank)
            case .written(let key, let version), .removed(let key, let version):
                body.write(UInt8(1))
                let state = KeyState(version: version, exists: item == .written(key, version))
                VersionedKey(key: key, state: state).write(to: &body)
            }
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let stream = reader.readUInt64(), let sequence = reader.readUInt64(),
            let heartbeat = reader.readUInt64()
        else { return nil }
        (self.stream, self.sequence, self.heartbeat) = (stream, sequence, heartbeat)
        confirmed = heartbeat == 0 ? nil : PartitionSet(reading: &reader)
        guard heartbeat == 0 || confirmed != nil, let flag = reader.readUInt8(), flag <= 1 else {
            return nil
        }
        isIncomplete = flag == 1
        while let tag = reader.readUInt8() {
            guard tag <= 1, let item = VersionedKey(reading: &reader) else { return nil }
            if tag == 1 {
                let (key, version) = (item.key, item.state.version)
                items.append(item.state.exists ? .written(key, version) : .removed(key, version))
            } else {
                guard let cause = reader.readVersion(), let rank = reader.readUInt8() else {
                    return nil
                }
                items.append(.invalidated(item, cause: cause, rank: rank))
            }
        }
    }
}

extension VersionedKey {
    fileprivate func write(to body: inout ByteWriter) {
        body.write(uint16Prefixed: key.bytes)
        body.write(state.version)
        body.write(UInt8(state.exists ? 1 : 0) | (waitingSince == nil ? 0 : 2))
        if let waitingSince { body.write(UInt64(bitPattern: waitingSince.milliseconds)) }
    }

    fileprivate init?(reading reader: inout ByteReader) {
        guard let key = reader.readUInt16Prefixed().map(Array.init), GrepvineKey.isValid(key),
            let version = reader.readVersion(), let flags = reader.readUInt8(), flags <= 3
        else { return nil }
        self.init(key: GrepvineKey(key), state: KeyState(version: version, exists: flags & 1 == 1))
        guard flags & 2 != 0 else { return }
        guard let time = reader.readUInt64() else { return nil }
        waitingSince = GrepvineTime(milliseconds: Int64(bitPattern: time))
    }
}
