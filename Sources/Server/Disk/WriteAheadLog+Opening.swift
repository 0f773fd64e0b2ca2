import Glibc
import GrepvineDistCore
import GrepvineNodeCore

extension WriteAheadLog {
    /// Opens and reads the log of a starting node, before its state file is written. Throws if
    /// records are corrupt or missing and no other owner can have them, and then changes no file
    /// that the next start needs to find the same.
    static func load(
        _ directory: String, for state: PersistedNodeState,
        _ configuration: GrepvineServerConfiguration, _ log: (LogEvent) -> Void
    ) throws(DataDirectoryError) -> (log: WriteAheadLog, contents: PersistedLogContents?) {
        let node = configuration.node
        let format = try StateFile.magic(in: directory)
        // Earlier releases started from a state file alone, as a member without records.
        if state.topology != nil, format == StateMigration.magic,
            try !DurableFile.checkDirectory(directory + "/records")
        {
            try createEmptyLog(in: directory, owner: state.id)
        }
        let wal = try WriteAheadLog(
            directory: directory, owner: state.id, policy: configuration.fsync)
        // A node that spills values to disk loads log files into only a quarter of its memory
        // limit. The rest is needed for the keys of the values that stay on disk.
        let limits = node.applying(state.topology?.settings).limits
        let memory = limits.maxMemory.map { limits.eviction == .noeviction ? $0 / 4 : $0 }
        let found = try wal.read(memory: memory, repairsHeaders: node.startsInRecovery, log)
        guard found != nil || state.topology != nil else { return (wal, nil) }
        var contents = found ?? PersistedLogContents(segments: [], checkpoint: nil, isIntact: false)
        if found == nil { contents.damage = wal.checkpointFault }
        // A node that has never been a member has acknowledged nothing.
        if format != nil, state.topology == nil, contents.checkpoint == nil {
            contents.damage = nil
        }
        if !node.startsInRecovery {
            // Without its state, the node would found a cluster that has its records and no users.
            if format == nil, node.seeds.isEmpty {
                throw .recordsLost("the file state, with the users, is missing", in: directory)
            }
            if let damage = contents.damage, state.topology?.hasSoleOwner(state.id) == true {
                throw .recordsLost(damage, in: directory)
            }
        }
        if let damage = contents.damage {
            let hint =
                node.startsInRecovery
                ? "--recover accepts the loss of the records that no other replica has"
                : "the node recovers from the other replicas, and stops if none has the records"
            log(LogEvent(.error, "log-damaged", ["reason": .text(damage)], hint: hint))
        }
        try wal.repair(contents, acceptsLoss: node.startsInRecovery)
        return (wal, contents)
    }

    /// Creates `records/` together with its checkpoint, without which it would count as damaged.
    private static func createEmptyLog(in directory: String, owner: NodeID)
        throws(DataDirectoryError)
    {
        let temporary = directory + "/records.tmp"
        try DurableFile.createDirectory(temporary)
        try DiskThread.replaceCheckpoint(
            Checkpoint.empty(owner: owner), in: temporary, progress: {})
        // Opening the log syncs the new entry.
        guard rename(temporary, directory + "/records") == 0 else {
            throw DataDirectoryError.system("rename", temporary)
        }
    }
}
