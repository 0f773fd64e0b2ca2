import Foundation

/// A minimal HTTP server on the loopback interface, with one request for each connection. It keeps
/// the example free of dependencies; a real service would use Hummingbird or Vapor.
struct HTTPServer: Sendable {
    struct Request {
        let method: String
        /// The decoded components of the path.
        let path: [String]
        /// The decoded parameters after the question mark.
        let parameters: [String: String]
        let body: Data
    }

    typealias Response = (status: Int, text: String)

    private static let maxRequestSize = 64 << 10
    private static let maxConnections = 256
    private let listener: Int32

    init(port: UInt16) throws {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var isOn: Int32 = 1
        setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<Int32>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        let result = withUnsafeBytes(of: address) {
            bind(listener, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count))
        }
        guard result == 0, listen(listener, 1024) == 0 else {
            throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO)
        }
        self.listener = listener
    }

    /// Serves requests until `stop` is called and the open requests are answered.
    func serve(_ respond: @escaping @Sendable (Request) async -> Response) async {
        await withTaskGroup { group in
            var started = 0
            while let connection = await Self.offPool(nextConnection) {
                group.addTask { await Self.handle(connection, respond) }
                started += 1
                if started >= Self.maxConnections { await group.next() }
            }
        }
        close(listener)
    }

    func stop() { shutdown(listener, Int32(SHUT_RDWR)) }

    private func nextConnection() -> Int32? {
        while true {
            let connection = accept(listener, nil, nil)
            if connection >= 0 { return connection }
            if errno != EINTR, errno != ECONNABORTED { return nil }
        }
    }

    private static func handle(_ connection: Int32, _ respond: (Request) async -> Response) async {
        defer { close(connection) }
        var limit = timeval(tv_sec: 5, tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            setsockopt(
                connection, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
        var response: Response = (400, "bad request")
        if let request = await offPool({ read(connection) }) { response = await respond(request) }
        let message = "HTTP/1.0 \(response.status) \r\n\r\n\(response.text)\n"
        _ = await offPool { send(connection, message, message.utf8.count, Int32(MSG_NOSIGNAL)) }
    }

    private static func read(_ connection: Int32) -> Request? {
        var received = Data()
        var buffer = [UInt8](repeating: 0, count: 4096)
        while received.count < maxRequestSize {
            let count = recv(connection, &buffer, buffer.count, 0)
            guard count > 0 else { return nil }
            received += buffer[..<count]
            guard let end = received.firstRange(of: Data("\r\n\r\n".utf8)) else { continue }
            let head = String(decoding: received[..<end.lowerBound], as: UTF8.self)
            let length = head.firstMatch(of: /(?i)content-length: *(\d+)/).flatMap { Int($0.1) }
            guard received.count - end.upperBound >= length ?? 0 else { continue }
            let words = head.split(separator: " ", maxSplits: 2)
            guard words.count == 3, let url = URLComponents(string: String(words[1])) else {
                return nil
            }
            let parameters = (url.queryItems ?? []).map { ($0.name, $0.value ?? "") }
            return Request(
                method: String(words[0]),
                path: url.percentEncodedPath.split(separator: "/").map {
                    $0.removingPercentEncoding ?? String($0)
                },
                parameters: Dictionary(parameters) { _, last in last },
                body: received[end.upperBound...])
        }
        return nil
    }

    /// Runs a blocking call outside the threads of Swift concurrency.
    private static func offPool<Value: Sendable>(_ call: @escaping @Sendable () -> Value) async
        -> Value
    {
        await withCheckedContinuation { continuation in
            Thread.detachNewThread { continuation.resume(returning: call()) }
        }
    }
}
