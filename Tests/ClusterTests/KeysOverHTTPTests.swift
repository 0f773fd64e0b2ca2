import Foundation
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Keys over HTTP", .long)
    struct KeysOverHTTP {
        @Test("a document is edited, read and listed through the nodes that survive its writer")
        func survivesWriter() async throws {
            try await ProcessCluster.run { cluster in
                func call(
                    _ index: Int, _ line: String, _ header: String = "A: b", body: String = ""
                )
                    throws -> String
                {
                    let port = cluster.plans[index].httpPort
                    let socket = try TCPSocket(port: port)
                    let head = [
                        line + " HTTP/1.1", "Host: localhost", "Connection: close", header,
                        "Content-Length: \(body.utf8.count)", "", body,
                    ]
                    try socket.write(Array(head.joined(separator: "\r\n").utf8))
                    return String(decoding: try socket.readToEnd(), as: UTF8.self)
                }
                let path = "/v1/keys/notes/a.txt"
                let created = try await eventually("conditional writes work") {
                    let reply = try call(0, "PUT " + path, "If-None-Match: *", body: "one\n")
                    return reply.hasPrefix("HTTP/1.1 201") ? reply : nil
                }
                let tag = try #require(created.firstMatch(of: /etag: (\S+)/)).1
                cluster.kill9(0)
                try await eventually("the missing replica is reported") {
                    try (1...2).allSatisfy {
                        try call($0, "HEAD " + path).contains("grepvine-replicas-missing: 1")
                    }
                }
                let edit = try call(1, "PUT " + path, "If-Match: \(tag)", body: "one\ntwo\n")
                #expect(edit.hasPrefix("HTTP/1.1 204"))
                #expect(try call(2, "DELETE " + path, "If-Match: \(tag)").hasPrefix("HTTP/1.1 412"))
                #expect(try call(2, "GET \(path)?lines=2").hasSuffix("\r\n\r\ntwo\n"))
                #expect(try call(2, "GET /v1/keys?delimiter=/").contains(#"{"prefix":"notes/"}"#))
            }
        }
    }
}
