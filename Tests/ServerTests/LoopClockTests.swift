import Glibc
import GrepvineDistCore
import GrepvineSessions
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("The clock of the event loop")
struct LoopClockTests {
    @Test("input that arrives during a long iteration is not from the node's future (V3)")
    func longIteration() throws {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = 0
        configuration.httpPort = nil
        configuration.hooks.logger = GrepvineLogger { _ in }
        let server = try GrepvineServer(configuration)
        defer { server.close() }
        let client = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(client) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = server.respPort.bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var generic = unsafeBitCast(address, to: sockaddr.self)
        try #require(connect(client, &generic, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0)
        // The iteration has lasted this long when the client sends its command.
        server.now = MonotonicAndWallTime(
            instant: server.now.instant - .seconds(1), wall: server.now.wall)
        let sentAt = SystemClock.instant()
        try #require(write(client, "PING\r\n", 6) == 6)
        while server.sessions.all.allSatisfy({ $0.connection.bytesReceived == 0 }) {
            let count = try server.poller.wait(timeout: .seconds(120))
            try #require(count > 0)
            for index in 0..<count { server.handleReadiness(server.poller[index]) }
        }
        #expect(server.now.instant >= sentAt)
    }
}
