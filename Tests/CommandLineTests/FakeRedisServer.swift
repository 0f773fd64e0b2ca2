import Foundation
import Glibc

/// A minimal Redis server with one thread per connection, which runs a test's `GrepvineSession`.
final class FakeRedisServer: Sendable {
    /// Returns the encoded reply to a command of one connection, or nil to close the connection.
    typealias Session = ([[UInt8]]) -> [UInt8]?

    let port: UInt16
    private let listener: Int32
    private let makeSession: @Sendable () -> Session

    init(makeSession: @escaping @Sendable () -> Session) throws {
        self.makeSession = makeSession
        (listener, port) = try listenOnLoopback()
        Thread.detachNewThread { [self] in
            // Only this thread closes the listener. Otherwise the descriptor could be reused before
            // the next `accept`, which would then take another listener's connection.
            defer { close(listener) }
            while case let peer = accept(listener, nil, nil), peer >= 0 {
                Thread.detachNewThread { self.serve(peer) }
            }
        }
    }

    /// Stops accepting connections. Open connections last until their clients close them.
    func stop() { shutdown(listener, Int32(SHUT_RDWR)) }

    private func serve(_ peer: Int32) {
        defer { close(peer) }
        let session = makeSession()
        var pending: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while case let count = read(peer, &chunk, chunk.count), count > 0 {
            pending += chunk[..<count]
            var replies: [UInt8] = []
            while let arguments = Self.command(&pending) {
                guard let reply = session(arguments) else { return }
                replies += reply
            }
            var sent = 0
            while sent < replies.count {
                let count = replies.withUnsafeBytes {
                    send(
                        peer, $0.baseAddress! + sent, $0.count - sent, Int32(MSG_NOSIGNAL))
                }
                guard count > 0 else { return }
                sent += count
            }
        }
    }

    /// Removes and returns the first complete command in `bytes`, or nil if there is none.
    private static func command(_ bytes: inout [UInt8]) -> [[UInt8]]? {
        var rest = bytes[...]
        func line() -> Int? {
            guard let end = rest.firstIndex(of: 0x0a) else { return nil }
            let number = Int(String(decoding: rest[rest.startIndex + 1..<end - 1], as: UTF8.self))
            rest = rest[(end + 1)...]
            return number
        }
        guard let count = line() else { return nil }
        var arguments: [[UInt8]] = []
        for _ in 0..<count {
            guard let length = line(), rest.count >= length + 2 else { return nil }
            arguments.append(Array(rest.prefix(length)))
            rest = rest.dropFirst(length + 2)
        }
        bytes = Array(rest)
        return arguments
    }
}
