package import GrepvineDistCore

/// Has a copy of each memory segment where it survives the process: the log is the segments' own
/// bytes (design 12).
///
/// Not limited to classes: with a member of this type a store is passed by its address. Otherwise
/// the compiler copies its 700 bytes for each call that only reads.
package protocol SegmentKeeper: Sendable {
    /// A segment is about to take its first record. False when there is no room for a copy: then
    /// the store takes nothing either.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// The copy, which is whole, takes the place of the memory. Bytes and addresses stay as they
    /// are. False when it cannot.
    func cool(_ serial: UInt64, _ segment: MemorySegment) -> Bool
    /// Writes over damaged bytes of a copy. False when it cannot.
    func mend(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool
    /// There was no room for a segment lately.
    var refuses: Bool { get }
}

/// A segment that an earlier life of a store has left behind. Every record was checked.
package struct KeptSegment: Sendable {
    package let serial: UInt64
    package let segment: MemorySegment
    /// The segment's bytes are read from the disk on demand.
    package let isCold: Bool
    /// Records in it, dead ones too.
    package private(set) var count = 0
    /// Where the last record ends.
    package private(set) var tail = 0
    /// Where bytes are that are no records, with records behind them.
    package private(set) var damaged: [Range<Int>] = []
    /// Bytes behind the last record that are something else: it was being written.
    package private(set) var torn = 0

    /// Reads all of it.
    package init(serial: UInt64, segment: MemorySegment, isCold: Bool = false) {
        self.serial = serial
        self.segment = segment
        self.isCold = isCold
        let bytes = UnsafeRawBufferPointer(segment.room)
        var offset = 0
        while offset < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            if let record = RecordView.validated(rest, checkingCRC: true) {
                if offset > tail { damaged.append(tail..<offset) }
                offset += record.size
                (tail, torn) = (offset, 0)
                count += 1
            } else {
                // Records begin at multiples of eight, and hardly ever with eight zeroes.
                if bytes[offset..<min(offset + 8, bytes.count)].contains(where: { $0 != 0 }) {
                    torn += 8
                }
                offset += 8
                while offset + 8 <= bytes.count,
                    bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self) == 0
                { offset += 8 }
            }
        }
    }
}

/// What a store found in such a segment.
package struct KeptOutcome: Sendable {
    package var records = 0
    /// Where bytes are that are no records, with records behind them.
    package var damaged: [Range<Int>] = []
    /// Bytes behind the last record that are something else: it was being written.
    package var torn = 0
    /// The stamp of the latest record.
    package var latest = HybridClock(rawValue: 0)
    /// What the node had written in between for itself, by its own count, in no order.
    package var notes: [(number: UInt64, bytes: [UInt8])] = []

    package init() {}

    package mutating func formUnion(_ other: KeptOutcome) {
        records += other.records
        damaged += other.damaged
        torn += other.torn
        latest = max(latest, other.latest)
        notes += other.notes
    }

    /// False for a note, which is no record of a key.
    fileprivate mutating func take(_ record: RecordView) -> Bool {
        guard record.contentType != .note else {
            // The others only fill a place.
            if record.clock.rawValue > 0 {
                notes.append((record.clock.rawValue, Array(record.value)))
            }
            return false
        }
        records += 1
        latest = max(latest, record.clock)
        return true
    }
}

extension RecordStore {
    /// From now on every segment has a copy.
    package mutating func keep(with keeper: any SegmentKeeper) { segments.keep(with: keeper) }

    /// Takes the place of another store with the same keeper, whose copies are to go.
    package mutating func succeed(freed: [UInt64], next: UInt64) {
        segments.succeed(freed: freed, next: next)
    }

    package var keeper: (any SegmentKeeper)? { segments.keeper }

    /// Something was appended since the last `keepAll`.
    package var hasUnkept: Bool { segments.hasUnkept }

    /// Hands over everything that was appended since the last call.
    package mutating func keepAll(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        segments.keepAll(body)
    }

    /// Writes something to the log that belongs to no key, for the next life of the node: dead from
    /// the start, and seen by nobody here. False without room.
    package mutating func keep(note value: [UInt8], number: UInt64) -> Bool {
        value.withUnsafeBytes { value in
            Self.noteKey.bytes.withUnsafeBytes { key in
                let source = RecordWriter.Source(
                    key: key, version: Version(clock: HybridClock(rawValue: number), origin: 0),
                    kind: .value, expiry: nil, contentType: .note,
                    partition: Partition(of: Self.noteKey), value: value)
                guard let address = segments.append(source.size) else { return false }
                RecordWriter.write(source, at: segments.bases.pointer(address))
                markDead(address, source.size)
                return true
            }
        }
    }

    private static let noteKey = Key(Array("@n".utf8))

    package var hasFreed: Bool { !segments.freed.isEmpty }

    /// Segments whose copies may go once `deadRecords` as of now is where it survives: an older
    /// value of a key must not come back because what had replaced or deleted it is gone.
    package mutating func takeFreed() -> [UInt64] { segments.takeFreed() }

    /// Records that the index does not point at any more, by the serial of their segment: of all
    /// segments, also of those without such.
    package var deadRecords: [UInt64: DeadRecords] { segments.deadRecords }

    /// No segment so far has this serial or a higher one.
    package var nextSerial: UInt64 { segments.nextSerial }

    /// So many keys are about to be adopted.
    package mutating func reserve(_ keys: Int) { index.reserve(keys) }

    /// Takes over what an earlier life has left, without copying it, in any order: of each key the
    /// highest version stays.
    package mutating func adopt(_ kept: KeptSegment, dead: DeadRecords) -> KeptOutcome {
        var outcome = KeptOutcome()
        outcome.damaged = kept.damaged
        outcome.torn = kept.torn
        guard !kept.isCold || configuration.cools else {
            letGo(kept, dead, &outcome)
            return outcome
        }
        let isMended = kept.damaged.allSatisfy { fill($0, of: kept) }
        guard isMended, kept.tail > 0, let number = segments.adopt(kept) else {
            // What is sound moves to new segments.
            for record in kept.records {
                guard !dead.contains(kept.offset(of: record)), outcome.take(record) else {
                    continue
                }
                _ = merge(record, hash: index.hash(of: record), isCopy: true)
            }
            segments.giveUp(kept.serial)
            return outcome
        }
        var found: [(record: RecordView, hash: KeyHash)] = []
        found.reserveCapacity(Self.adoptedAtOnce)
        for record in kept.mendedRecords {
            let offset = kept.offset(of: record)
            if !dead.contains(offset), outcome.take(record) {
                let hash = index.hash(of: record)
                index.prefetchDirectory(hash)
                found.append((record, hash))
                if found.count == Self.adoptedAtOnce { adopt(&found, of: kept, number) }
            } else {
                markDead(RecordAddress(segment: number, offset: offset), record.size)
            }
        }
        adopt(&found, of: kept, number)
        return outcome
    }

    /// A store that lets go of values has no room for all of them: they have gone, and deletes
    /// stay.
    private mutating func letGo(
        _ kept: KeptSegment, _ dead: DeadRecords, _ outcome: inout KeptOutcome
    ) {
        for record in kept.records where !dead.contains(kept.offset(of: record)) {
            guard outcome.take(record) else { continue }
            let hash = index.hash(of: record)
            if record.isTombstone {
                _ = merge(record, hash: hash, isCopy: true)
            } else {
                _ = letGo(of: record.key, hash, upTo: record.version)
            }
        }
        segments.giveUp(kept.serial)
    }

    /// Puts one record that means nothing in the place of damaged bytes, so that whoever reads the
    /// segment finds the next one.
    private func fill(_ range: Range<Int>, of kept: KeptSegment) -> Bool {
        let valueLength = range.count - RecordLayout.header - Self.noteKey.bytes.count - 1
        guard valueLength >= 0, let keeper else { return false }
        var bytes = [UInt8](repeating: 0, count: range.count)
        Self.noteKey.bytes.withUnsafeBytes { key in
            [UInt8](repeating: 0, count: valueLength).withUnsafeBytes { value in
                let source = RecordWriter.Source(
                    key: key, version: .zero, kind: .value, expiry: nil, contentType: .note,
                    partition: Partition(of: Self.noteKey), value: value)
                bytes.withUnsafeMutableBytes {
                    RecordWriter.write(source, at: $0.baseAddress.unsafelyUnwrapped)
                }
            }
        }
        guard keeper.mend(kept.serial, range.lowerBound, with: bytes) else { return false }
        if !kept.isCold {
            UnsafeMutableRawBufferPointer(rebasing: kept.segment.room[range]).copyBytes(from: bytes)
        }
        return true
    }

    /// So that the memory that they need is fetched for all of them together.
    private static let adoptedAtOnce = 64

    private mutating func adopt(
        _ found: inout [(record: RecordView, hash: KeyHash)], of kept: KeptSegment, _ number: Int
    ) {
        for (_, hash) in found { index.prefetch(hash) }
        for (_, hash) in found {
            if let other = index.guess(hash) { segments.bases.prefetchHead(at: other) }
        }
        for (record, hash) in found {
            let address = RecordAddress(segment: number, offset: kept.offset(of: record))
            if !index(record, hash, at: address) { markDead(address, record.size) }
        }
        found.removeAll(keepingCapacity: true)
    }

    /// Points the index at a record, unless the key has a newer one.
    private mutating func index(
        _ record: RecordView, _ hash: KeyHash, at address: RecordAddress
    ) -> Bool {
        guard let slot = index.slot(of: record.key, hash, segments.bases) else {
            count(RecordWriter.Source(record), instead: nil)
            index.insert(hash, place(of: record, at: address), segments.bases)
            return true
        }
        let stored = segments.bases.record(RecordAddress(slot: slot.pointee))
        guard stored.version < record.version else { return false }
        count(RecordWriter.Source(record), instead: stored)
        replace(slot, stored, by: place(of: record, at: address))
        return true
    }
}

extension KeptSegment {
    /// All of them, without what is damaged.
    package var records: Records {
        Records(segment: segment, tail: tail, damaged: damaged[...])
    }

    /// All records of the segment, once its damaged ranges have been filled with records.
    fileprivate var mendedRecords: Records { Records(segment: segment, tail: tail, damaged: []) }

    package struct Records: Sequence, IteratorProtocol {
        // Held, so that the records are there.
        private let segment: MemorySegment
        fileprivate let tail: Int
        fileprivate var damaged: ArraySlice<Range<Int>>
        private var offset = 0

        fileprivate init(segment: MemorySegment, tail: Int, damaged: ArraySlice<Range<Int>>) {
            (self.segment, self.tail, self.damaged) = (segment, tail, damaged)
        }

        package mutating func next() -> RecordView? {
            if let range = damaged.first, range.lowerBound == offset {
                offset = range.upperBound
                damaged.removeFirst()
            }
            guard offset < tail else { return nil }
            let record = RecordView(start: segment.base + offset)
            offset += record.size
            return record
        }
    }

    /// Where a record of this segment begins.
    package func offset(of record: RecordView) -> Int {
        record.start - UnsafeRawPointer(segment.base)
    }
}
