package import GrepvineDistCore
package import GrepvineStorage

/// A snapshot of the state that a node persists beside its log: which records are dead, and the
/// current metadata records. Loading an older checkpoint is always safe. Deleted records then
/// reappear locally, and the node learns of their deletion from its peers, like any replica that
/// was down.
package struct Checkpoint: Hashable, Sendable {
    package var owner: NodeID
    /// The operating system's boot ID, or empty if unknown. If it is unchanged after a restart, the
    /// machine did not crash, so even writes that were not fsynced have survived.
    package var machineBootID: [UInt8] = []
    /// Whether every write was fsynced before it was acknowledged.
    package var wasSynced = false
    /// Whether the node shut down cleanly.
    package var wasCleanShutdown = false
    /// Whether the replica had all of its data, that is, no partition was recovering.
    package var isComplete = false
    /// The encoded `MetadataRecord`s that were in effect at the checkpoint.
    package var metadataRecords: [[UInt8]] = []
    /// Metadata records in the log with a higher sequence number are newer than the checkpoint.
    package var metadataSequence: UInt64 = 0
    /// For every log segment that existed, a bitmap of its records that are no longer live, by the
    /// segment's serial number.
    package var deadRecords: [UInt64: [UInt64]] = [:]
    /// Segments with this serial number or a higher one are newer than the checkpoint.
    package var nextSerial: UInt64 = 0

    /// Whether the log contains every write that the node acknowledged.
    ///
    /// - Parameter bootID: the operating system's current boot ID.
    package func isIntact(currentBootID bootID: [UInt8]) -> Bool {
        isComplete
            && (wasCleanShutdown || wasSynced || (!bootID.isEmpty && machineBootID == bootID))
    }

    /// Whether the segment was freed before the checkpoint, so that its file only awaits deletion.
    package func isObsolete(_ serial: UInt64) -> Bool {
        serial < nextSerial && deadRecords[serial] == nil
    }

    package static let magic = Array("GRVMARK1".utf8)

    package var maxEncodedSize: Int {
        let size = deadRecords.values.reduce(0) { $0 + $1.count * 8 + 12 }
        return 384 + size + metadataRecords.reduce(0) { $0 + $1.count + 4 }
    }

    /// Encodes the magic bytes, owner, flags, machine boot ID, metadata records and dead-record
    /// bitmaps, followed by a checksum.
    package func encoded(checksum: ([UInt8]) -> UInt32) -> [UInt8] {
        var bytes = ByteWriter(capacity: maxEncodedSize)
        bytes.write(raw: Self.magic)
        bytes.write(owner)
        bytes.write(UInt8((wasSynced ? 1 : 0) | (wasCleanShutdown ? 2 : 0) | (isComplete ? 4 : 0)))
        bytes.write(uint8Prefixed: Array(machineBootID.prefix(255)))
        bytes.write(metadataSequence)
        metadataRecords.write(to: &bytes)
        bytes.write(nextSerial)
        bytes.write(UInt32(deadRecords.count))
        for (serial, words) in deadRecords.sorted(by: { $0.key < $1.key }) {
            bytes.write(serial)
            words.write(to: &bytes)
        }
        bytes.write(checksum(bytes.bytes))
        return bytes.bytes
    }
}

extension Checkpoint {
    /// The checkpoint of a member that has no log files, and has yet to recover.
    package static func empty(owner: NodeID) -> Checkpoint {
        Checkpoint(owner: owner, wasCleanShutdown: true)
    }

    /// Decodes a checkpoint. Returns nil if it is corrupt.
    package init?(decoding bytes: [UInt8], checksum: ([UInt8]) -> UInt32) {
        guard bytes.count > 4, bytes.starts(with: Self.magic) else { return nil }
        let content = Array(bytes.dropLast(4))
        guard bytes.suffix(4).elementsEqual(checksum(content).wireBytes) else { return nil }
        var rest = content.span.bytes.extracting(droppingFirst: Self.magic.count)
        guard let owner = try? rest.read(NodeID.self), let flags = try? rest.read(UInt8.self),
            let length = try? rest.read(UInt8.self),
            let bootID = try? rest.read(count: Int(length), { [UInt8](copying: $0) }),
            let metadataSequence = try? rest.read(UInt64.self),
            let metadataRecords = try? rest.read([[UInt8]].self),
            let nextSerial = try? rest.read(UInt64.self),
            let deadRecords = try? rest.read([UInt64: [UInt64]].self), rest.isEmpty
        else { return nil }
        self.init(
            owner: owner, machineBootID: bootID,
            wasSynced: flags & 1 != 0, wasCleanShutdown: flags & 2 != 0, isComplete: flags & 4 != 0,
            metadataRecords: metadataRecords, metadataSequence: metadataSequence,
            deadRecords: deadRecords, nextSerial: nextSerial)
    }
}

/// What a restart needs to find damage.
extension Checkpoint {
    /// Notes how many bytes of records each of the checkpoint's files has.
    package mutating func recordLengths(_ lengths: [UInt64: Int]) {
        let named = lengths.filter { deadRecords[$0.key] != nil }.mapValues { UInt64($0) }
        metadataRecords.append(MetadataRecord.fileLengths(named).encoded)
    }

    /// Notes that the log lacks records, and why, unless the operator has accepted that.
    package mutating func recordLoss(_ damage: String?) {
        isComplete = false
        metadataRecords.removeAll { $0 == MetadataRecord.startedComplete.encoded }
        guard let damage, self.damage == nil else { return }
        metadataRecords.append(MetadataRecord.damage(damage).encoded)
    }

    /// Whether the log has every acknowledged write, except for those that a power failure loses.
    var hasAllSyncedWrites: Bool {
        isComplete || metadataRecords.contains(MetadataRecord.startedComplete.encoded)
    }

    /// Damage that an earlier boot has found, and that no recovery has repaired since.
    package var damage: String? {
        for case .damage(let description)? in metadataRecords.map(MetadataRecord.init(decoding:)) {
            return description
        }
        return nil
    }

    package func durableLog(_ segments: [PersistedSegment], keepsUnsyncedWrites: Bool) -> DurableLog
    {
        var end = LogPosition(nextSerial: nextSerial)
        var lengths: [UInt64: Int] = [:]
        for record in metadataRecords.compactMap(MetadataRecord.init(decoding:)) {
            if case .logEnd(let position) = record { end = position }
            if case .fileLengths(let all) = record { lengths = all.mapValues { Int(clamping: $0) } }
        }
        return DurableLog(
            segments, after: end, lengths: lengths, keepsUnsyncedWrites: keepsUnsyncedWrites)
    }
}

/// The log segments and checkpoint that a previous boot left in the data directory.
package struct PersistedLogContents: Sendable {
    package var segments: [PersistedSegment]
    package var checkpoint: Checkpoint?
    /// Whether the segments contain every acknowledged write, provided that none of them is
    /// corrupt.
    package var isIntact: Bool
    /// Whether a sync failed or the machine stopped, so that any unsynced record may be missing
    /// although later ones are not.
    package var mayLackUnsyncedRecords: Bool
    /// Names the files whose records are corrupt or missing, other than by a torn end of the log.
    package var damage: String?

    package init(
        segments: [PersistedSegment], checkpoint: Checkpoint?, isIntact: Bool,
        mayLackUnsyncedRecords: Bool = false
    ) {
        self.segments = segments
        self.checkpoint = checkpoint
        self.isIntact = isIntact
        self.mayLackUnsyncedRecords = mayLackUnsyncedRecords
    }
}
