import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// An MGET or EXISTS whose keys are being read separately, with the evidence that its results
/// belong together (docs/design/atomic-commands.md#reads-of-several-keys).
///
/// They do if each is the version that the local replica had before the first read began. A
/// transaction that has written one of these had locked all of its keys by then, so the other
/// reads see it too. Otherwise the command is repeated as a block that only reads.
struct SnapshotRead {
    /// The request number of the first key.
    let firstNumber: UInt64
    /// The command as a transaction.
    let block: Transaction
    /// The local version of each key; nil if the command must be repeated in any case.
    private var keys: [(hash: KeyHash, version: GrepvineVersion?)]?
    private let epoch: UInt64
    private let foreignResults: UInt64

    /// The most keys that are read separately, all of which wait in the `ReplyQueue`.
    static let maxKeys = 1024

    /// - Parameter hashes: Those of all keys, if none has been read yet.
    init(
        _ block: Transaction, firstNumber: UInt64, _ arguments: RESPArguments,
        hashes: [RecordStore.Prefetch]?, _ node: Node
    ) {
        self.firstNumber = firstNumber
        self.block = block
        epoch = node.epoch
        foreignResults = node.reads.foreignResults
        guard let hashes, hashes.allSatisfy({ node.isOwner(of: $0.hash.partition) }) else {
            return
        }
        node.prefetch(hashes)
        keys = hashes.indices.map {
            (hashes[$0].hash, node.localVersion(of: arguments[$0 + 1], hashes[$0].hash))
        }
    }

    func mayInclude(_ key: KeyHash) -> Bool { keys?.contains { $0.hash == key } ?? true }

    /// Whether the results, all of which have arrived, belong together.
    func isConfirmed(_ node: Node) -> Bool {
        guard let keys, case .command(let command) = block.body, epoch == node.epoch,
            foreignResults == node.reads.foreignResults
        else { return false }
        return keys.indices.allSatisfy { index in
            command[index + 1].withUnsafeBytes {
                node.localVersion(of: $0, keys[index].hash) == keys[index].version
            }
        }
    }
}
