import Glibc
import TestSupport
import Testing

extension ClusterTests {
    @Suite("HTTP connections and reports", .long)
    struct HTTPServer {
        private static let body = Array(#"{"word":"needle"}"#.utf8)
        private static let head = Array(
            ("POST /v1/ingest HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
                + "Content-Length: \(body.count)\r\n\r\n").utf8)

        /// Returns a connection on which the node waits for the body of an ingest.
        private static func started(_ cluster: ProcessCluster) throws -> TCPSocket {
            let socket = try TCPSocket(port: cluster.plans[0].httpPort)
            try socket.write(head)
            try #require(try socket.read() == Array("HTTP/1.1 100 Continue\r\n\r\n".utf8))
            return socket
        }

        private static func rest(of socket: TCPSocket) throws -> String {
            String(decoding: try socket.readToEnd(), as: UTF8.self)
        }

        @Test("a stalled body gets 408, and an idle connection is closed")
        func timeouts() async throws {
            try await ProcessCluster.run(1, arguments: ["--client-timeout", "1s"]) { cluster in
                let idle = try TCPSocket(port: cluster.plans[0].httpPort)
                try idle.write(Array("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n".utf8))
                let stalled = try Self.started(cluster)
                try stalled.write(Array(Self.body.prefix(3)))
                #expect(try Self.rest(of: stalled).hasPrefix("HTTP/1.1 408 "))
                #expect(try Self.rest(of: idle).hasSuffix("\r\n\r\nok\n"))
                try await eventually("the log has the request with the client's address") {
                    cluster.log(0).contains(/http-request.*request-timeout.*127\.0\.0\.1:/)
                }
            }
        }

        @Test("a refusal reaches a client that reads only after a slow upload")
        func slowUpload() async throws {
            try await ProcessCluster.run(1) { cluster in
                let socket = try TCPSocket(port: cluster.plans[0].httpPort)
                let head =
                    "POST /nowhere HTTP/1.1\r\nHost: localhost\r\nContent-Length: 400000\r\n\r\n"
                try socket.write(Array(head.utf8))
                for _ in 0..<20 {
                    try socket.write([UInt8](repeating: 32, count: 20_000))
                    try await Task.sleep(for: .milliseconds(200))
                }
                #expect(try Self.rest(of: socket).hasPrefix("HTTP/1.1 404 "))
            }
        }

        @Test("a complete request gets its response after a half-close and during a shutdown")
        func lastResponses() async throws {
            try await ProcessCluster.run(1) { cluster in
                for missing in [0, 1] {
                    let socket = try Self.started(cluster)
                    try socket.write(Self.body.dropLast(missing))
                    shutdown(socket.descriptor, Int32(SHUT_WR))
                    #expect(try Self.rest(of: socket).contains(#""stored":1"#) == (missing == 0))
                }
                let socket = try Self.started(cluster)
                let process = try cluster.process(0)
                process.signal(SIGTERM)
                try await eventually("the node stops accepting connections") {
                    let probe = try? TCPSocket(
                        port: cluster.plans[0].httpPort, timeout: .milliseconds(100))
                    try? probe?.write(Array("GET /livez HTTP/1.0\r\n\r\n".utf8))
                    return (try? probe?.read()) == nil
                }
                try socket.write(Self.body)
                let response = try Self.rest(of: socket)
                #expect(response.contains("connection: close") && response.contains(#""stored":1"#))
            }
        }

        @Test("a stream of changes is flushed promptly, and ends with an error at a shutdown")
        func changes() async throws {
            try await ProcessCluster.run(1) { cluster in
                let port = cluster.plans[0].httpPort
                let socket = try TCPSocket(port: port)
                try socket.write(Array("GET /v1/changes HTTP/1.1\r\nHost: localhost\r\n\r\n".utf8))
                var text = ""
                func read(until part: String) throws {
                    for _ in 0..<20 where !text.contains(part) {
                        text += String(decoding: try socket.read() ?? [], as: UTF8.self)
                    }
                    try #require(text.contains(part))
                }
                try read(until: "checkpoint")
                _ = try ProcessCluster.http(port: port, "/v1/keys/a", method: "PUT", body: "1")
                try read(until: #"{"type":"change","key":"a""#)
                try cluster.process(0).signal(SIGTERM)
                let rest = try Self.rest(of: socket)
                #expect(rest.contains(#"{"type":"error","code":"unavailable""#))
                #expect(rest.hasSuffix("\r\n0\r\n\r\n"))
            }
        }

        @Test("the status has a report of every member, and names one that does not answer")
        func status() async throws {
            try await ProcessCluster.run { cluster in
                try await eventually("the cluster is healthy") {
                    try cluster.http(0, "/v1/status").body.hasPrefix(#"{"healthy":true"#)
                }
                let healthy = try cluster.http(1, "/v1/status").body
                #expect(healthy.ranges(of: #""keys":0"#).count == 3)
                #expect(healthy.ranges(of: #""activity":"#).count == 3)
                cluster.pause(2)
                let (status, body) = try ProcessCluster.http(
                    port: cluster.plans[0].httpPort, "/v1/status")
                #expect(status == 200 && body.hasPrefix(#"{"healthy":false"#))
                #expect(body.contains("n3 ") && body.ranges(of: #""keys":0"#).count == 2)
            }
        }
    }
}
