import Glibc
import GrepvineDistCore
import GrepvineReplication

/// The checks that decide whether a node can load a log.
extension WriteAheadLog {
    /// Throws if recovery would refuse the log in a data directory. It reads only file headers, and
    /// tolerates a running node that adds and deletes files.
    static func check(directory: String, owner: NodeID) throws(DataDirectoryError) {
        let records = directory + "/records"
        guard try DurableFile.checkDirectory(records) else { return }
        let checkpointPath = "\(records)/\(checkpointFileName)"
        try DurableFile.checkAccess(checkpointPath, isWritten: false)
        let serials = try DurableFile.names(in: records).compactMap(SegmentFileFormat.serial)
        for serial in serials.sorted(by: >) {
            let path = "\(records)/\(SegmentFileFormat.name(serial))"
            do throws(DataDirectoryError) {
                guard let header = try RecordFile.Header(path) else { continue }
                try check(path, isOwnedBy: header.owner, serial: header.serial, (owner, serial))
            } catch {
                // Recovery deletes an obsolete file without reading it.
                let isObsolete = try checkpoint(at: checkpointPath, of: owner)?.isObsolete(serial)
                guard isObsolete == true || access(path, F_OK) != 0 else { throw error }
            }
        }
    }

    /// Throws unless the header of a file has the expected node ID and serial number.
    static func check(
        _ path: String, isOwnedBy owner: NodeID, serial: UInt64,
        _ expected: (owner: NodeID, serial: UInt64)
    ) throws(DataDirectoryError) {
        guard owner == expected.owner else {
            throw DataDirectoryError(
                description: "\(path) belongs to node \(owner), but this node is \(expected.owner);"
                    + " each node needs its own data directory")
        }
        guard serial == expected.serial else { throw RecordFile.corruptHeader(path) }
    }

    /// Reads a checkpoint. Returns nil if it is missing, corrupt or that of another node.
    static func checkpoint(at path: String, of owner: NodeID) throws(DataDirectoryError)
        -> Checkpoint?
    {
        guard let bytes = try DurableFile.read(path, atMost: 1 << 30),
            let checkpoint = Checkpoint(decoding: bytes, checksum: checksum)
        else { return nil }
        return checkpoint.owner == owner ? checkpoint : nil
    }
}
