import Foundation
import Glibc

/// An HTTP server that records its requests and answers them from a list, one per connection. Once
/// the list is used up, it reads requests and never answers.
///
/// `@unchecked Sendable`: shared state is guarded by `lock`.
final class FakeCollector: @unchecked Sendable {
    struct Request {
        let head: String
        let body: [UInt8]
    }

    let port: UInt16
    private let listener: Int32
    private let lock = NSLock()
    private var received: [Request] = []

    var requests: [Request] { lock.withLock { received } }

    /// - Parameter responses: The status with any further header lines, and the body.
    init(_ responses: [(head: String, body: String)]) throws {
        (listener, port) = try listenOnLoopback()
        Thread.detachNewThread { [self] in
            var responses = responses[...]
            var unanswered = [listener]
            defer { for descriptor in unanswered { close(descriptor) } }
            while case let peer = accept(listener, nil, nil), peer >= 0 {
                if let request = Self.read(peer) { lock.withLock { received.append(request) } }
                guard let (head, body) = responses.popFirst() else {
                    unanswered.append(peer)
                    continue
                }
                let text =
                    "HTTP/1.1 \(head)\r\nConnection: close\r\n"
                    + "Content-Length: \(body.utf8.count)\r\n\r\n" + body
                _ = send(peer, text, text.utf8.count, Int32(MSG_NOSIGNAL))
                close(peer)
            }
        }
    }

    func stop() { shutdown(listener, Int32(SHUT_RDWR)) }

    private static func read(_ peer: Int32) -> Request? {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while case let count = Glibc.read(peer, &chunk, chunk.count), count > 0 {
            bytes += chunk[..<count]
            guard let end = bytes.firstRange(of: "\r\n\r\n".utf8)?.upperBound else { continue }
            let head = String(decoding: bytes[..<end], as: UTF8.self)
            let length = head.firstMatch(of: /Content-Length: (\d+)/).flatMap { Int($0.1) } ?? 0
            if bytes.count >= end + length {
                return Request(head: head, body: Array(bytes[end...]))
            }
        }
        return nil
    }
}

/// Returns a blocking TCP socket that listens on a free loopback port.
func listenOnLoopback() throws -> (descriptor: Int32, port: UInt16) {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    let status = withUnsafeMutablePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            bind(listener, $0, size) + listen(listener, 64) + getsockname(listener, $0, &size)
        }
    }
    guard listener >= 0, status == 0 else { throw POSIXError(.EADDRNOTAVAIL) }
    return (listener, UInt16(bigEndian: address.sin_port))
}
