package import GrepvineDistCore

/// Carries salted Merkle tree hashes of the partitions that two owners share. The root is sent
/// first, and leaves only for branches that differ, so replicas in sync exchange one small message
/// each way (rule A1).
package struct MerkleCompareMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.merkleCompare
    package static let layout = WireLayout(Self.init, \.salt, \.content)

    /// The level of the tree to compare.
    enum Content: Equatable, WireValue {
        case root(UInt64)
        case leaves([Leaf])

        func write(to body: inout ByteWriter) {
            switch self {
            case .root(let hash): body.write(case: 0, hash)
            case .leaves(let leaves): body.write(case: 1, leaves)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: try .root(body.read())
            case 1: try .leaves(body.read())
            default: throw MalformedMessage()
            }
        }

        var isValid: Bool {
            if case .leaves(let leaves) = self { leaves.count <= Partition.count } else { true }
        }
    }

    /// The salted hash of one partition's digest.
    struct Leaf: Equatable, WireStruct {
        static let layout = WireLayout(Self.init, \.partition, \.hash)

        let partition: Partition
        let hash: UInt64
    }

    var salt: UInt64
    var content: Content
}

/// Reply to `MerkleCompareMessage`: the roots are equal, the sender's branch hashes if they are
/// not, or the partitions whose leaves differ.
package enum MerkleCompareReplyMessage: DecodablePeerMessage, WireValue, Equatable {
    package static let kind = PeerMessageKind.merkleCompareReply

    case equal
    case branches([UInt64])
    case differing([Partition])

    package func write(to body: inout ByteWriter) {
        switch self {
        case .equal: body.write(case: 0)
        case .branches(let hashes): body.write(case: 1, hashes)
        case .differing(let partitions): body.write(case: 2, partitions)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: .equal
        case 1: try .branches(body.read())
        case 2: try .differing(body.read())
        default: throw MalformedMessage()
        }
    }

    package var isValid: Bool {
        switch self {
        case .equal: true
        case .branches(let hashes): hashes.count == MerkleTree.branches
        case .differing(let partitions): partitions.count <= Partition.count
        }
    }
}
