import Foundation
import GrepvineTransport
import Testing

/// Requests to the HTTP port, and checks of what it shows of the model.
extension ModelCluster {
    /// Sends one request to the last node, and returns the status and the body of the reply.
    func http(_ method: String, _ target: String, header: String? = nil, body: String = "") throws
        -> (status: Int, body: String)
    {
        try ProcessCluster.http(
            port: cluster.plans[nodes.count - 1].httpPort, target, method: method, header: header,
            body: body, timeout: .seconds(120))
    }

    /// Sends a request for a key, and records a failure if the reply has another status.
    func expect(
        _ status: Int, _ method: String, key: String, header: String? = nil, body: String = ""
    ) throws {
        let reply = try http(method, "/v1/keys/" + key, header: header, body: body)
        if reply.status != status { fail(key, "\(method) returned \(reply), expected \(status)") }
    }

    /// Ingests documents under the keys in their field `id`, and returns the body of the reply.
    @discardableResult
    func ingest(_ documents: [String], idempotencyKey: String) throws -> String {
        try http(
            "POST", "/v1/ingest?key=id", header: "Idempotency-Key: \(idempotencyKey)",
            body: documents.joined(separator: "\n")
        ).body
    }

    /// Returns the keys and versions of all pages of a listing.
    func listOverHTTP() throws -> [(key: String, version: String)] {
        var (listed, query): ([(key: String, version: String)], String?) = ([], "")
        while let cursor = query {
            let reply = try http("GET", "/v1/keys" + cursor)
            try #require(reply.status == 200, "\(reply.body)")
            let page = try JSONDecoder().decode(ListingPage.self, from: Data(reply.body.utf8))
            listed += page.keys.map { ($0.key, $0.version) }
            query = page.cursor.map { "?cursor=" + $0 }
        }
        return listed
    }

    /// Checks that GET returns a whole string, refuses a collection, and does not find other keys.
    func checkOverHTTP(_ value: ModelValue) throws {
        let reply = try http("GET", "/v1/keys/" + value.key)
        let status = !value.exists ? 404 : value.kind.type == .string ? 200 : 409
        if reply.status != status {
            fail(value.key, "GET over HTTP returned \(reply), expected \(status)")
        } else if status == 200, reply.body != value.lines(value.elements) {
            fail(value.key, "GET over HTTP returned \(reply.body.utf8.count) wrong bytes")
        }
    }
}

private struct ListingPage: Decodable {
    struct Entry: Decodable {
        let key: String
        let version: String
    }

    let keys: [Entry]
    let cursor: String?
}
