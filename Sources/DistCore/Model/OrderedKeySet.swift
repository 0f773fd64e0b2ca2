/// Distinct keys in the order of their insertion. The owner keeps its values in an array with the
/// same positions. A small set takes one allocation, and finds a key without SipHash or a copy.
package struct OrderedKeySet: Sendable {
    private var members: [(key: GrepvineKey, hash: UInt64)] = []
    /// The position of each key, once there are too many to search.
    private var positions: [GrepvineKey: Int] = [:]

    /// Clients can choose keys with equal hashes, so this also bounds the cost of a search.
    private static let maxSearched = 64

    package init() {}

    /// Creates a set of the first occurrence of each key.
    package init(_ keys: [GrepvineKey]) {
        reserveCapacity(keys.count)
        for key in keys { insert(key) }
    }

    package var elements: [GrepvineKey] { members.map(\.key) }

    package subscript(position: Int) -> GrepvineKey { members[position].key }

    package func position(of key: GrepvineKey) -> Int? {
        guard positions.isEmpty else { return positions[key] }
        return key.bytes.withRawSpan { search($0, FastHash.hash($0, secret: 0)) }
    }

    package func position(ofName name: ArraySlice<UInt8>) -> Int? {
        guard positions.isEmpty else { return positions[GrepvineKey(Array(name))] }
        // Safe: every byte of a `UInt8` is initialised.
        let bytes = unsafe name.span.bytes
        return search(bytes, FastHash.hash(bytes, secret: 0))
    }

    /// Appends a key. Returns false if the set has it already.
    @discardableResult
    package mutating func insert(_ key: GrepvineKey) -> Bool {
        let hash = key.bytes.withRawSpan { FastHash.hash($0, secret: 0) }
        let known = positions.isEmpty ? key.bytes.withRawSpan { search($0, hash) } : positions[key]
        guard known == nil else { return false }
        members.append((key, hash))
        guard members.count > Self.maxSearched else { return true }
        for index in positions.count..<members.count { positions[members[index].key] = index }
        return true
    }

    package mutating func reserveCapacity(_ count: Int) {
        members.reserveCapacity(count)
        if count > Self.maxSearched { positions.reserveCapacity(count) }
    }

    private func search(_ name: RawSpan, _ hash: UInt64) -> Int? {
        for index in members.indices where members[index].hash == hash {
            if members[index].key.bytes.withRawSpan({ $0.hasSameBytes(as: name) }) { return index }
        }
        return nil
    }
}
