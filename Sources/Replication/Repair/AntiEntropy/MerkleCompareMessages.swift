package import GrepvineDistCore

/// Carries salted Merkle tree hashes of the partitions that two owners share. The root is sent
/// first, and leaves only for branches that differ, so replicas in sync exchange one small message
/// each way (rule A1).
package struct MerkleCompareMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.merkleCompare

    /// The level of the tree to compare.
    enum Content: Equatable {
        case root(UInt64)
        case leaves([Leaf])
    }

    /// The salted hash of one partition's digest.
    struct Leaf: Equatable {
        let partition: Partition
        let hash: UInt64
    }

    var salt: UInt64
    var content: Content

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 32)
        body.write(salt)
        switch content {
        case .root(let hash):
            body.write(UInt8(0))
            body.write(hash)
        case .leaves(let leaves):
            body.write(UInt8(1))
            body.write(UInt16(leaves.count))
            for leaf in leaves {
                body.write(leaf.partition.number)
                body.write(leaf.hash)
            }
        }
        return body.bytes
    }

    init(salt: UInt64, _ content: Content) {
        self.salt = salt
        self.content = content
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let salt = reader.readUInt64(), let kind = reader.readUInt8() else { return nil }
        self.salt = salt
        switch kind {
        case 0:
            guard let hash = reader.readUInt64() else { return nil }
            content = .root(hash)
        case 1:
            let leaves = reader.readList(count: reader.readUInt16(), upTo: Partition.count) {
                guard let partition = $0.readPartition() else { return Leaf?.none }
                return $0.readUInt64().map { Leaf(partition: partition, hash: $0) }
            }
            guard let leaves else { return nil }
            content = .leaves(leaves)
        default: return nil
        }
    }
}

/// Reply to `MerkleCompareMessage`: the roots are equal, the sender's branch hashes if they are
/// not, or the partitions whose leaves differ.
package enum MerkleCompareReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.merkleCompareReply

    case equal
    case branches([UInt64])
    case differing([Partition])

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 1 + 8 * MerkleTree.branches)
        switch self {
        case .equal: body.write(UInt8(0))
        case .branches(let hashes):
            body.write(UInt8(1))
            for hash in hashes { body.write(hash) }
        case .differing(let partitions):
            body.write(UInt8(2))
            body.write(partitions)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0: self = .equal
        case 1:
            guard let hashes = reader.readList(count: MerkleTree.branches, { $0.readUInt64() })
            else { return nil }
            self = .branches(hashes)
        case 2:
            guard let partitions = reader.readPartitions() else { return nil }
            self = .differing(partitions)
        default: return nil
        }
    }
}

extension ByteWriter {
    /// Writes a 16-bit count followed by the 16-bit partition numbers.
    mutating func write(_ partitions: [Partition]) {
        write(UInt16(partitions.count))
        for partition in partitions { write(partition.number) }
    }
}

extension ByteReader {
    mutating func readPartitions() -> [Partition]? {
        readList(count: readUInt16(), upTo: Partition.count) { $0.readPartition() }
    }
}
