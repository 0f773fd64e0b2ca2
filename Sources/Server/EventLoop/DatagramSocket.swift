import CLinux
import CPOSIX
package import GrepvineDistCore
package import GrepvineTransport

/// A non-blocking UDP socket that sends and receives up to 32 datagrams per system call, using
/// preallocated buffers.
package final class DatagramSocket {
    /// The maximum datagram size, in bytes. Larger incoming datagrams are dropped.
    package static let maxDatagramSize = 2048
    private static let batchSize = Int(grepvine_datagram_batch)

    package private(set) var descriptor: Int32
    /// The address that the socket is bound to, with the actual port if port 0 was requested.
    package let local: SocketAddress
    /// The number of outgoing datagrams that the kernel rejected or had no buffer space for.
    package private(set) var dropped: UInt64 = 0

    private let inbound = DatagramBatchBuffer(slots: batchSize, size: maxDatagramSize)
    private let outbound = DatagramBatchBuffer(slots: batchSize, size: maxDatagramSize)
    private var queued = 0

    /// Binds to `address`. Resolving a host name may block. With port 0, the system chooses a port.
    package init(_ address: GrepvineAddress) throws(SocketError) {
        guard var cAddress = try Resolver.resolve(address).first?.cAddress else {
            throw SocketError(.bind, address: address.description, code: EADDRNOTAVAIL)
        }
        descriptor = try checked(
            grepvine_datagram_bind(&cAddress), .bind, "\(address.description) (UDP)")
        local = try Socket.localAddress(of: descriptor)
    }

    deinit { close() }

    /// Frees the port.
    package func close() {
        if descriptor >= 0 { grepvine_close(descriptor) }
        descriptor = -1
    }

    /// Receives up to 32 datagrams and calls `body` for each that is not oversized. Returns the
    /// number received, or 0 if none is pending. The bytes are valid only inside `body`.
    package func receive(
        _ body: (UnsafeRawBufferPointer, SocketAddress) -> Void
    ) throws(SocketError) -> Int {
        let result = grepvine_datagram_receive(
            descriptor, inbound.bytes, inbound.size, inbound.datagrams, Int32(Self.batchSize))
        // ECONNREFUSED reports an ICMP error for a datagram sent earlier; this socket is still
        // usable.
        if result == -EAGAIN || result == -ECONNREFUSED { return 0 }
        let count = Int(try checked(result, .receive, local.description))
        for index in 0..<count {
            let datagram = inbound.datagrams[index]
            if datagram.truncated == 0 {
                body(inbound.slot(index), SocketAddress(datagram.peer))
            }
        }
        return count
    }

    /// Queues a datagram, and flushes automatically when the batch is full.
    package func send(_ bytes: [UInt8], to peer: SocketAddress) {
        precondition(
            bytes.count <= Self.maxDatagramSize,
            "datagram of \(bytes.count) bytes exceeds the size limit")
        outbound.fill(queued, with: bytes, peer: peer)
        queued += 1
        if queued == Self.batchSize { flush() }
    }

    /// Sends the queued datagrams. A datagram that cannot be sent is dropped and counted, which is
    /// acceptable because UDP is unreliable and gossip retransmits.
    package func flush() {
        var first = 0
        while first < queued {
            let sent = grepvine_datagram_send(
                descriptor, local.isIPv6 ? 6 : 4, outbound.bytes + first * outbound.size,
                outbound.size, outbound.datagrams + first, Int32(queued - first))
            if sent <= 0 { dropped += 1 }
            first += max(1, Int(sent))
        }
        queued = 0
    }
}

/// Storage for a batch of datagrams: equal-size slots in one allocation, plus each datagram's
/// length and peer address.
private final class DatagramBatchBuffer {
    let size: Int
    let bytes: UnsafeMutablePointer<UInt8>
    let datagrams: UnsafeMutablePointer<grepvine_datagram>

    init(slots: Int, size: Int) {
        self.size = size
        bytes = .allocate(capacity: slots * size)
        datagrams = .allocate(capacity: slots)
        datagrams.initialize(repeating: grepvine_datagram(), count: slots)
    }

    deinit {
        bytes.deallocate()
        datagrams.deallocate()
    }

    func slot(_ index: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: bytes + index * size, count: Int(datagrams[index].length))
    }

    func fill(_ index: Int, with source: [UInt8], peer: SocketAddress) {
        (bytes + index * size).update(from: source, count: source.count)
        datagrams[index].peer = peer.cAddress
        datagrams[index].length = UInt32(source.count)
    }
}
