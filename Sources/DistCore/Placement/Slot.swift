/// One of the 16,384 hash slots, computed as in Redis Cluster so that cluster-aware Redis clients
/// can route requests to owners.
package struct Slot: Hashable, Comparable, Sendable, Validated {
    package let number: UInt16

    package static let count = 16_384

    package init(number: UInt16) {
        precondition(Int(number) < Self.count, "slot \(number) is not below \(Self.count)")
        self.number = number
    }

    package init(of key: GrepvineKey) { self = key.bytes.withRawSpan { Slot(of: $0) } }

    /// Computes the slot of a stored key. A name has the same slot in every database.
    package init(of key: RawSpan) {
        let start = DatabaseKeyPrefix.split(key).nameStart
        self.init(ofName: key.extracting(start..<key.byteCount))
    }

    /// Computes the slot as a Redis client does: from the CRC16 (XMODEM) of the name, or of its
    /// `{hash tag}` if it has a non-empty one.
    @inline(__always)
    package init(ofName key: RawSpan) {
        // A single pass computes the CRC and detects a `{`, which few keys contain.
        let (crc, hasBrace) = CRC16.checksum(key)
        number = (hasBrace ? Self.taggedChecksum(key) : crc) & 16_383
    }

    package var partition: Partition { Partition(number: number / Partition.slots) }

    package static func < (left: Slot, right: Slot) -> Bool { left.number < right.number }

    /// Checksum of the hash tag, between the first `{` and the next `}`; of the whole key if the
    /// tag is missing or empty.
    @inline(never)
    private static func taggedChecksum(_ key: RawSpan) -> UInt16 {
        var open = 0
        while open < key.byteCount, key[open] != UInt8(ascii: "{") { open += 1 }
        var close = open + 1
        while close < key.byteCount, key[close] != UInt8(ascii: "}") { close += 1 }
        let isTag = close < key.byteCount && close > open + 1
        return CRC16.checksum(isTag ? key.extracting(open + 1..<close) : key).crc
    }

    package var isValid: Bool { number < Self.count }
}

/// A range of sixteen contiguous slots, equivalent to a Dynamo partition or Riak vnode. It is the
/// unit of ownership, digests, data transfer and anti-entropy.
package struct Partition: Hashable, Comparable, Sendable, Validated, CustomStringConvertible {
    package let number: UInt16

    package static let count = 1024
    package static let slots: UInt16 = 16

    package init(number: UInt16) {
        precondition(Int(number) < Self.count, "partition \(number) is not below \(Self.count)")
        self.number = number
    }

    package init(of key: GrepvineKey) { self = Slot(of: key).partition }

    package static func < (left: Partition, right: Partition) -> Bool {
        left.number < right.number
    }

    /// Every partition, in order.
    package static let all: [Partition] = (0..<UInt16(count)).map(Partition.init(number:))

    package var isValid: Bool { number < Self.count }

    package var description: String { "\(number)" }
}
