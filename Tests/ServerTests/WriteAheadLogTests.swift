import Foundation
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport
import Testing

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
            thread.start(name: "test")
            thread.stop()
            #expect(try FileManager.default.contentsOfDirectory(atPath: directory) == [name])
        }
    }
}
