/// The parsed first line of an HTTP request, such as `GET /path?query HTTP/1.1`.
struct HTTPRequestLine {
    let method: String
    let path: String
    let query: String?
    /// True for HTTP/1.1, false for HTTP/1.0.
    let isHTTP11: Bool

    init(_ line: Substring) throws(HTTPError) {
        let parts = line.split(separator: " ", omittingEmptySubsequences: false)
        guard parts.count == 3, isToken(parts[0]), parts[0].utf8.count <= 32 else {
            throw HTTPError(400, "the request line is malformed")
        }
        switch parts[2] {
        case "HTTP/1.1": isHTTP11 = true
        case "HTTP/1.0": isHTTP11 = false
        default:
            throw parts[2].hasPrefix("HTTP/")
                ? HTTPError(505, "only HTTP/1.1 and HTTP/1.0 are supported")
                : HTTPError(400, "the request line is malformed")
        }
        method = String(parts[0])
        let target = try Self.originForm(parts[1], method: parts[0])
        let queryStart = target.firstIndex(of: "?")
        path = String(target[..<(queryStart ?? target.endIndex)])
        query = queryStart.map { String(target[target.index(after: $0)...]) }
    }

    /// Returns the request target in origin form, stripping the scheme and host that a client may
    /// send when it uses a proxy.
    private static func originForm(
        _ target: Substring, method: Substring
    ) throws(HTTPError) -> Substring {
        guard target.utf8.allSatisfy({ (0x21..<0x7f).contains($0) && $0 != UInt8(ascii: "#") })
        else { throw HTTPError(400, "the request target is malformed") }
        if target.hasPrefix("/") || (target == "*" && method == "OPTIONS") { return target }
        guard target.lowercased().hasPrefix("http://"), target.utf8.count > 7 else {
            throw HTTPError(400, "the request target is malformed")
        }
        let rest = target.dropFirst(7).drop { $0 != "/" && $0 != "?" }
        return rest.hasPrefix("/") ? rest : "/" + rest
    }
}

/// The headers of one request. Derives the body length and keep-alive behaviour from them.
struct HTTPHeaderFields {
    private(set) var headers: [HTTPHeader] = []

    mutating func add(_ line: Substring, limit: Int) throws(HTTPError) {
        guard headers.count < limit else {
            throw HTTPError(431, "too many headers, the limit is \(limit)")
        }
        // This also rejects obsolete line folding (obs-fold), because a token cannot start with a
        // space.
        guard let colon = line.firstIndex(of: ":"), isToken(line[..<colon]) else {
            throw HTTPError(400, "a header is malformed")
        }
        headers.append(
            HTTPHeader(line[..<colon].lowercased(), trimmed(line[line.index(after: colon)...])))
    }

    /// Validates the Host, Expect, Transfer-Encoding and Content-Length headers and returns the
    /// body length in bytes.
    func bodyLength(isHTTP11: Bool, limit: Int) throws(HTTPError) -> Int {
        let hosts = values("host")
        guard hosts.count == 1 || (hosts.isEmpty && !isHTTP11) else {
            throw HTTPError(400, "exactly one Host header is required")
        }
        guard values("expect").isEmpty || expectsContinue else {
            throw HTTPError(417, "only Expect: 100-continue is supported")
        }
        let lengths = values("content-length")
        let codings = values("transfer-encoding")
        guard codings.isEmpty else {
            guard lengths.isEmpty, isHTTP11 else {
                throw HTTPError(
                    400, "Transfer-Encoding cannot be used with Content-Length or HTTP/1.0")
            }
            throw HTTPError(411, "send a Content-Length instead of a Transfer-Encoding")
        }
        guard let length = lengths.first else { return 0 }
        guard lengths.count == 1, (1...18).contains(length.utf8.count),
            length.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let count = Int(length)
        else { throw HTTPError(400, "the Content-Length is malformed") }
        guard count <= limit else {
            throw HTTPError(413, "the body has \(count) bytes, the limit is \(limit)")
        }
        return count
    }

    var expectsContinue: Bool {
        let expected = values("expect")
        return expected.count == 1 && expected[0].lowercased() == "100-continue"
    }

    func keepsAlive(_ isHTTP11: Bool) -> Bool {
        let options = values("connection").flatMap { $0.lowercased().split(separator: ",") }
            .map { trimmed($0) }
        if options.contains("close") { return false }
        return isHTTP11 || options.contains("keep-alive")
    }

    private func values(_ name: String) -> [String] {
        headers.filter { $0.name == name }.map(\.value)
    }
}

/// Returns `text` without leading and trailing spaces and tabs.
private func trimmed(_ text: Substring) -> String {
    var rest = text
    while let first = rest.utf8.first, first == 0x20 || first == 0x09 { rest.removeFirst() }
    while let last = rest.utf8.last, last == 0x20 || last == 0x09 { rest.removeLast() }
    return String(rest)
}

/// Returns whether `text` is a token as defined by RFC 9110: one or more letters, digits or
/// permitted punctuation characters.
private func isToken(_ text: Substring) -> Bool {
    !text.isEmpty
        && text.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"):
                true
            default: "!#$%&'*+-.^_`|~".utf8.contains(byte)
            }
        }
}
