package import GrepvineDistCore

/// The write-ahead log, which holds a durable copy of each memory segment. The log consists of the
/// segments' own bytes.
///
/// The protocol is deliberately not class-bound: a stored property of this type makes the compiler
/// pass the store by address. Otherwise it copies the store's 700 bytes for each read-only call.
package protocol WriteAheadLogStorage: Sendable {
    /// Reserves log space for a segment before its first record is appended. Returns false if there
    /// is no space, in which case the store does not use the segment.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Replaces a fully persisted segment's memory with a mapping of its copy in the log. Bytes and
    /// addresses do not change. Returns false on failure.
    func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Overwrites corrupt bytes of a persisted segment. Returns false on failure.
    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool
    /// Whether the log recently failed to reserve space for a segment.
    var isOutOfSpace: Bool { get }
    /// The cause of `isOutOfSpace`.
    var shortage: Shortage? { get }
    /// Like `begin`, but takes the space from the reserve that is set aside for removing data from
    /// a full disk (docs/design/storage.md).
    func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Refills the reserve as far as possible, and returns whether it is complete.
    func refillReserve() -> Bool
    /// Whether so little of the reserve is left that dead records must be reclaimed now.
    var isReserveLow: Bool { get }
    /// The bytes that can still be appended while compaction keeps the space that it needs.
    var freeBytes: Int { get }
    /// Sets space aside for checkpoints with this many bytes of open Paxos promises. Returns false
    /// if there is none.
    func reserveCheckpointSpace(promiseBytes: Int) -> Bool
}

/// The behaviour of a log that has no reserve.
extension WriteAheadLogStorage {
    package func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool { false }

    package func refillReserve() -> Bool { true }

    package var shortage: Shortage? { isOutOfSpace ? .diskSpace : nil }

    package var isReserveLow: Bool { false }

    package var freeBytes: Int { .max }

    package func reserveCheckpointSpace(promiseBytes: Int) -> Bool { true }
}

/// A segment that a previous boot wrote to the log, with every record validated.
package struct PersistedSegment: Sendable {
    package let serial: UInt64
    package let segment: MemorySegment
    /// Whether the segment's bytes are read from disk on demand.
    package let isCold: Bool
    /// The number of valid records, including dead ones.
    package private(set) var count = 0
    /// The offset just past the last valid record.
    package private(set) var tail = 0
    /// The byte ranges that hold no valid record but are followed by one.
    package private(set) var corrupt: [Range<Int>] = []
    /// The number of non-zero bytes after the last valid record, left by a torn write. Counted in
    /// units of eight.
    package private(set) var tornBytes = 0
    /// The byte ranges, from their marker on, of the write batches that lack a record.
    private(set) var incompleteBatches: [Range<Int>] = []
    /// The corrupt ranges, and those that an earlier restart has overwritten with padding.
    private(set) var holes: [Range<Int>] = []
    /// The markers that describe the order of the log's files and its syncs.
    private(set) var markers: [(offset: Int, marker: LogMarker)] = []
    /// The dictionary that the file holds instead of keys, if at least one copy is intact.
    package private(set) var dictionary: ValueDictionary?

    /// Scans the entire segment and validates each record's checksum.
    package init(serial: UInt64, segment: MemorySegment, isCold: Bool = false) {
        self.serial = serial
        self.segment = segment
        self.isCold = isCold
        let bytes = UnsafeRawBufferPointer(segment.buffer)
        var offset = 0
        var batches: [Range<Int>] = []
        while offset < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            if let record = RecordView.validated(rest, checkingCRC: true, isStored: true) {
                if offset > tail { corrupt.append(tail..<offset) }
                switch LogMarker(record) {
                case nil: break
                case .batch(let size): batches.append(offset..<offset + record.size + size)
                case .padding: holes.append(offset..<offset + record.size)
                // After damage, bytes within a user's value can pass for a record.
                case .dictionary(let copy) where offset == 0 || count == 0 && offset == record.size:
                    dictionary = copy
                case .dictionary: break
                case let marker?: markers.append((offset, marker))
                }
                offset += record.size
                tail = offset
                tornBytes = 0
                count += 1
            } else {
                // No valid record starts here, so look for the next one: records start at multiples
                // of eight, and almost never with eight zero bytes.
                if bytes[offset..<min(offset + 8, bytes.count)].contains(where: { $0 != 0 }) {
                    tornBytes += 8
                }
                offset += 8
                while offset + 8 <= bytes.count,
                    bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self) == 0
                { offset += 8 }
            }
        }
        if count > (corrupt.isEmpty ? 2 : 1) { dictionary = nil }
        holes += corrupt
        incompleteBatches = batches.filter { [tail, holes] batch in
            batch.upperBound > tail || holes.contains { $0.overlaps(batch) }
        }
    }
}

/// The result of restoring one or more persisted segments into a store.
package struct SegmentRestoreResult: Sendable {
    package var records = 0
    /// The byte ranges that hold no valid record but are followed by one.
    package var corrupt: [Range<Int>] = []
    /// The number of bytes after the last valid record, left by a torn write.
    package var tornBytes = 0
    /// The highest timestamp of any restored record.
    package var latest = HybridTimestamp(rawValue: 0)
    /// The node's own metadata records with their sequence numbers, in no particular order.
    package var metadataRecords: [(number: UInt64, bytes: [UInt8])] = []
    /// The records that lack their value. They are not restored, but supersede older versions.
    package var valueless: [(key: GrepvineKey, GrepvineVersion)] = []

    package init() {}

    package mutating func formUnion(_ other: SegmentRestoreResult) {
        records += other.records
        corrupt += other.corrupt
        tornBytes += other.tornBytes
        latest = max(latest, other.latest)
        metadataRecords += other.metadataRecords
        valueless += other.valueless
    }

    /// Extends the last corrupt range to a record whose dictionary is lost.
    mutating func addUnreadable(_ record: RecordView, of segment: PersistedSegment) {
        let offset = segment.offset(of: record)
        let last = corrupt.count > segment.corrupt.count ? corrupt.popLast() : nil
        corrupt.append((last?.lowerBound ?? offset)..<offset + record.size)
    }

    /// Adds a record to the result. Returns false for one that the key index must not have.
    mutating func add(_ record: RecordView) -> Bool {
        guard record.contentType != .metadataRecord else {
            // A metadata record with sequence number 0 is a `LogMarker`.
            if record.clock.rawValue > 0 {
                metadataRecords.append((record.clock.rawValue, Array(record.value)))
            }
            return false
        }
        latest = max(latest, record.clock)
        guard !record.lacksValue else {
            valueless.append((GrepvineKey(Array(record.key)), record.version))
            return false
        }
        records += 1
        return true
    }
}

extension PersistedSegment {
    /// The segment's valid records, skipping corrupt ranges.
    package var records: Records {
        Records(segment: segment, tail: tail, corrupt: corrupt[...])
    }

    /// All records of the segment, after its corrupt ranges have been overwritten with padding
    /// records.
    var patchedRecords: Records { Records(segment: segment, tail: tail, corrupt: []) }

    /// An iterator over the records of a persisted segment.
    package struct Records: Sequence, IteratorProtocol {
        // Retained so that the records stay mapped.
        fileprivate let segment: MemorySegment
        fileprivate let tail: Int
        fileprivate var corrupt: ArraySlice<Range<Int>>
        fileprivate var offset = 0

        package mutating func next() -> RecordView? {
            if let range = corrupt.first, range.lowerBound == offset {
                offset = range.upperBound
                corrupt.removeFirst()
            }
            guard offset < tail else { return nil }
            let record = RecordView(start: segment.base + offset)
            offset += record.size
            return record
        }
    }

    package func offset(of record: RecordView) -> Int {
        record.start - UnsafeRawPointer(segment.base)
    }
}

/// The dependencies between log files, for tools that must not see the content of a dictionary.
extension PersistedSegment {
    package var dictionaryID: UInt32? { dictionary?.id }

    /// Returns the ids of the dictionary files that the segment's live records need.
    package func requiredDictionaries(dead: DeadRecordBitmap) -> Set<UInt32> {
        var ids: Set<UInt32> = []
        for record in records where record.isCompressed && !dead.contains(offset(of: record)) {
            ids.insert(record.dictionaryID)
        }
        return ids.subtracting([ValueDictionary.empty.id])
    }
}
