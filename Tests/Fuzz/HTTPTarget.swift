import GrepvineReports

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Sends the parts to an HTTP connection of a node that holds two documents.
enum HTTPTarget: FuzzTarget {
    /// Each part is the body of a request with correct framing.
    private static let bodies: UInt8 = 1
    /// The node requires a token, which the requests of `bodies` carry.
    private static let secure: UInt8 = 2
    /// The requests of `bodies` are chunked instead.
    private static let chunked: UInt8 = 4
    /// The requests of `bodies` declare gzip.
    private static let gzip: UInt8 = 8
    /// Bits 4 and 5 choose the target of the requests of `bodies`.
    private static let starts = [
        "POST /v1/grep", "PUT /v1/keys/a", "POST /v1/ingest?prefix=a/",
        "POST /v1/ingest?prefix=a/&key=id",
    ]
    private static let authorization = "Authorization: Bearer \(FuzzCluster.token)\r\n"

    static func run(_ input: FuzzInput) {
        let cluster = FuzzCluster.shared(FuzzCluster.Shape(isSecure: input.has(secure)))
        let test = cluster.test
        let redis = cluster.connect(asUser: input.has(secure))
        _ = redis.call("SET", "a/text", "one\ntwo é\r\nthree")
        _ = redis.call("SET", "a.json", #"{"a":[1,{"b":"two"}]}"#)
        cluster.close(redis.session.id)
        let client = TestHTTPClient(test)
        for part in input.parts where !client.isClosing {
            _ = client.send(input.has(bodies) ? request(with: part, input) : part)
        }
        client.close()
        precondition(test.node.metrics.http.bufferedBytes == 0, "a body is still counted")
    }

    private static func request(with body: [UInt8], _ input: FuzzInput) -> [UInt8] {
        var head =
            "\(starts[(input.has(16) ? 1 : 0) + (input.has(32) ? 2 : 0)]) HTTP/1.1\r\nHost: a\r\n"
        if input.has(secure) { head += authorization }
        if input.has(gzip) { head += "Content-Encoding: gzip\r\n" }
        guard input.has(chunked), !body.isEmpty else {
            return Array("\(head)Content-Length: \(body.count)\r\n\r\n".utf8) + body
        }
        head += "Transfer-Encoding: chunked\r\n\r\n\(String(body.count, radix: 16))\r\n"
        return Array(head.utf8) + body + "\r\n0\r\n\r\n".utf8
    }

    /// A gzip member that holds `{}` in a stored block.
    private static let member: [UInt8] = [
        0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 1, 2, 0, 0xfd, 0xff, 0x7b, 0x7d, 0x43, 0xbf, 0xa6, 0xa3,
        2, 0, 0, 0,
    ]

    static var seeds: [[UInt8]] {
        let targets =
            HTTPRoute.table.map { "\($0.method) \($0.path)" }
            + GrepOption.table.map { "GET /v1/grep?pattern=t%77o&\($0.name)=1" }
            + [
                "GET /v1/grep?pattern=o&follow&existing=1", "GET /v1/stats?prefix=a",
                "GET /v1/changes?prefix=a&existing&values&expiries&follow=0",
                "GET /v1/changes?cursor=AAAA&limit=1", "GET /v1/keys/a.json?path=$.a[1].b",
                "GET /v1/grep?pattern=&fields=a&timefield=$.a[0]&sortr=time",
            ]
        return targets.map { FuzzInput.seed(0, text: ["\($0) HTTP/1.1\r\nHost: a\r\n\r\n"]) }
            + [authorization, "Authorization: Basic YW5uOng=\r\n"].map {
                FuzzInput.seed(
                    secure, text: ["GET /v1/grep?pattern=o HTTP/1.1\r\nHost: a\r\n\($0)\r\n"])
            }
            + [16, 32, 48].map { FuzzInput.seed(bodies | chunked | gzip | $0, [member + member]) }
            + [
                FuzzInput.seed(
                    0,
                    text: [
                        "PUT /v1/keys/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1",
                        ";a=\"b\"\r\nx\r\n0\r\nA: b\r\n\r\n",
                    ]),
                FuzzInput.seed(
                    0,
                    text: [
                        "PATCH /v1/keys/a.json HTTP/1.0\r\nContent-Length: 10\r\n"
                            + "Content-Type: application/merge-patch+json\r\n\r\n{\"a\":null}"
                    ]),
                FuzzInput.seed(bodies, text: [#"{"pattern":"t\u0077o","glob":["*"],"limit":1}"#]),
                FuzzInput.seed(
                    0, text: ["POST /v1/grep HTTP/1.0\r\nContent-Length: 2\r\n\r\n{", "}"]),
            ]
    }

    private static func spelling(of parameter: OpenAPIParameter) -> String {
        parameter.location == .header ? "\r\n\(parameter.name): " : "&\(parameter.name)="
    }

    static var dictionary: [String] {
        GrepOption.table.flatMap { ["&\($0.name)=", "\"\($0.name)\":"] }
            + HTTPRoute.table.flatMap(\.parameters).map(spelling)
            + "HEAD true null %00 %ff \\ud800 1e999 9223372036854775807".words
            + [
                "Transfer-Encoding: chunked", "Connection: close", "Expect: 100-continue",
                "Content-Type: application/json", "Authorization: Bearer ", "Authorization: Basic ",
                "Content-Encoding: gzip", "Origin: a", "X-Request-Id: a",
            ].map { "\r\n" + $0 }
    }
}
