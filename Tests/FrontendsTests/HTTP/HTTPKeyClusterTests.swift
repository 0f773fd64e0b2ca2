import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Keys over HTTP on three nodes", .long)
struct HTTPKeyClusterTests {
    private let http = TestHTTPCluster()
    private static let weakRead = "GET /v1/keys/k?consistency=one"

    /// Runs a request that the third node misses, and returns the header with its session token.
    private func writeWithoutThirdNode(_ line: String, _ headers: [String] = []) throws -> [String]
    {
        http.cluster.isolated = [2]
        let token = http.call(line, headers, body: "new")[header: "grepvine-session"]
        _ = http.cluster.exchange()
        http.cluster.isolated = []
        return ["Grepvine-Session: " + (try #require(token))]
    }

    @Test(
        "a session reads its write or deletion at ONE on a node that missed it (R4)",
        arguments: [("PUT", 200), ("DELETE", 404)], [[], ["If-Match: *"]])
    func readYourWrites(_ row: (method: String, status: Int), headers: [String]) throws {
        http.call("PUT /v1/keys/k?consistency=all", body: "old")
        let session = try writeWithoutThirdNode(row.method + " /v1/keys/k", headers)
        let stale = http.call(Self.weakRead, at: 2)
        #expect(stale.body == "old" && stale[header: "grepvine-may-be-stale"] == "true")
        let fresh = http.call(Self.weakRead, session, at: 2)
        #expect(fresh.status == row.status && fresh.body != "old")
        #expect(fresh[header: "grepvine-may-be-stale"] == "true")
        #expect(http.call("GET /v1/keys/k", at: 2)[header: "grepvine-may-be-stale"] == nil)
    }

    @Test("a key that has left a full token is read at QUORUM")
    func fullToken() throws {
        http.call("PUT /v1/keys/k?consistency=all", body: "old")
        var session = try writeWithoutThirdNode("PUT /v1/keys/k")
        for number in 0..<SessionToken.capacity {
            session = try writeWithoutThirdNode("PUT /v1/keys/\(number)", session)
        }
        #expect(session[0].count == "Grepvine-Session: ".count + SessionToken.maxLength)
        let response = http.call(Self.weakRead, session, at: 2)
        #expect(response.body == "new" && response[header: "grepvine-may-be-stale"] == nil)
    }

    @Test("a token from the future fails only its own read, and moves no clock")
    func forgedToken() throws {
        http.call("PUT /v1/keys/k?consistency=all", body: "old")
        let future = HybridTimestamp(http.cluster.nodes[0].now.wall + .milliseconds(400))
        var token = SessionToken()
        token.record(GrepvineVersion(clock: future, origin: 2), of: "k")
        let session = ["Grepvine-Session: " + token.text]
        #expect(http.call(Self.weakRead, session).status == 503)
        let tag = try #require(http.call("PUT /v1/keys/k", session, body: "new")[header: "etag"])
        #expect(try #require(GrepvineVersion(tag.dropFirst().dropLast())).clock < future)
        #expect(http.call("GET /v1/keys/k", at: 1).body == "new")
    }

    @Test("of concurrent writes of the stored value with one entity tag, exactly one succeeds")
    func competingEqualWrites() throws {
        let tag = try #require(http.call("PUT /v1/keys/k", body: "old")[header: "etag"])
        for index in 0..<3 {
            http.start("PUT /v1/keys/k", ["If-Match: " + tag], body: "old", at: index)
        }
        #expect((0..<3).map { http.response(at: $0).status }.sorted() == [204, 412, 412])
    }

    @Test("of concurrent writes with one entity tag, exactly one succeeds (C1)")
    func competingEdits() throws {
        let tag = try #require(http.call("PUT /v1/keys/k", body: "old")[header: "etag"])
        for index in 0..<3 {
            http.start("PUT /v1/keys/k", ["If-Match: " + tag], body: "\(index)", at: index)
        }
        let statuses = (0..<3).map { http.response(at: $0).status }
        #expect(statuses.sorted() == [204, 412, 412])
        #expect(http.call("GET /v1/keys/k").body == statuses.firstIndex(of: 204).map { "\($0)" })
    }

    @Test("concurrent conditional writes never share an entity tag")
    func distinctTags() {
        http.call("PUT /v1/keys/k", body: "old")
        for index in 0..<3 {
            http.start("PUT /v1/keys/k", ["If-Match: *"], body: "\(index)", at: index)
        }
        let tags = (0..<3).compactMap { http.response(at: $0)[header: "etag"] }
        #expect(Set(tags).count == 3)
    }

    @Test("replies report a missing replica, and a listing fails without a majority")
    func missingReplicas() {
        func disconnect(_ index: Int) {
            let first = http.cluster.nodes[0]
            let peer = http.cluster.nodes[index].node.id
            http.cluster.isolated.insert(index)
            first.node.handle(.linkDown(peer), at: first.now)
        }
        #expect(http.call("PUT /v1/keys/k")[header: "grepvine-replicas-missing"] == nil)
        disconnect(2)
        for line in ["PUT /v1/keys/k", "GET /v1/keys/k", "GET /v1/keys/absent"] {
            #expect(http.call(line)[header: "grepvine-replicas-missing"] == "1")
        }
        #expect(http.call("GET /v1/keys").body?.contains(#""key":"k""#) == true)
        disconnect(1)
        #expect(http.call("GET /v1/keys/k").status == 503)
        #expect(http.call(Self.weakRead)[header: "grepvine-replicas-missing"] == "2")
        #expect(http.call("GET /v1/keys").status == 503)
    }
}
