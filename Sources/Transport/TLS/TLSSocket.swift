import COpenSSL
import CPOSIX

/// The socket under a `TLSStream`, as an OpenSSL BIO (docs/design/front-ends.md).
///
/// Unlike OpenSSL's socket BIO, it makes no further system call after a short read, and a write
/// always succeeds: what the kernel does not take waits in `backlog`.
struct TLSSocket: ~Copyable {
    /// Application data adds at most one record. Only a peer that provokes alerts without reading
    /// them can reach this limit.
    private static let maxBacklog = 256 << 10

    let descriptor: Int32
    /// How many more bytes may be read from the socket in this call of `TLSStream.fill`.
    var readBudget = 0
    /// Whether the last read filled the space offered.
    var mayHaveMoreInput = false
    /// Whether OpenSSL asked for input and got none.
    var isStarved = false
    var isAtEnd = false
    /// The errno value of a failed read or write, or 0.
    var error: Int32 = 0
    /// Encrypted bytes that the kernel has not taken yet.
    var backlog = IOBuffer()

    private mutating func read(into bytes: UnsafeMutableRawPointer?, count: Int) -> Int {
        guard readBudget > 0 else { return 0 }
        let result = Int(grepvine_receive(descriptor, bytes, count))
        mayHaveMoreInput = result == count
        readBudget = mayHaveMoreInput ? readBudget - count : 0
        if result == 0 { isAtEnd = true }
        if result < 0, result != -Int(EAGAIN) { error = Int32(-result) }
        return max(result, 0)
    }

    private mutating func write(_ bytes: UnsafeRawBufferPointer) {
        let sent = backlog.isEmpty ? send(bytes) : 0
        guard sent < bytes.count, error == 0 else { return }
        backlog.append(UnsafeRawBufferPointer(rebasing: bytes[sent...]))
        if backlog.count > Self.maxBacklog { error = ENOBUFS }
    }

    mutating func sendBacklog() {
        guard !backlog.isEmpty else { return }
        let sent = send(UnsafeRawBufferPointer(backlog.readable))
        backlog.consume(sent)
        backlog.shrink()
    }

    private mutating func send(_ bytes: UnsafeRawBufferPointer) -> Int {
        let result = Int(grepvine_send(descriptor, bytes.baseAddress, bytes.count))
        if result < 0, result != -Int(EAGAIN) { error = Int32(-result) }
        return max(result, 0)
    }

    /// Creates a BIO for `socket`, which must outlive it.
    static func makeBIO(_ socket: UnsafeMutablePointer<TLSSocket>) -> OpaquePointer? {
        guard let method, let bio = BIO_new(method) else { return nil }
        BIO_set_data(bio, socket)
        BIO_set_init(bio, 1)
        return bio
    }

    // Unsafe: the table is never changed after it is built.
    nonisolated(unsafe) private static let method: OpaquePointer? = {
        guard let method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "grepvine")
        else { return nil }
        BIO_meth_set_read_ex(method) { bio, bytes, count, done in
            let socket = BIO_get_data(bio).assumingMemoryBound(to: TLSSocket.self)
            let received = socket.pointee.read(into: bytes, count: count)
            done?.pointee = received
            guard received == 0 else { return 1 }
            // The end of the input is reported as "retry" too. OpenSSL would treat it as fatal,
            // and refuse to send the replies that a half-closed client still expects.
            socket.pointee.isStarved = true
            BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
            return 0
        }
        BIO_meth_set_write_ex(method) { bio, bytes, count, done in
            let socket = BIO_get_data(bio).assumingMemoryBound(to: TLSSocket.self)
            socket.pointee.write(UnsafeRawBufferPointer(start: bytes, count: count))
            done?.pointee = count
            return 1
        }
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return method
    }()
}
