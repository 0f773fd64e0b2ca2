import Foundation
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServer

@Suite("The write-ahead log after disk faults (D1, D2)")
struct WriteAheadLogTests {
    private static let owner = NodeID(high: 1, low: 2)

    private static func withDirectory(_ body: (String) throws -> Void) throws {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: url) }
        try body(url.path)
    }

    @Test("a checkpoint that is queued behind a failed sync is not written and deletes nothing")
    func checkpointAfterFailedSync() throws {
        try Self.withDirectory { directory in
            let name = SegmentFileFormat.name(1)
            try Data([1]).write(to: URL(fileURLWithPath: directory + "/" + name))
            let reports = Mailbox<DiskThread.Report>(capacity: 2, wakeup: try Wakeup())
            let thread = try DiskThread(directory: directory, reports: reports)
            let checkpoint = Checkpoint(owner: Self.owner, nextSerial: 2)
            #expect(thread.post(.sync([-1])))
            #expect(thread.post(.checkpoint(checkpoint, after: [], removing: [(1, nil)])))
            try thread.start(name: "test")
            thread.stop()
            #expect(try FileManager.default.contentsOfDirectory(atPath: directory) == [name])
        }
    }

    @Test(
        "a checkpoint without space keeps its obsolete files for the next one",
        arguments: [ENOSPC, EDQUOT, EMFILE, EIO], [false, true])
    func checkpointWithoutSpace(code: Int32, isRetried: Bool) throws {
        try Self.withDirectory { directory in
            let path = directory + "/" + SegmentFileFormat.name(1)
            try Data([1]).write(to: URL(fileURLWithPath: path))
            let reports = Mailbox<DiskThread.Report>(capacity: 2, wakeup: try Wakeup())
            let thread = try DiskThread(directory: directory, reports: reports) {
                (checkpoint, directory, _) throws(DataDirectoryError) in
                errno = code
                if checkpoint.nextSerial == 2 {
                    throw DataDirectoryError.system("write", directory)
                }
            }
            var checkpoint = Checkpoint(owner: Self.owner, nextSerial: 2)
            #expect(thread.post(.checkpoint(checkpoint, after: [], removing: [(1, nil)])))
            checkpoint.nextSerial = 3
            if isRetried { #expect(thread.post(.checkpoint(checkpoint, after: [], removing: []))) }
            try thread.start(name: "test")
            thread.stop()
            #expect(FileManager.default.fileExists(atPath: path) == (!isRetried || code == EIO))
        }
    }

    @Test("the checkpoint reserve holds the promises twice, and a retry may use all of it")
    func checkpointReserve() throws {
        try Self.withDirectory { directory in
            let wal = try WriteAheadLog(directory: directory, owner: Self.owner, policy: .always)
            func size() -> Int { DiskReserve(directory: wal.directory, fileName: "reserve").size }
            #expect(wal.reserveCheckpointSpace(promiseBytes: 3 << 20))
            #expect(!wal.reserveCheckpointSpace(promiseBytes: 1 << 60))
            #expect(size() > 6 << 20)
            wal.endCheckpoint(isWritten: false, now: .start)
            wal.checkpointReserve.fit(promises: 0, mayGrow: false)
            wal.beginCheckpoint(Checkpoint(owner: Self.owner))
            #expect(size() == 0)
            wal.endCheckpoint(isWritten: true, now: .start)
            #expect(wal.checkpointRetry == nil)
            #expect(size() / CheckpointReserve.minPromiseBytes == 2)
        }
    }

    @Test("a log file from the reserve shrinks the reserve, until it is refilled")
    func reserve() throws {
        try Self.withDirectory { directory in
            let wal = try WriteAheadLog(directory: directory, owner: Self.owner, policy: .always)
            let segment = try #require(MemorySegment(bytes: 1 << 20))
            func size() -> Int { DiskReserve(directory: wal.directory).size }
            #expect(wal.begin(1, segment))
            let complete = size()
            #expect(complete > 3 << 20)
            #expect(wal.beginFromReserve(2, segment) && size() <= complete - 1 << 20)
            #expect(wal.refillReserve() && size() == complete)
        }
    }

    @Test("a log without mappings refuses files with that cause, until it has some again")
    func mappings() throws {
        try Self.withDirectory { directory in
            let wal = try WriteAheadLog(directory: directory, owner: Self.owner, policy: .always)
            let segment = try #require(MemorySegment(bytes: 4096))
            #expect(wal.begin(1, segment))
            wal.mappings = MappingBudget(limit: 0)
            #expect(!wal.begin(2, segment) && !wal.beginFromReserve(2, segment))
            #expect(wal.shortage == .mappings && wal.metrics.fullReason == nil)
            #expect(throws: DataDirectoryError.self) { _ = try wal.read(memory: nil) { _ in } }
            wal.mappings = .current
            wal.recheckFreeSpace()
            #expect(wal.shortage == nil && wal.begin(2, segment))
        }
    }

    @Test("the sum and the maximum of the files' sizes follow each change")
    func fileSizes() {
        var sizes = LogFileSizes()
        var model: [UInt64: Int] = [:]
        let changes: [(UInt64, Int?)] = [
            (1, 9), (2, 9), (3, 4), (1, nil), (2, 2), (3, nil), (7, nil),
        ]
        for (serial, size) in changes {
            sizes[serial] = size
            model[serial] = size
            #expect(sizes.total == model.values.reduce(0, +) && sizes.largest == model.values.max())
        }
    }

    /// A fault in a directory whose checkpoint names file 1, and whose files 2 and 4 are newer.
    enum Fault: CaseIterable {
        case nothing, newestRemoved, newestEmptied, middleRemoved, oldestEmptied
        case listRemoved, listEmptied, diskFailed
    }

    /// Counter-example: A starts a new file after its last checkpoint, and is killed. That file is
    /// then lost, and all others are valid. Without the list of newer files, A would take its log
    /// for complete, and vote without the writes in that file.
    @Test("a killed node's log is intact only if no file was lost", arguments: Fault.allCases)
    func lostFile(_ fault: Fault) throws {
        try Self.withDirectory { directory in
            let wal = try WriteAheadLog(directory: directory, owner: Self.owner, policy: .always)
            let segment = try #require(MemorySegment(bytes: 4096))
            #expect(wal.begin(1, segment))
            let checkpoint = Checkpoint(
                owner: Self.owner, wasSynced: true, isComplete: true, deadRecords: [1: []],
                nextSerial: 2)
            try Data(checkpoint.encoded(checksum: WriteAheadLog.checksum))
                .write(to: URL(fileURLWithPath: wal.directory + "/checkpoint"))
            try wal.newFiles.start()
            #expect(wal.begin(2, segment) && wal.begin(4, segment))
            let list = wal.directory + "/" + NewFileList.fileName
            switch fault {
            case .nothing: break
            case .newestRemoved: #expect(unlink(wal.path(4)) == 0)
            case .newestEmptied: #expect(truncate(wal.path(4), 0) == 0)
            case .middleRemoved: #expect(unlink(wal.path(2)) == 0)
            case .oldestEmptied: #expect(truncate(wal.path(1), 0) == 0)
            case .listRemoved: #expect(unlink(list) == 0)
            case .listEmptied: #expect(truncate(list, 0) == 0)
            case .diskFailed: wal.newFiles.invalidate()
            }
            // A boot that stops before its first checkpoint must not hide the loss from the next.
            for _ in 0..<2 {
                let next = try WriteAheadLog(
                    directory: directory, owner: Self.owner, policy: .always)
                let persisted = try #require(try next.read(memory: nil) { _ in })
                #expect(persisted.isIntact == (fault == .nothing))
                if fault == .diskFailed { #expect(persisted.mayLackUnsyncedRecords) }
            }
        }
    }
}
