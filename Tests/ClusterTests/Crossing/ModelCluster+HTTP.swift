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
        var listed: [(key: String, version: String)] = []
        var query: String? = ""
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

    /// Checks the totals of each type in `/v1/stats`. The replicas must be in sync.
    func checkStatistics() async throws {
        // The chunks of a replaced collection count until the collector has deleted them.
        if try await poll(until: { try wrongStatistics().isEmpty }) { return }
        for difference in try wrongStatistics() { fail(nil, difference) }
    }

    /// Returns a description of each total in `/v1/stats` that differs from the model.
    private func wrongStatistics() throws -> [String] {
        var differences: [String] = []
        let body = try http("GET", "/v1/stats").body
        let types = try Self.decode(Statistics.self, body).types
        if types.values.reduce(0, { $0 + $1.keys }) != values.count(where: \.exists) {
            differences.append("/v1/stats has a wrong number of keys: \(body)")
        }
        for type in ValueKind.DataType.allCases {
            let expected = values.filter { $0.exists && $0.kind.type == type }
            let totals = types.filter { type.isNamed($0.key) }.values
            let bytes = expected.reduce(0) { $0 + $1.lines($1.elements).utf8.count }
            let overhead = expected.reduce(0) { $0 + 200 + 80 * $1.elements.count }
            guard totals.reduce(0, { $0 + $1.keys }) == expected.count,
                totals.reduce(0, { $0 + $1.expiringKeys }) == expected.count(where: \.hasExpiry),
                (bytes...bytes + overhead).contains(totals.reduce(0) { $0 + $1.bytes })
            else {
                differences.append(
                    "/v1/stats has \(totals) for \(expected.count) × \(type) of \(bytes) B")
                continue
            }
        }
        return differences
    }

    /// Checks the requests with which the console shows a value: a range of a string's lines, or a
    /// grep for all elements of a collection, whose type it takes from the error message.
    func checkConsoleReads(of key: String) throws {
        let value = try #require(model[key])
        let page = try http("GET", "/v1/keys/\(key)?lines=2-3", header: "Range: bytes=0-65535")
        guard value.kind.type != .string else {
            if page.body == value.lines(Array(value.elements[1...2])) { return }
            return fail(key, "a range of lines returned \(page)")
        }
        if page.status != 409 || !page.body.contains("holds a") {
            fail(key, "a range of lines returned \(page)")
        }
        let records = try http("GET", "/v1/grep?pattern=&prefix=\(key)").body
        let labels = records.utf8.split(separator: 0x0a).count {
            String(decoding: $0.prefix(300), as: UTF8.self).contains("Jobs")
        }
        if labels != value.elements.count { fail(key, "an empty pattern found \(labels) elements") }
    }

    /// Decodes JSON whose members have names in snake case.
    static func decode<Value: Decodable>(_ type: Value.Type, _ text: String) throws -> Value {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(type, from: Data(text.utf8))
    }
}

private struct Statistics: Decodable {
    struct Totals: Decodable {
        let keys: Int
        let expiringKeys: Int
        let bytes: Int
    }

    let types: [String: Totals]
}

private struct ListingPage: Decodable {
    struct Entry: Decodable {
        let key: String
        let version: String
    }

    let keys: [Entry]
    let cursor: String?
}
