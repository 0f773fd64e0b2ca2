import Foundation
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("Group commit (D1)")
struct DiskWriterTests {
    /// Passes a server without running threads, whose log is unsynced and whose session has a reply
    /// of two bytes.
    private func withReply(_ body: (Server, DiskWriter, ServerSession) throws -> Void) throws {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: url) }
        var configuration = ServerConfiguration()
        (configuration.port, configuration.respPort, configuration.httpPort) = (0, nil, nil)
        (configuration.dataDirectory, configuration.fsync) = (url.path, .always)
        let server = try Server(
            configuration.completed(), log: LogWriter(node: "test", descriptor: -1))
        defer { server.close() }
        let disk = try #require(server.disk)
        let segment = try #require(MemorySegment(bytes: 4096))
        try #require(disk.wal.begin(1000, segment))
        let (near, far) = try MemoryPipe.pair()
        defer { far.close() }
        let session = server.rpcSession(Connection(near, inputLimit: 1 << 16, outputLimit: .max))
        session.connection.output.append([1, 2] as [UInt8])
        #expect(disk.durableOutputEnd(of: session) == 0)
        try body(server, disk, session)
    }

    @Test("a slow fsync releases only the replies that precede it, and only when it ends")
    func slowSync() throws {
        try withReply { server, disk, session in
            let now = server.now.instant
            disk.wal.recordSync(.seconds(1))
            server.withDisk { $0.beginGroupCommit(&server.node, now: now) }
            session.connection.output.append([3] as [UInt8])
            #expect(disk.durableOutputEnd(of: session) == 0)
            #expect(disk.awaitsSync)

            disk.start(name: "test")
            let deadline = SystemClock.instant() + .seconds(60)
            while !session.isDirty, SystemClock.instant() < deadline {
                server.withDisk { $0.maintain(&server.node, now: now) }
                sched_yield()
            }
            #expect(session.isDirty)
            #expect(session.durableEnd == 2)
            #expect(disk.hasRepliesAwaitingSync)
        }
    }

    @Test("a disk failure stops the node and releases no reply")
    func failure() throws {
        try withReply { server, disk, session in
            let now = server.now.instant
            server.withDisk { $0.fail(DataDirectoryError(description: "broken")) }
            server.withDisk { $0.beginGroupCommit(&server.node, now: now) }
            let maySend = disk.write(&server.node, now: now)
            #expect(!maySend)
            #expect(session.durableEnd == 0)
            #expect(server.failure == "broken")
            #expect(server.isFailureTemporary)
            #expect(server.stopDeadline == now)
        }
    }
}
