package import GrepvineDistCore
package import GrepvineStorage

/// A snapshot of the state that a node persists beside its log: which records are dead, and the
/// current metadata records. Loading an older checkpoint is always safe. Deleted records then
/// reappear locally, and the node learns of their deletion from its peers, like any replica that
/// was down.
package struct KeptMarks: Hashable, Sendable {
    package var owner: NodeID
    /// The operating system's boot ID, or empty if unknown. If it is unchanged after a restart, the
    /// machine did not crash, so even writes that were not fsynced have survived.
    package var machineStart: [UInt8]
    /// Whether every write was fsynced before it was acknowledged.
    package var wasSynced: Bool
    /// Whether the node shut down cleanly.
    package var isClosed: Bool
    /// Whether the replica had all of its data, that is, no partition was recovering.
    package var isComplete: Bool
    /// The encoded `MetadataRecord`s that were in effect at the checkpoint.
    package var notes: [[UInt8]]
    /// Metadata records in the log with a higher sequence number are newer than the checkpoint.
    package var noted: UInt64
    /// The dead-record bitmap of every segment that existed, by serial number.
    package var dead: [UInt64: [UInt64]]
    /// Segments with this serial number or a higher one are newer than the checkpoint.
    package var next: UInt64

    package init(
        owner: NodeID, machineStart: [UInt8] = [], wasSynced: Bool = false, isClosed: Bool = false,
        isComplete: Bool = false, notes: [[UInt8]] = [], noted: UInt64 = 0,
        dead: [UInt64: [UInt64]] = [:], next: UInt64 = 0
    ) {
        self.owner = owner
        self.machineStart = machineStart
        self.wasSynced = wasSynced
        self.isClosed = isClosed
        self.isComplete = isComplete
        self.notes = notes
        self.noted = noted
        self.dead = dead
        self.next = next
    }

    /// Whether the log contains every write that the node acknowledged.
    ///
    /// - Parameter bootID: the operating system's current boot ID.
    package func isWhole(now start: [UInt8]) -> Bool {
        isComplete && (isClosed || wasSynced || (!start.isEmpty && machineStart == start))
    }

    /// Whether the segment was freed before the checkpoint, so that its file only awaits deletion.
    package func isLeftOver(_ serial: UInt64) -> Bool { serial < next && dead[serial] == nil }

    private static let magic = Array("GRVMARK1".utf8)

    /// Encodes the magic bytes, owner, flags, machine boot ID, metadata records and dead-record
    /// bitmaps, followed by a checksum.
    package func encoded(checksum: ([UInt8]) -> UInt32) -> [UInt8] {
        let size = dead.values.reduce(0) { $0 + $1.count * 8 + 12 }
        var bytes = ByteWriter(capacity: 384 + size + notes.reduce(0) { $0 + $1.count + 4 })
        bytes.write(raw: Self.magic)
        bytes.write(owner.high)
        bytes.write(owner.low)
        bytes.write(UInt8((wasSynced ? 1 : 0) | (isClosed ? 2 : 0) | (isComplete ? 4 : 0)))
        bytes.write(short: Array(machineStart.prefix(255)))
        bytes.write(noted)
        bytes.write(UInt32(notes.count))
        for note in notes {
            bytes.write(UInt32(note.count))
            bytes.write(raw: note)
        }
        bytes.write(next)
        bytes.write(UInt32(dead.count))
        for (serial, words) in dead.sorted(by: { $0.key < $1.key }) {
            bytes.write(serial)
            bytes.write(UInt32(words.count))
            for word in words { bytes.write(word) }
        }
        bytes.write(checksum(bytes.bytes))
        return bytes.bytes
    }

    /// Decodes a checkpoint. Returns nil if it is corrupt.
    package init?(decoding bytes: [UInt8], checksum: ([UInt8]) -> UInt32) {
        guard bytes.count > 4, bytes.starts(with: Self.magic) else { return nil }
        let content = Array(bytes.dropLast(4))
        var trailer = ByteReader(bytes.suffix(4))
        guard trailer.readUInt32() == checksum(content) else { return nil }
        var reader = ByteReader(content.dropFirst(Self.magic.count))
        guard let high = reader.readUInt64(), let low = reader.readUInt64(),
            let flags = reader.readUInt8(), let start = reader.readShort(),
            let noted = reader.readUInt64(), let notes = Self.notes(&reader),
            let next = reader.readUInt64(), let dead = Self.dead(&reader), reader.remaining == 0
        else { return nil }
        self.init(
            owner: NodeID(high: high, low: low), machineStart: Array(start),
            wasSynced: flags & 1 != 0, isClosed: flags & 2 != 0, isComplete: flags & 4 != 0,
            notes: notes, noted: noted,
            dead: dead, next: next)
    }

    private static func notes(_ reader: inout ByteReader) -> [[UInt8]]? {
        guard let count = reader.readUInt32() else { return nil }
        var notes: [[UInt8]] = []
        for _ in 0..<count {
            guard let size = reader.readUInt32(), let note = reader.read(count: Int(size)) else {
                return nil
            }
            notes.append(Array(note))
        }
        return notes
    }

    private static func dead(_ reader: inout ByteReader) -> [UInt64: [UInt64]]? {
        guard let count = reader.readUInt32() else { return nil }
        var dead: [UInt64: [UInt64]] = [:]
        for _ in 0..<count {
            guard let serial = reader.readUInt64(), let words = reader.readUInt32(),
                reader.remaining >= Int(words) * 8
            else { return nil }
            dead[serial] = (0..<words).compactMap { _ in reader.readUInt64() }
        }
        return dead
    }
}

/// The log segments and checkpoint that a previous boot left in the data directory.
package struct KeptRecords: Sendable {
    package var segments: [KeptSegment]
    package var marks: KeptMarks?
    /// Whether the segments contain every acknowledged write, provided that none of them is
    /// corrupt.
    package var isWhole: Bool

    package init(segments: [KeptSegment], marks: KeptMarks?, isWhole: Bool) {
        self.segments = segments
        self.marks = marks
        self.isWhole = isWhole
    }
}
