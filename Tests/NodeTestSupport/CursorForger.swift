import GrepvineDistCore

@testable import GrepvineNodeCore

/// A node with data, and a client that changes the contents of its cursors and session tokens.
final class CursorForger {
    /// An HTTP request that takes a cursor or a token.
    struct Use {
        /// The start of the request, up to the cursor.
        let head: String
        /// The contents of a cursor that the node issued.
        let contents: [UInt8]
        let seal: CursorSeal?
    }

    static let boundaries: [UInt64] = [
        0, 1, 2, 0x7fff_ffff, 0xffff_ffff, 0x1_0000_0000_0000, 0x7fff_ffff_ffff_fffe,
        0x7fff_ffff_ffff_ffff, 0x8000_0000_0000_0000, 0xffff_ffff_ffff_ffff,
    ]

    private let test = TestNode()
    private(set) var uses: [Use] = []

    init() {
        // This cursor precedes the writes, so that there are changes to read.
        let feed = reply(to: "GET /v1/changes?follow=0")
        let redis = TestRedisClient(test)
        for key in ["a/1", "a/2", "b/1"] { _ = redis.call("SET", key, "m\nx\nm\nm\n") }
        _ = redis.call("RPUSH", "list", "m", "x", "m", "m")
        for options in ["count", "files", "context=1", "prefix=list", "max=2&consistency=quorum"] {
            let head = "GET /v1/grep?pattern=m&limit=1&\(options)"
            add(head + "&cursor=", from: reply(to: head), purpose: "grepvine grep cursor")
        }
        for head in ["GET /v1/changes?follow=0&values", "GET /v1/grep?pattern=m&follow"] {
            add(head + "&cursor=", from: feed, purpose: "grepvine feed cursor")
        }
        for head in ["GET /v1/keys?limit=1", "GET /v1/keys?limit=1&delimiter=/"] {
            add(head + "&cursor=", from: reply(to: head))
        }
        let written = reply(to: "PUT /v1/keys/own")
        for method in ["GET", "PUT"] {
            let head = "\(method) /v1/keys/own HTTP/1.1\r\nGrepvine-Session: "
            add(head, from: written, after: "grepvine-session: ")
        }
    }

    /// Overwrites the bytes from `offset` with as much of a number as fits.
    static func store(_ number: UInt64, at offset: Int, in bytes: inout [UInt8]) {
        for index in 0..<8 where offset + index < bytes.count {
            bytes[offset + index] = UInt8(truncatingIfNeeded: number >> UInt64(8 * index))
        }
    }

    /// Sends the request with a correctly sealed cursor, and returns the status of the response.
    func send(_ use: Use, contents: [UInt8]) -> Int {
        let text = use.seal?.text(of: contents) ?? Base64URL.encoded(contents)
        return TestHTTPResponse(reply(to: use.head + text)).status
    }

    private func add(
        _ head: String, from reply: String, after label: String = "\"cursor\":\"",
        purpose: String? = nil
    ) {
        guard let start = reply.firstRange(of: label)?.upperBound,
            let cluster = test.topology?.clusterID
        else { preconditionFailure("no cursor for \(head) in \(reply)") }
        let text = String(reply[start...].prefix(while: { $0 != "\"" && !$0.isNewline }))
        let seal = purpose.map { CursorSeal($0, cluster: cluster) }
        guard let contents = seal == nil ? Base64URL.decoded(text) : seal?.body(of: text) else {
            preconditionFailure("cannot open the cursor \(text) for \(head)")
        }
        uses.append(Use(head: head, contents: contents, seal: seal))
    }

    private func reply(to head: String) -> String {
        let client = TestHTTPClient(test)
        defer { client.close() }
        let version = head.firstRange(of: " HTTP/") == nil ? " HTTP/1.1" : ""
        var text = client.send("\(head)\(version)\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
        for _ in 0..<4 where client.isStreaming {
            text += client.send("")
            test.advance(.milliseconds(50))
        }
        return text + client.send("")
    }
}
