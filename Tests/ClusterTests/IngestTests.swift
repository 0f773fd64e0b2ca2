import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Ingest into a three-node cluster", .long)
    struct Ingest {
        private static let count = 2500

        private static func request(port: UInt16) throws -> TCPSocket {
            let body = (0..<count).map { "{\"n\":\($0)}\n" }.joined()
            let socket = try TCPSocket(port: port, timeout: .seconds(30))
            let head =
                "POST /v1/ingest?prefix=logs/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
                + "Idempotency-Key: k\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
            try socket.write(Array((head + body).utf8))
            return socket
        }

        @Test("a request whose coordinator is killed is repeated elsewhere without duplicates")
        func coordinatorKilled() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(1)
                let interrupted = try Self.request(port: cluster.plans[0].httpPort)
                try await eventually("documents arrive") { try redis.call("DBSIZE").integer != 0 }
                cluster.kill9(0)
                interrupted.close()
                try await eventually("the repeat succeeds") {
                    let reply = try Self.request(port: cluster.plans[2].httpPort).readToEnd()
                    return String(decoding: reply, as: UTF8.self).contains(#""stored":2500,"#)
                }
                try await eventually("each document is stored once") {
                    try redis.call("DBSIZE").integer == Int64(Self.count)
                }
            }
        }
    }
}
