import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore

/// An HTTP connection to a test node. Output is buffered until the test reads it.
final class TestHTTPClient {
    let test: TestNode
    var session = HTTPSession(id: 11)
    private var input = IOBuffer()
    private var output = IOBuffer()
    /// The latest lines that requests have logged.
    private(set) var log: [LogEvent] = []

    init(_ test: TestNode) { self.test = test }

    init(_ test: TestNode, origin: ConnectionOrigin) {
        self.test = test
        session.origin = origin
    }

    func revalidate() -> Bool { session.revalidate(node: test.node, output: &output) }

    /// Notifies the session that the node is shutting down.
    func drain() { session.drain(node: test.node, output: &output) }

    var isClosing: Bool { session.isClosing }
    var isStreaming: Bool { session.hasRequest }
    var awaitsClient: Bool { session.awaitsClient }
    /// The number of output bytes that the client has not read.
    var bufferedBytes: Int { output.count }

    /// Sends bytes and returns all resulting output.
    func send(_ bytes: some Collection<UInt8>) -> String {
        feed(bytes)
        return takeAll()
    }

    func send(_ text: String) -> String { send(Array(text.utf8)) }

    func feed(_ bytes: some Collection<UInt8>) {
        input.append(Array(bytes))
        proceed()
    }

    /// Processes input and effects until the session makes no more progress.
    func proceed() {
        var before = (-1, -1)
        var hasWork = true
        while hasWork || before != (input.count, output.count) {
            before = (input.count, output.count)
            session.receive(&input, node: test.node, output: &output)
            hasWork = drainEffects() || session.hasYielded && !output.isBacklogged
        }
        session.answered.record(in: &test.node.metrics.operations, at: test.now.instant)
    }

    /// Reads all output, at most `step` bytes at a time.
    func takeAll(_ step: Int = .max) -> String {
        var bytes: [UInt8] = []
        while output.count > 0 {
            let part = Array(output.bytes.prefix(step))
            output.consume(part.count)
            bytes += part
            proceed()
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Disconnects the client.
    func close() {
        session.close(node: test.node)
        test.node.handle(.sessionClosed(11), at: test.now)
        drainEffects()
    }

    /// Returns whether anything was delivered to the session.
    @discardableResult
    private func drainEffects() -> Bool {
        var hasDelivered = false
        while !test.node.effects.isEmpty {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects {
                if case .reply(let response, let id) = effect, id.session == session.id {
                    session.deliver(response, id.number, node: test.node, output: &output)
                    hasDelivered = true
                } else if case .log(let event) = effect, event.name == "http-request" {
                    log = log.suffix(99) + [event]
                } else {
                    _ = test.search(effect)
                }
            }
        }
        return hasDelivered
    }

    /// Sends a GET request and returns the response.
    func get(_ target: String) -> TestHTTPResponse {
        TestHTTPResponse(send("GET \(target) HTTP/1.1\r\nHost: a\r\n\r\n"))
    }

    func post(_ target: String, _ body: String, type: String = "application/json")
        -> TestHTTPResponse
    {
        TestHTTPResponse(
            send(
                "POST \(target) HTTP/1.1\r\nHost: a\r\nContent-Type: \(type)\r\n"
                    + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)"))
    }
}

/// A parsed HTTP response with chunked encoding removed.
struct TestHTTPResponse {
    let status: Int
    let head: String
    /// The body, or nil if the chunked encoding is incomplete or malformed.
    let body: String?

    init(_ text: String) {
        let bytes = Array(text.utf8)
        let end = text.firstRange(of: "\r\n\r\n")
        head = end.map { String(text[..<$0.lowerBound]) } ?? text
        status = head.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        let rest = bytes.dropFirst(head.utf8.count + 4)
        body =
            head.contains("transfer-encoding: chunked")
            ? Self.joined(rest) : String(decoding: rest, as: UTF8.self)
    }

    var lines: [String] { (body ?? "").split(separator: "\n").map(String.init) }

    private static func joined(_ chunks: ArraySlice<UInt8>) -> String? {
        var rest = chunks
        var bytes: [UInt8] = []
        while let end = rest.firstIndex(of: 0x0d) {
            let size = Int(String(decoding: rest[rest.startIndex..<end], as: UTF8.self), radix: 16)
            guard let size, rest.endIndex - end >= size + 4 else { return nil }
            bytes += rest[(end + 2)..<(end + 2 + size)]
            rest = rest[(end + 4 + size)...]
            if size == 0 { return rest.isEmpty ? String(decoding: bytes, as: UTF8.self) : nil }
        }
        return nil
    }
}
