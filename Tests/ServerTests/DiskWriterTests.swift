import Foundation
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineSessions
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineServer

@Suite("Group commit (D1)")
struct DiskWriterTests {
    private let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("grepvine-\(UUID().uuidString)").path

    private func makeServer(_ policy: NodeSyncPolicy) throws -> GrepvineServer {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.dataDirectory = directory
        configuration.fsync = policy
        return try GrepvineServer(
            configuration.completed(), log: LogWriter(node: "test", descriptor: -1))
    }

    private func waitUntil(_ condition: () -> Bool) throws {
        let deadline = SystemClock.instant() + .seconds(60)
        while !condition() {
            let isInTime = SystemClock.instant() < deadline
            try #require(isInTime)
            usleep(1000)
        }
    }

    /// Passes a server without running threads, whose log is unsynced and whose session has a reply
    /// of two bytes.
    private func withReply(
        _ policy: NodeSyncPolicy = .always,
        _ body: (GrepvineServer, DiskWriter, ServerSession) throws -> Void
    ) throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let server = try makeServer(policy)
        defer { server.close() }
        let disk = try #require(server.disk)
        let segment = try #require(MemorySegment(bytes: 4096))
        try #require(disk.wal.begin(1000, segment))
        let (near, far) = try MemoryPipe.pair()
        defer { far.close() }
        let connection = Connection(near, inputLimit: 1 << 16, outputLimit: .max)
        let session = server.makeSession(connection, acceptedBy: server.listeners.rpc)
        session.connection.output.append([1, 2] as [UInt8])
        let expected: UInt64 = policy == .always ? 0 : .max
        #expect(disk.durableOutputEnd(of: session) == expected)
        try body(server, disk, session)
    }

    @Test("a slow fsync releases only the replies that precede it, and only when it ends")
    func slowSync() throws {
        try withReply { server, disk, session in
            let now = server.now.instant
            server.withDisk { $0.beginGroupCommit(server.node, now: now) }
            session.connection.output.append([3] as [UInt8])
            #expect(disk.durableOutputEnd(of: session) == 0)
            #expect(disk.awaitsSync)

            try disk.start(name: "test")
            try waitUntil {
                server.withDisk { $0.maintain(server.node, now: now) }
                return session.isDirty
            }
            #expect(session.socket.durableEnd == 2)
            #expect(disk.hasRepliesAwaitingSync)
        }
    }

    @Test("states are coalesced, and only later output waits for them")
    func stateWrite() throws {
        try withReply(.off) { server, disk, session in
            let now = server.now.instant
            for boot: UInt64 in [7, 8] {
                let state = PersistedNodeState(id: disk.wal.owner, bootEpoch: boot)
                disk.persist(state, server.node, now: now)
            }
            session.connection.output.append([3] as [UInt8])
            #expect(disk.durableOutputEnd(of: session) == 2)
            disk.beginGroupCommit(server.node, now: now)
            try disk.start(name: "test")
            try waitUntil {
                disk.maintain(server.node, now: now)
                return session.socket.durableEnd == 3
            }
            let stored = try StateFile.read(in: directory)
            let writes = server.node.context.metrics.stateWrites
            #expect(stored?.bootEpoch == 8)
            #expect(writes == 2, "one write is that of the startup")
        }
    }

    @Test(
        "the state file and its directory are synced under every fsync policy",
        arguments: [NodeSyncPolicy.always, .batch, .off])
    func stateSync(_ policy: NodeSyncPolicy) throws {
        try withReply(policy) { server, disk, _ in
            let now = server.now.instant
            disk.persist(
                PersistedNodeState(id: disk.wal.owner, bootEpoch: 8), server.node, now: now)
            disk.beginGroupCommit(server.node, now: now)
            try disk.start(name: "test")
            // One write is that of the startup.
            try waitUntil {
                disk.maintain(server.node, now: now)
                return server.node.context.metrics.stateWrites == 2
            }
            let syncs = disk.stateFile.syncs
            #expect(syncs == 4)
        }
    }

    @Test("a hung disk stops the node, and the directory stays locked until the write ends")
    func hungDisk() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let server = try makeServer(.batch)
        let disk = try #require(server.disk)
        // A state write opens the reserve, which blocks while the FIFO has no reader.
        let fifo = directory + "/reserve"
        unlink(fifo)
        try #require(mkfifo(fifo, 0o600) == 0)
        var now = server.now.instant
        disk.persist(PersistedNodeState(id: disk.wal.owner, bootEpoch: 7), server.node, now: now)
        disk.beginGroupCommit(server.node, now: now)
        try disk.start(name: "test")
        try waitUntil { disk.checkProgress(now: SystemClock.instant()) > Duration.zero }

        now = now + Duration.seconds(600)
        let ageAfterPause = disk.checkProgress(now: now)
        #expect(ageAfterPause == Duration.zero)
        for _ in 0..<30 {
            #expect(!disk.hasFailed)
            now = now + Duration.seconds(1)
            _ = disk.checkProgress(now: now)
        }
        server.close()
        #expect(server.isFailureTemporary)
        let isLocked: () -> Bool = { (try? StateFile(directory: directory)) == nil }
        let wasLocked = isLocked()
        #expect(wasLocked)
        let reader = open(fifo, O_RDONLY | O_NONBLOCK)
        defer { close(reader) }
        try waitUntil { !isLocked() }
    }

    @Test("a disk failure stops the node and releases no reply")
    func failure() throws {
        try withReply { server, disk, session in
            let now = server.now.instant
            server.withDisk { $0.fail(DataDirectoryError(description: "broken")) }
            server.withDisk { $0.beginGroupCommit(server.node, now: now) }
            let maySend = disk.write(server.node, now: now)
            #expect(!maySend)
            #expect(session.socket.durableEnd == 0)
            #expect(server.failure == "broken")
            #expect(server.isFailureTemporary)
            #expect(server.stopDeadline == now)
        }
    }
}
