import Testing

@testable import GrepvineStorage

/// A segment log that stores its files in memory.
final class InMemorySegmentLog: WriteAheadLogStorage, @unchecked Sendable {
    var files: [UInt64: [UInt8]] = [:]
    var isFull = false

    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        guard !isFull else { return false }
        files[serial] = []
        return true
    }

    func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { files[serial] != nil }

    var isOutOfSpace: Bool { false }

    func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        files[serial] = []
        return true
    }

    func refillReserve() -> Bool { !isFull }

    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        files[serial]?.replaceSubrange(offset..<offset + bytes.count, with: bytes)
        return files[serial] != nil
    }

    func write(_ store: inout RecordStore) {
        store.drainUnpersisted { serial, offset, bytes in
            #expect(files[serial]?.count == offset)
            files[serial]? += bytes
        }
    }

    func segments() -> [PersistedSegment] {
        files.filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }.map { serial, bytes in
            let segment = MemorySegment(bytes: bytes.count + 5000)!
            segment.buffer.copyBytes(from: bytes)
            return PersistedSegment(serial: serial, segment: segment)
        }
    }
}
