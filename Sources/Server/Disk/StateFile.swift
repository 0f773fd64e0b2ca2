import Glibc
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage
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
    /// The resource that was lacking, if that is the cause.
    var shortage: Shortage?
    /// Whether the files themselves are the cause, so that every start will fail in the same way.
    package var isPermanent = false

    /// Whether the disk works, so that the operation may be tried again.
    var isTransient: Bool { shortage != nil }
    /// Whether the disk or a quota was full.
    var isOutOfSpace: Bool { shortage == .diskSpace }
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

    static let magic = Array("GRVSTAT3".utf8)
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
        let earlier = DurableFile.verifiedBody(of: bytes, magic: StateMigration.magic)
        if let state = earlier.flatMap(StateMigration.state) { return state }
        throw DurableFile.otherFormat(of: bytes, at: path, known: [magic, StateMigration.magic])
            ?? .corrupt(path)
    }

    /// Returns the magic bytes of the file, or nil if it does not exist.
    static func magic(in directory: String) throws(DataDirectoryError) -> [UInt8]? {
        try DurableFile.read("\(directory)/state", atMost: maxSize).map { Array($0.prefix(8)) }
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
        DurableFile.verifiedBody(of: bytes, magic: magic).flatMap(Fields.init)?.state
    }

    /// The body of a file, with its votes and its topology still encoded. Either may be empty.
    struct Fields {
        private let id: NodeID
        private let bootEpoch: UInt64
        private let isTopologyVerified: Bool
        var votes: [UInt8]
        var topology: [UInt8]

        init?(_ body: [UInt8]) {
            var rest = body.span.bytes
            guard let id = try? rest.read(NodeID.self), let bootEpoch = try? rest.read(UInt64.self),
                bootEpoch <= Int64.max, let flag = try? rest.read(UInt8.self),
                let votes = try? rest.read([UInt8].self)
            else { return nil }
            self.id = id
            self.bootEpoch = bootEpoch
            isTopologyVerified = flag == 1
            self.votes = votes
            topology = [UInt8](copying: rest)
        }

        /// Nil if the votes or the topology cannot be decoded.
        var state: PersistedNodeState? {
            var state = PersistedNodeState(id: id, bootEpoch: bootEpoch)
            guard !topology.isEmpty else { return state }
            state.votes = RegisterVotes(wireBytes: votes.span.bytes)
            state.isTopologyVerified = isTopologyVerified
            let response = topology.withUnsafeBytes { try? Response(decoding: $0) }
            guard case .topology(let topology)? = response, votes.isEmpty || state.votes != nil
            else { return nil }
            state.topology = topology
            return state
        }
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
