package import GrepvineDistCore

/// A Merkle tree over the digests of the partitions that two replicas share, used for anti-entropy
/// (rule A1). It has a root, 32 branches and one leaf per partition.
///
/// Each comparison uses a new salt, so 8-byte hashes suffice: a difference hidden by a collision is
/// found by the next comparison.
package struct MerkleTree: Sendable {
    package static let branches = 32
    /// Number of partitions under each branch.
    package static let width = Partition.count / branches

    /// The partitions that both replicas own, in ascending order.
    package let partitions: [Partition]
    /// One hash per partition; 0 for a partition that the two replicas do not both own.
    private var leaves = [UInt64](repeating: 0, count: Partition.count)

    /// - Parameter partitions: the partitions that both replicas own, in ascending order.
    package init(
        salt: UInt64, of partitions: [Partition], _ digest: (Partition) -> PartitionDigest
    ) {
        self.partitions = partitions
        for partition in partitions {
            leaves[Int(partition.number)] = Self.leaf(digest(partition), partition, salt)
        }
    }

    package var root: UInt64 {
        (0..<Self.branches).reduce(0x51) { FastHash.fold($0 ^ Self.seed, branch($1)) }
    }

    package func branch(_ number: Int) -> UInt64 {
        leaves[number * Self.width..<(number + 1) * Self.width].reduce(0x52) { sum, leaf in
            FastHash.fold(sum ^ Self.seed, leaf == 0 ? 0x53 : leaf)
        }
    }

    /// The partition's hash; 0 unless both of the replicas being compared own the partition.
    package func leaf(_ partition: Partition) -> UInt64 { leaves[Int(partition.number)] }

    /// Whether the two replicas share no partition.
    package var isEmpty: Bool { partitions.isEmpty }

    package func isShared(_ partition: Partition) -> Bool { leaves[Int(partition.number)] != 0 }

    private static let seed: UInt64 = 0xa076_1d64_78bd_642f

    private static func leaf(
        _ digest: PartitionDigest, _ partition: Partition, _ salt: UInt64
    ) -> UInt64 {
        let low = FastHash.fold(digest.low ^ salt, seed ^ UInt64(partition.number))
        let high = FastHash.fold(digest.high ^ seed, salt &+ digest.count)
        // Set the low bit, because hash 0 marks a partition that the replicas do not both own.
        return FastHash.fold(low ^ seed, high ^ salt) | 1
    }
}
