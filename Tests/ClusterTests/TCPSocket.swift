import Glibc

/// A failure of the test harness, with a description.
struct HarnessError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// A blocking loopback TCP connection with a timeout on each operation.
final class TCPSocket {
    private(set) var descriptor: Int32

    /// The default timeout is below a node's default client timeout, so that a test can tell
    /// whether the node closed a connection for another reason.
    ///
    /// - Parameter host: The last octet of the address 127.0.0.x.
    init(
        port: UInt16, timeout: Duration = .seconds(25), host: UInt32 = 1,
        receiveBuffer: Int32? = nil
    ) throws {
        // Node processes started later must not inherit the socket.
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        descriptor = socket(AF_INET, kind, 0)
        guard descriptor >= 0 else { throw HarnessError("socket: errno \(errno)") }
        if var size = receiveBuffer {
            setsockopt(
                descriptor, SOL_SOCKET, SO_RCVBUF, &size, socklen_t(MemoryLayout<Int32>.size))
        }
        var one: Int32 = 1
        setsockopt(
            descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
        wait(atMost: timeout)
        var address = LoopbackPort.address(port, host: host)
        let status = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard status == 0 else {
            let code = errno
            close()
            throw HarnessError("connect to port \(port): \(String(cString: strerror(code)))")
        }
    }

    deinit { close() }

    /// Sets the timeout of subsequent reads and writes.
    func wait(atMost timeout: Duration) {
        let (seconds, attoseconds) = timeout.components
        var time = timeval(tv_sec: Int(seconds), tv_usec: Int(attoseconds / 1_000_000_000_000))
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            setsockopt(
                descriptor, SOL_SOCKET, option, &time, socklen_t(MemoryLayout<timeval>.size))
        }
    }

    func write(_ bytes: [UInt8]) throws {
        var sent = 0
        while sent < bytes.count {
            let count = bytes.withUnsafeBytes {
                send(descriptor, $0.baseAddress! + sent, $0.count - sent, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else {
                throw HarnessError("write: \(String(cString: strerror(errno)))")
            }
            sent += count
        }
    }

    /// Returns the next bytes, or nil once the peer has closed or reset the connection. Throws on
    /// timeout.
    func read(atMost limit: Int = 64 << 10) throws -> [UInt8]? {
        var chunk = [UInt8](repeating: 0, count: limit)
        let count = recv(descriptor, &chunk, limit, 0)
        if count > 0 { return Array(chunk[..<count]) }
        if count == 0 || errno == ECONNRESET || errno == EPIPE { return nil }
        throw HarnessError("read: \(String(cString: strerror(errno)))")
    }

    /// Reads until the peer closes the connection.
    func readToEnd() throws -> [UInt8] {
        var bytes: [UInt8] = []
        while let more = try read() { bytes += more }
        return bytes
    }

    func close() {
        if descriptor >= 0 { Glibc.close(descriptor) }
        descriptor = -1
    }
}

/// Finds unused loopback ports below the system's ephemeral port range.
enum LoopbackPort {
    /// The ports of this process. Test processes have separate ranges, so that none takes the port
    /// of a node that another has stopped and will start again. A socket that stays open on the
    /// port before the range reserves it.
    private static let range: Range<UInt16> = {
        let reservation = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        let starts = stride(from: UInt16(10_000), to: 32_000, by: 1000).reversed()
        guard let start = starts.first(where: { bind(reservation, to: $0) }) else {
            preconditionFailure(
                "other test processes have reserved all \(starts.count) port ranges")
        }
        return start + 1..<start + 990
    }()

    static func address(_ port: UInt16, host: UInt32 = 1) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = (0x7f00_0000 + host).bigEndian
        return address
    }

    /// Returns `count` distinct ports that are free for both TCP and UDP.
    static func free(_ count: Int) throws -> [UInt16] {
        var found: Set<UInt16> = []
        for _ in 0..<10_000 where found.count < count {
            let port = UInt16.random(in: range)
            if isFree(port, SOCK_STREAM), isFree(port, SOCK_DGRAM) { found.insert(port) }
        }
        guard found.count == count else { throw HarnessError("no \(count) free ports") }
        return Array(found)
    }

    /// Returns `count` consecutive free ports.
    static func consecutive(of count: Int) throws -> [UInt16] {
        for _ in 0..<10_000 {
            let first = UInt16.random(in: range)
            let consecutive = (first..<first + UInt16(count)).map(\.self)
            if consecutive.allSatisfy({ isFree($0, SOCK_STREAM) && isFree($0, SOCK_DGRAM) }) {
                return consecutive
            }
        }
        throw HarnessError("cannot find \(count) consecutive free ports")
    }

    private static func isFree(_ port: UInt16, _ kind: __socket_type) -> Bool {
        let descriptor = socket(AF_INET, Int32(kind.rawValue), 0)
        defer { close(descriptor) }
        return bind(descriptor, to: port)
    }

    private static func bind(_ descriptor: Int32, to port: UInt16) -> Bool {
        var address = address(port)
        return withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                Glibc.bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        } == 0
    }
}

/// Sends single UDP datagrams to loopback ports.
enum Datagram {
    static func send(_ bytes: [UInt8], to port: UInt16) {
        let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue), 0)
        defer { close(descriptor) }
        var address = LoopbackPort.address(port)
        withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                _ = sendto(
                    descriptor, bytes, bytes.count, 0, $0,
                    socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
    }
}
