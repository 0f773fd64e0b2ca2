import Glibc
import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// When a node with a data directory syncs its write-ahead log to disk, like `appendfsync` in
/// Redis.
///
/// With every policy, records are written to the log before they are acknowledged, so they survive
/// a crash of the process.
@nonexhaustive public enum NodeSyncPolicy: String, Sendable, CaseIterable {
    /// Syncs records before acknowledging them. Acknowledged writes survive a power failure.
    case always
    /// Syncs the log every 10 ms, so a power failure can lose the most recent writes. Changes to
    /// the node's identity and topology are synced immediately.
    case batch
    /// Leaves writing back to the operating system. The log is synced only at checkpoints, at least
    /// every 30 seconds. The node's identity and topology are still synced immediately.
    case off
}

/// An error in a data or backup directory that the operator must resolve.
package struct DataDirectoryError: Error, CustomStringConvertible, Sendable {
    package let description: String
    /// Whether the disk or a quota was full.
    var isOutOfSpace = false
    var isOutOfDescriptors = false

    /// Whether the disk works, so that the operation may be tried again.
    var isTransient: Bool { isOutOfSpace || isOutOfDescriptors }
}

/// The `state` file of a data directory, which stores the node's ID, boot epoch and topology and is
/// replaced atomically. This object also locks the directory, so that two processes cannot run as
/// the same node.
final class StateFile: @unchecked Sendable {
    // Sendable: one thread writes at a time, and the counters are read only between writes.
    let directory: String
    private let lock: Int32
    private(set) var writes: UInt64 = 0
    private(set) var syncs: UInt64 = 0

    static let magic = Array("GRVSTAT2".utf8)
    private static let maxSize = 4 << 20

    init(directory: String) throws(DataDirectoryError) {
        self.directory = directory
        try DurableFile.createDirectory(directory)
        lock = open("\(directory)/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o644)
        guard lock >= 0 else { throw DataDirectoryError.system("open", "\(directory)/lock") }
        guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
            // All properties are initialised, so `deinit` runs and closes the lock file.
            throw DataDirectoryError(
                description: "\(directory) is in use by another process; each node needs its own"
                    + " data directory")
        }
    }

    deinit { close(lock) }

    /// Lets another node use the directory.
    func unlock() { flock(lock, LOCK_UN) }

    /// Reads the state, or returns nil if the file does not exist. A corrupt file is an error,
    /// because guessing could give two nodes the same identity.
    static func read(in directory: String) throws(DataDirectoryError) -> PersistedNodeState? {
        let path = "\(directory)/state"
        guard let bytes = try DurableFile.read(path, atMost: Self.maxSize) else { return nil }
        if let state = Self.decode(bytes) { return state }
        // After a downgrade, the advice for a corrupt file would make an operator delete good data.
        let format = bytes.prefix(magic.count)
        guard format.dropLast() == magic.dropLast(), let version = format.last,
            version != magic.last, (UInt8(ascii: "1")...UInt8(ascii: "9")).contains(version)
        else { throw DataDirectoryError.corrupt(path) }
        throw DataDirectoryError(
            description: "\(path) has the format \(String(decoding: format, as: UTF8.self)) of"
                + " another release, and was not changed; to convert the data, run `grepvine backup"
                + " create` with that release, and `grepvine restore` into a new cluster")
    }

    func write(_ state: PersistedNodeState, progress: () -> Void = {}) throws(DataDirectoryError) {
        let bytes = Self.encode(state)
        // A vote that is lost in a power failure could lead to two topologies for one epoch.
        // The topology holds the hashes of passwords and tokens.
        syncs += try DurableFile.replaceUsingReserve(
            directory, "state", with: bytes, mode: 0o600, progress: progress)
        writes += 1
    }

    /// Encodes the file: magic bytes, SHA-256 of the body, node ID, boot epoch, the votes, and
    /// the topology in its wire format.
    static func encode(_ state: PersistedNodeState) -> [UInt8] {
        var body = ByteWriter(capacity: 8192)
        let votes: [UInt8] = state.votes?.wireBytes ?? []
        body.write(fields: state.id, state.bootEpoch, state.isTopologyVerified, votes)
        if let topology = state.topology { body.write(raw: Response.topology(topology).encoded()) }
        return magic + SHA256.digest(of: body.bytes) + body.bytes
    }

    static func decode(_ bytes: [UInt8]) -> PersistedNodeState? {
        guard let body = DurableFile.verifiedBody(of: bytes, magic: magic) else { return nil }
        var rest = body.span.bytes
        guard let id = try? rest.read(NodeID.self), let bootEpoch = try? rest.read(UInt64.self),
            bootEpoch <= Int64.max, let flag = try? rest.read(UInt8.self),
            let votes = try? rest.read([UInt8].self)
        else { return nil }
        var state = PersistedNodeState(id: id, bootEpoch: bootEpoch)
        guard !rest.isEmpty else { return state }
        var encodedVotes = votes.span.bytes
        state.votes = try? encodedVotes.read(RegisterVotes.self)
        state.isTopologyVerified = flag == 1
        let response = rest.withUnsafeBytes { try? Response(decoding: $0) }
        guard case .topology(let topology)? = response else { return nil }
        state.topology = topology
        return state
    }
}

extension NodeID {
    /// Derives an ID from the cluster and node names, so that a node without persisted state has
    /// the same ID after every restart (rule S1).
    static func derived(cluster: String, name: String) -> NodeID {
        let digest = SHA256.digest(of: Array(cluster.utf8) + [0] + Array(name.utf8))
        return NodeID(high: word(digest, 0), low: word(digest, 8))
    }

    /// Returns a random 128-bit ID.
    static func random() -> NodeID {
        NodeID(high: .random(in: 0 ... .max), low: .random(in: 0 ... .max))
    }

    private static func word(_ bytes: [UInt8], _ offset: Int) -> UInt64 {
        bytes[offset..<offset + 8].reduce(0) { $0 << 8 | UInt64($1) }
    }
}
