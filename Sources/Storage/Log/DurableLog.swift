import GrepvineDistCore

/// What a log is known to have held, which tells damage from a torn end (docs/design/storage.md).
package struct DurableLog {
    /// The end of the log at the last checkpoint.
    private let checkpoint: LogPosition
    /// The latest position that is known to be synced.
    private let synced: LogPosition
    /// The bytes of records that each file is known to have had on disk.
    private var lengths: [UInt64: Int]
    /// Whether the log has all that was written after `synced`, up to the write in which the process
    /// was killed.
    private let keepsUnsyncedWrites: Bool

    /// - Parameters:
    ///   - checkpoint: Where the log ended at the last checkpoint.
    ///   - lengths: The length of each file at that checkpoint.
    package init(
        _ segments: [PersistedSegment], after checkpoint: LogPosition, lengths: [UInt64: Int],
        keepsUnsyncedWrites: Bool
    ) {
        var synced = checkpoint
        var links: [LogPosition.Extent] = []
        // The markers of earlier boots may name serial numbers that are in use again.
        for segment in segments where !checkpoint.isPastFile(segment.serial) {
            for (_, marker) in segment.markers {
                switch marker {
                case .synced(let later) where synced.precedes(later): synced = later
                case .follows(let extent), .includes(let extent): links.append(extent)
                default: break
                }
            }
        }
        self.checkpoint = checkpoint
        self.synced = synced
        self.lengths = lengths
        self.keepsUnsyncedWrites = keepsUnsyncedWrites
        let complete = links.filter { synced.isPastFile($0.serial) }
        for extent in checkpoint.openFiles + synced.openFiles + complete {
            self.lengths[extent.serial] = max(self.lengths[extent.serial] ?? 0, extent.length)
        }
    }

    /// The files that are newer than the checkpoint, and that the log itself names as synced.
    package var newFiles: [UInt64] { lengths.keys.filter { $0 >= checkpoint.nextSerial } }

    /// Whether a file that was created must still exist in its full size.
    package func requires(_ serial: UInt64) -> Bool {
        keepsUnsyncedWrites || serial < synced.nextSerial
    }

    /// Returns the offset of the first record of a file that was written completely, and is corrupt
    /// or missing.
    package func firstDamage(in file: PersistedSegment) -> Int? {
        // A dictionary is whole if one of its two copies is.
        guard file.dictionary == nil else { return nil }
        let length = lengths[file.serial] ?? 0
        let syncedLength = synced.isPastFile(file.serial) ? .max : length
        func isDamage(_ range: Range<Int>) -> Bool {
            range.lowerBound < syncedLength || keepsUnsyncedWrites || !file.hasZeroes(in: range)
        }
        if let hole = file.corrupt.first(where: isDamage) { return hole.lowerBound }
        if file.tail < length { return file.tail }
        guard file.tornBytes > 0 else { return nil }
        // An older file may end with a write that an earlier restart has found torn.
        guard !checkpoint.isPastFile(file.serial) else {
            if file.tail == 0 { return 0 }
            // The checkpoints of 0.2.0 have no lengths, so the record itself has to tell.
            guard lengths[file.serial] == nil, let last = file.completeRecordAfterTail,
                !file.hasZeroes(in: last)
            else { return nil }
            return last.lowerBound
        }
        return file.completeRecordAfterTail.flatMap { isDamage($0) ? $0.lowerBound : nil }
    }
}

extension PersistedSegment {
    /// Whether a range may hold a sector that never reached the disk, which reads as zeroes.
    fileprivate func hasZeroes(in range: Range<Int>) -> Bool {
        var run = 0
        return segment.buffer[range].contains { byte in
            run = byte == 0 ? run + 1 : 0
            return run == 8
        }
    }

    /// The invalid record after the last valid one, if it was written to its end. A write that was
    /// interrupted lacks the record's final newline.
    fileprivate var completeRecordAfterTail: Range<Int>? {
        var bytes = Array(segment.buffer[tail...])
        guard bytes.count > RecordLayout.headerSize else { return nil }
        let size = bytes.withUnsafeBytes { bytes -> Int? in
            let record = RecordView(start: bytes.baseAddress!)
            let fits = record.keyLength > 0 && record.size <= bytes.count
            return fits && bytes[record.contentEnd] != 0 ? record.size : nil
        }
        if let size { return tail..<tail + size }
        // A flipped bit in these fields moves the place of the newline.
        for field in [RecordLayout.valueLength, RecordLayout.keyLength] {
            for bit in 0..<32 {
                bytes[field + bit / 8] ^= 1 << (bit % 8)
                let size = bytes.withUnsafeBytes {
                    RecordView.validated($0, checkingCRC: true, isStored: true)?.size
                }
                if let size { return tail..<tail + size }
                bytes[field + bit / 8] ^= 1 << (bit % 8)
            }
        }
        return nil
    }
}
