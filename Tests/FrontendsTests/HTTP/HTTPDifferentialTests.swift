import Foundation
import GrepvineDistCore
import GrepvineHTTP
import TestSupport
import Testing

@testable import GrepvineTransport

/// Compares the request parser with h11, a parser in Python (docs/design/front-ends.md).
@Suite(
    "HTTP parsing compared with h11", .long,
    .enabled(if: FileManager.default.fileExists(atPath: "/usr/lib/python3/dist-packages/h11")))
struct HTTPDifferentialTests {
    @Test("valid pipelines give the same requests, wherever the input is cut")
    func valid() throws {
        var generator = RequestGenerator(seed: 1)
        let inputs = (0..<500).map { _ in generator.pipeline() }
        for (input, expected) in zip(inputs, try Self.h11(inputs)) {
            let parsed = ParsedHTTP(generator.cut(input))
            try #require(parsed.error == nil && expected.count == 3, "\(Self.text(input))")
            try #require(parsed.requests.map(Self.summary) == expected, "\(Self.text(input))")
        }
    }

    @Test("in a damaged pipeline, every request that is accepted is one that h11 finds too")
    func damaged() throws {
        var generator = RequestGenerator(seed: 2)
        let inputs = (0..<3000).map { _ in generator.damagedPipeline() }
        var accepted = 0
        var refused = 0
        for (input, expected) in zip(inputs, try Self.h11(inputs)) {
            let parsed = ParsedHTTP(generator.cut(input))
            try #require(
                expected.starts(with: parsed.requests.map(Self.summary)), "\(Self.text(input))")
            if parsed.requests.count == 3 { accepted += 1 }
            if parsed.error != nil { refused += 1 }
        }
        #expect(accepted > 300 && refused > 300)
    }

    private static func text(_ bytes: [UInt8]) -> String {
        String(decoding: bytes, as: UTF8.self).debugDescription
    }

    private static func summary(_ request: ParsedHTTP.Request) -> String {
        let head = request.head
        var text = "\(head.method) \(head.path)\(head.query.map { "?" + $0 } ?? "")\n"
        for header in head.headers {
            let value = header.name == "transfer-encoding" ? "chunked" : header.value
            text += "\(header.name):\(value)\n"
        }
        return Data(Array(text.utf8) + request.body).base64EncodedString()
    }

    /// Returns, for each input, the summaries of the requests that h11 finds before any error.
    private static func h11(_ inputs: [[UInt8]]) throws -> [[String]] {
        let file = FileManager.default.temporaryDirectory.appending(path: "h11-\(UUID())")
        let lines = inputs.map { Data($0).base64EncodedString() + "\n" }
        try Data(lines.joined().utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let python = try ChildProcessStream("/usr/bin/python3", ["-c", script, file.path])
        let (code, data) = try python.finish()
        try #require(code == 0, "Python failed; `make deps` installs h11")
        let results = try JSONDecoder().decode([[String]].self, from: data)
        try #require(results.count == inputs.count)
        return results
    }

    private static let script = #"""
        import base64, h11, json, signal, sys
        signal.alarm(120)
        def requests(data):
            while True:
                while data.startswith(b"\r\n"):
                    data = data[2:]
                parser, summary = h11.Connection(h11.SERVER), b""
                parser.receive_data(data)
                try:
                    while not isinstance(event := parser.next_event(), h11.EndOfMessage):
                        if isinstance(event, h11.Request):
                            summary = b"%s %s\n" % (event.method, event.target)
                            summary += b"".join(b"%s:%s\n" % pair for pair in event.headers)
                            summary = summary.decode(errors="replace").encode()
                        elif isinstance(event, h11.Data):
                            summary += event.data
                        else:
                            return
                except h11.RemoteProtocolError:
                    return
                yield base64.b64encode(summary).decode()
                data = parser.trailing_data[0]
        inputs = map(base64.b64decode, open(sys.argv[1]))
        json.dump([list(requests(data)) for data in inputs], sys.stdout)
        """#
}

/// Generates pipelines of three requests whose bodies look like framing.
private struct RequestGenerator {
    private var random: SeededGenerator

    init(seed: UInt64) { random = SeededGenerator(testSeed: seed) }

    mutating func pipeline() -> [UInt8] { Array((request() + request() + request()).utf8) }

    /// Returns a pipeline in which bytes were replaced, inserted or removed at one or two places.
    mutating func damagedPipeline() -> [UInt8] {
        var bytes = pipeline()
        for _ in 0...number(below: 2) {
            let start = number(below: bytes.count - 2)
            let text = pick(
                "", "\r", "\n", "\r\n", " ", "\t", ":", ";", ",", "0", "f", "\"", "\0", "\u{b}",
                "é",
                "\r\nContent-Length: 3", "\r\nTransfer-Encoding: chunked")
            bytes.replaceSubrange(start..<start + number(below: 3), with: text.utf8)
        }
        return bytes
    }

    mutating func cut(_ bytes: [UInt8]) -> [[UInt8]] {
        let maxSize = 1 << number(below: 9)
        var parts = [[UInt8]]()
        var rest = bytes[...]
        while !rest.isEmpty {
            let size = 1 + number(below: maxSize)
            parts.append(Array(rest.prefix(size)))
            rest = rest.dropFirst(size)
        }
        return parts
    }

    private mutating func request() -> String {
        var text = pick("GET", "PUT", "POST", "PROPFIND") + " "
        text += pick("/", "/a%2Fb//c", "/v1/x?a=1&b", "/?") + " HTTP/1.1\r\n"
        text += pick("Host: a", "hOST:a:80") + "\r\n"
        for _ in 0..<number(below: 3) {
            text += pick("X-A: b", "x:", "X_1:\t a  b \t", "Y: \u{301}é:,", "Expect: 100-continue")
                .replacing("Expect", with: text.contains("Expect") ? "X" : "Expect")
            text += "\r\n"
        }
        switch number(below: 3) {
        case 0: return text + "\r\n"
        case 1:
            let body = content()
            return text + "Content-Length: \(pick("", "00"))\(body.utf8.count)\r\n\r\n" + body
        default:
            text += pick("Transfer-Encoding: chunked", "transfer-encoding:CHUNKED ") + "\r\n\r\n"
            for _ in 0..<number(below: 4) {
                let chunk = content()
                text += pick("", "0") + String(chunk.utf8.count, radix: 16, uppercase: true)
                text += pick("", "", ";a", ";a=b;c=\"d\\\"; e\"") + "\r\n" + chunk + "\r\n"
            }
            return text + pick("0", "000", "0;end") + "\r\n" + pick("", "", "A: b\r\nC:\r\n")
                + "\r\n"
        }
    }

    private mutating func content() -> String {
        pick("x", "0\r\n\r\n", "\r\n", "GET / HTTP/1.1\r\nHost: b\r\n\r\n", "0123456789a\0é")
    }

    private mutating func pick(_ choices: String...) -> String {
        choices[number(below: choices.count)]
    }

    private mutating func number(below limit: Int) -> Int { Int(random.next() % UInt64(limit)) }
}
