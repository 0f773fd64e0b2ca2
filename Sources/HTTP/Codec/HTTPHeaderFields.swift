/// A part of one line of a request.
typealias HTTPBytes = Slice<UnsafeRawBufferPointer>

/// The parsed first line of an HTTP request, such as `GET /path?query HTTP/1.1`.
struct HTTPRequestLine {
    let method: String
    let path: String
    let query: String?
    /// True for HTTP/1.1, false for HTTP/1.0.
    let isHTTP11: Bool

    init(_ line: HTTPBytes) throws(HTTPProblem) {
        let parts = line.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false)
        guard parts.count == 3, parts[0].isToken, parts[0].count <= 32,
            parts[2].starts(with: "HTTP/".utf8)
        else { throw .badRequest("the request line is malformed") }
        isHTTP11 = parts[2].elementsEqual("HTTP/1.1".utf8)
        guard isHTTP11 || parts[2].elementsEqual("HTTP/1.0".utf8) else {
            throw HTTPProblem(505, "http-version", "only HTTP/1.1 and HTTP/1.0 are supported")
        }
        method = parts[0].text
        let target = try Self.originForm(parts[1], method: method)
        let queryStart = target.firstIndex(of: UInt8(ascii: "?"))
        let path = target[..<(queryStart ?? target.endIndex)]
        self.path = path.isEmpty ? "/" : path.text
        query = queryStart.map { target[($0 + 1)...].text }
    }

    /// Returns the request target without the scheme and host that a client may send when it uses
    /// a proxy.
    private static func originForm(_ target: HTTPBytes, method: String) throws(HTTPProblem)
        -> HTTPBytes
    {
        let malformed = HTTPProblem.badRequest("the request target is malformed")
        guard target.allSatisfy({ (0x21..<0x7f).contains($0) && $0 != UInt8(ascii: "#") }) else {
            throw malformed
        }
        if target.first == UInt8(ascii: "/") { return target }
        let text = target.text.lowercased()
        if text == "*", method == "OPTIONS" { return target }
        guard let scheme = ["http://", "https://"].first(where: text.hasPrefix), text != scheme
        else { throw malformed }
        return target.dropFirst(scheme.count).drop {
            $0 != UInt8(ascii: "/") && $0 != UInt8(ascii: "?")
        }
    }
}

extension HTTPHeader {
    /// Parses a header or trailer line. Obsolete line folding is rejected, because a token cannot
    /// start with a space.
    init(line: HTTPBytes) throws(HTTPProblem) {
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")), line[..<colon].isToken else {
            throw .badRequest("a header is malformed")
        }
        self.init(line[..<colon].text.lowercased(), trimmed(line[(colon + 1)...]))
    }
}

extension HTTPRequest {
    /// Validates the headers that determine where the request ends (RFC 9112 §6).
    init(_ line: HTTPRequestLine, _ headers: [HTTPHeader]) throws(HTTPProblem) {
        let hosts = headers.count { $0.name == "host" }
        guard hosts == 1 || (hosts == 0 && !line.isHTTP11) else {
            throw .badRequest("exactly one Host header is required")
        }
        let expectations = headers.list("expect")
        guard expectations.isEmpty || expectations == ["100-continue"] else {
            throw HTTPProblem(417, "expectation-failed", "only Expect: 100-continue is supported")
        }
        let options = headers.list("connection")
        self.init(
            method: line.method, path: line.path, query: line.query, headers: headers,
            keepsAlive: !options.contains("close")
                && (line.isHTTP11 || options.contains("keep-alive")),
            acceptsChunkedEncoding: line.isHTTP11,
            framing: try Self.framing(headers, isHTTP11: line.isHTTP11),
            expectsContinue: line.isHTTP11 && !expectations.isEmpty)
    }

    private static func framing(_ headers: [HTTPHeader], isHTTP11: Bool) throws(HTTPProblem)
        -> Framing
    {
        let lengths = headers.filter { $0.name == "content-length" }.map(\.value)
        let codings = headers.list("transfer-encoding")
        guard codings.isEmpty else {
            guard lengths.isEmpty, isHTTP11 else {
                throw .badRequest(
                    "Transfer-Encoding cannot be used with Content-Length or HTTP/1.0")
            }
            guard codings == ["chunked"] else {
                throw .badRequest("the only supported Transfer-Encoding is chunked")
            }
            return .chunked
        }
        guard let length = lengths.first else { return .length(0) }
        guard lengths.count == 1, (1...18).contains(length.utf8.count),
            length.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let count = Int(length)
        else { throw .badRequest("the Content-Length is malformed") }
        return .length(count)
    }
}

extension [HTTPHeader] {
    /// Returns the comma-separated items of all headers called `name`, including empty items. Only
    /// ASCII letters are made lowercase: Unicode would turn the Kelvin sign into a k.
    func list(_ name: String) -> [String] {
        filter { $0.name == name }.flatMap { header in
            header.value.utf8.map { (0x41...0x5a).contains($0) ? $0 | 0x20 : $0 }
                .split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
                .map { trimmed($0) }
        }
    }
}

extension HTTPBytes {
    var text: String { String(decoding: self, as: UTF8.self) }

    /// Whether the bytes are a token as defined by RFC 9110.
    var isToken: Bool { !isEmpty && allSatisfy(\.isHTTPToken) }
}

extension UInt8 {
    package var isHTTPToken: Bool {
        (0x61...0x7a).contains(self | 0x20) || (0x30...0x39).contains(self)
            || "!#$%&'*+-.^_`|~".utf8.contains(self)
    }

    var isHTTPWhitespace: Bool { self == 0x20 || self == 0x09 }
}

/// Returns the text without leading and trailing spaces and tabs.
private func trimmed(_ bytes: some BidirectionalCollection<UInt8>) -> String {
    var rest = bytes.drop(while: \.isHTTPWhitespace)
    while rest.last?.isHTTPWhitespace == true { rest.removeLast() }
    return String(decoding: rest, as: UTF8.self)
}
