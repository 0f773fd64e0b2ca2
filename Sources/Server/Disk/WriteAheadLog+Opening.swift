import Glibc
import GrepvineDistCore
import GrepvineReplication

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
        let needsCheckpoint =
            state.topology != nil
            && (format != StateMigration.magic || access("\(directory)/records", F_OK) == 0)
        let wal = try WriteAheadLog(
            directory: directory, owner: state.id, policy: configuration.fsync)
        // A node that spills values to disk loads log files into only a quarter of its memory
        // limit. The rest is needed for the keys of the values that stay on disk.
        let limits = node.applying(state.topology?.settings).limits
        let memory = limits.maxMemory.map { limits.eviction == .noeviction ? $0 / 4 : $0 }
        let found = try wal.read(memory: memory, repairsHeaders: node.startsInRecovery, log)
        guard found != nil || needsCheckpoint else { return (wal, nil) }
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
}
