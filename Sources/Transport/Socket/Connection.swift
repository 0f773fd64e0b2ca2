import CPOSIX
import GrepvineDistCore

/// A non-blocking TCP connection with an input and an output buffer. It reads and writes only when
/// asked. Parsing, and deciding when to disconnect a slow peer, are up to the caller.
///
/// Within one process a `MemoryPipe` can take the place of the socket.
///
/// With TLS the buffers, the byte counts and the stream offsets all refer to plaintext.
package final class Connection: StreamBuffers {
    /// The result of one read from the socket. `failed` carries the errno value.
    package enum FillResult: Hashable, Sendable {
        case read(Int)
        case wouldBlock
        /// The input buffer already holds `inputLimit` bytes; the caller must consume some first.
        case full
        /// The peer has finished sending, but may still be reading (half-close).
        case closed
        case failed(Int32)
    }

    /// The result of one write to the socket. `failed` carries the errno value.
    package enum FlushResult: Hashable, Sendable {
        case done
        /// Everything up to the offset passed to `flush(upTo:)` has been sent, and later output
        /// remains buffered. Also returned while output waits for the TLS handshake.
        case withheld
        /// The socket's send buffer is full. Poll for `.write`, then flush again.
        case wouldBlock
        case failed(Int32)
    }

    /// The minimum buffer space offered to one read, in bytes.
    package static let readSize = 16 << 10

    /// The socket's file descriptor, or -1 after `close`.
    package private(set) var descriptor: Int32
    package let peer: SocketAddress
    /// Whether the connection failed with ETIMEDOUT because the peer did not acknowledge sent data.
    package private(set) var didTimeOut = false
    /// Whether the last read from the socket filled all the buffer space offered, so the socket may
    /// have more data.
    package private(set) var mayHaveMoreInput = false
    /// Whether the non-blocking connect is still in progress. Call `finishConnecting` once the
    /// socket is writable.
    package private(set) var isConnecting: Bool
    /// Whether `tls` or `offeredTLS` is set, so that plaintext connections test only this.
    private var involvesTLS = false
    private var tls: TLSStream?
    /// The context to use if the first byte from the peer begins a TLS handshake.
    private var offeredTLS: TLSContext?
    private var pipe: MemoryPipe?

    /// Takes ownership of an accepted socket.
    package init(
        _ accepted: AcceptedSocket, inputLimit: Int = 32 << 20, outputLimit: Int = 64 << 20
    ) {
        descriptor = accepted.descriptor
        peer = accepted.peer
        isConnecting = false
        super.init(inputLimit: inputLimit, outputLimit: outputLimit)
    }

    /// Takes ownership of one end of a pipe.
    package convenience init(_ pipe: MemoryPipe, inputLimit: Int, outputLimit: Int) {
        let nowhere = SocketAddress(grepvine_address(high: 0, low: 0, scope: 0, port: 0, family: 4))
        self.init(
            AcceptedSocket(descriptor: pipe.descriptor, peer: nowhere), inputLimit: inputLimit,
            outputLimit: outputLimit)
        self.pipe = pipe
    }

    /// A TCP maximum segment size (MSS), in bytes, that fits the path MTU of nearly every network.
    private static let clampedMSS = 1200

    /// Starts a non-blocking connect to `peer`.
    ///
    /// - Parameter clampsMSS: Limits the TCP segment size in both directions, for networks that
    ///   silently drop larger packets (path MTU black holes).
    package init(
        to peer: SocketAddress, clampsMSS: Bool = false, inputLimit: Int = 32 << 20,
        outputLimit: Int = 64 << 20
    ) throws(SocketError) {
        var cAddress = peer.cAddress
        var pending: Int32 = 0
        descriptor = try checked(
            grepvine_connect(&cAddress, clampsMSS ? Int32(Self.clampedMSS) : 0, &pending), .connect,
            peer.description)
        self.peer = peer
        isConnecting = pending != 0
        super.init(inputLimit: inputLimit, outputLimit: outputLimit)
    }

    deinit { close() }

    /// Whether the connect has completed and the connection has not been closed.
    package var isEstablished: Bool { descriptor >= 0 && !isConnecting }

    /// Makes the connection fail when sent data stays unacknowledged for `time`, on Linux only.
    /// Otherwise the kernel retransmits with exponential backoff, and the connection stays unusable
    /// long after the network has recovered.
    package func setAckTimeout(to time: Duration) {
        _ = grepvine_set_tcp_user_timeout(descriptor, Int32(clamping: time.wholeMilliseconds))
    }

    /// Completes a non-blocking connect, and throws if it failed. Call once the socket is writable
    /// or hung up.
    package func finishConnecting() throws(SocketError) {
        isConnecting = false
        _ = try checked(grepvine_connect_result(descriptor), .connect, peer.description)
    }

    /// Reads once from the socket into the input buffer. If the caller knows that `expected` bytes
    /// are coming, the buffer is sized for them, up to `inputLimit`.
    package func fill(expecting expected: Int = 0) -> FillResult {
        let allowed = inputLimit - input.count
        if let pipe { return fill(from: pipe, atMost: allowed) }
        guard allowed > 0 else { return .full }
        if involvesTLS { return fillTLS(size: min(allowed, max(Self.readSize, expected))) }
        let space = input.prepare(min(allowed, max(Self.readSize, expected)))
        let size = min(space.count, allowed)
        let result = grepvine_receive(descriptor, space.baseAddress, size)
        mayHaveMoreInput = result == size
        if result > 0 {
            input.commit(Int(result))
            bytesReceived &+= UInt64(result)
            return .read(Int(result))
        }
        if result == 0 { return .closed }
        return result == -Int64(EAGAIN) ? .wouldBlock : .failed(recordError(Int32(-result)))
    }

    private func recordError(_ code: Int32) -> Int32 {
        if code == ETIMEDOUT { didTimeOut = true }
        return code
    }

    /// Writes once from the output buffer to the socket.
    ///
    /// - Parameter end: A stream offset, as in `outputEnd`. Bytes from this offset on are withheld.
    package func flush(upTo end: UInt64 = .max) -> FlushResult {
        if let pipe { return flush(to: pipe, upTo: end) }
        if involvesTLS { return flushTLS(upTo: end) }
        let pending = output.readable
        guard pending.count > 0 else { return .done }
        let count = Int(min(UInt64(pending.count), end - min(end, bytesSent)))
        guard count > 0 else { return .withheld }
        let sent = grepvine_send(descriptor, pending.baseAddress, count)
        guard sent >= 0 else {
            return sent == -Int64(EAGAIN) ? .wouldBlock : .failed(recordError(Int32(-sent)))
        }
        output.consume(Int(sent))
        bytesSent += UInt64(sent)
        guard sent == count else { return .wouldBlock }
        return output.isEmpty ? .done : .withheld
    }

    /// Limits the unsent output that the kernel holds. Has no effect on a pipe.
    package func limitKernelOutput(to bytes: Int) {
        grepvine_limit_unsent(descriptor, Int32(bytes))
    }

    /// Shuts down the sending side of the socket (half-close). Reading remains possible.
    package func finishSending() {
        guard descriptor >= 0 else { return }
        if let pipe { return pipe.finishSending() }
        tls?.finishSending()
        grepvine_shutdown_sending(descriptor)
    }

    /// Closes the socket. The caller must remove it from the poller first.
    package func close() {
        guard descriptor >= 0 else { return }
        tls?.finishSending()
        involvesTLS = false
        if let pipe { pipe.close() } else { grepvine_close(descriptor) }
        descriptor = -1
        pipe = nil
    }
}

/// Connections within one process.
extension Connection {
    /// Whether a pipe takes the place of the socket.
    package var isInProcess: Bool { pipe != nil }

    /// The event to poll for after `flush` has returned `.wouldBlock`. A pipe reports free space as
    /// readability, so call `fill` before flushing it again.
    package var writeInterest: PollInterest { isInProcess ? .read : .write }

    private func fill(from pipe: MemoryPipe, atMost allowed: Int) -> FillResult {
        let result = pipe.read(into: &input, atMost: allowed)
        if case .read(let count) = result { bytesReceived &+= UInt64(count) }
        return result
    }

    private func flush(to pipe: MemoryPipe, upTo end: UInt64) -> FlushResult {
        if input.count < inputLimit { pipe.resumeReading() }
        guard !output.isEmpty else { return .done }
        let count = Int(min(UInt64(output.count), end - min(end, bytesSent)))
        guard let sent = pipe.write(UnsafeRawBufferPointer(rebasing: output.readable[..<count]))
        else { return .failed(EPIPE) }
        output.consume(sent)
        bytesSent += UInt64(sent)
        return sent < count ? .wouldBlock : output.isEmpty ? .done : .withheld
    }
}

/// TLS. `fill` and `flush` drive the handshake, and output may be appended before it completes.
/// A read may exceed `inputLimit` by two TLS records.
extension Connection {
    /// Makes this the client's end of a TLS connection. Call before the first `fill` or `flush`.
    ///
    /// - Parameters:
    ///   - host: The DNS name or IP address for which the server's certificate must be valid.
    ///   - peerName: The common name that the certificate must have, if any.
    package func startTLS(_ context: TLSContext, host: String, peerName: String? = nil) {
        tls = TLSStream(context, descriptor: descriptor, host: host, requiredName: peerName)
        involvesTLS = true
    }

    /// Makes this the server's end of a TLS connection if the peer begins with a TLS handshake.
    /// Otherwise it stays plaintext, so check `isEncrypted` once `isNegotiating` is false.
    package func offerTLS(_ context: TLSContext) {
        offeredTLS = context
        involvesTLS = true
    }

    /// Whether the TLS handshake is incomplete, or the first byte is awaited after `offerTLS`.
    package var isNegotiating: Bool { involvesTLS && tls?.isEstablished != true }
    /// Whether TLS was offered and the peer has sent nothing yet.
    package var isAwaitingFirstByte: Bool { offeredTLS != nil }
    /// Whether a TLS handshake has completed.
    package var isEncrypted: Bool { tls?.isEstablished ?? false }
    /// Whether `flush` has something to send. Check after `fill`, which may complete the handshake.
    package var needsFlush: Bool { tls?.hasBacklog == true || !output.isEmpty && !isNegotiating }
    /// Whether a TLS record has arrived in part, and is not in `input` yet.
    package var hasPartialRecord: Bool { tls?.hasPartialRecord == true }
    /// The common name in the peer's verified certificate, if it presented one.
    package var peerName: String? { isEncrypted ? tls?.peerName : nil }
    /// When the peer's certificate expires, in seconds since 1970.
    package var peerCertificateExpiry: Int64? { tls?.peerExpiry }
    /// Why TLS failed, after `fill` or `flush` returned `.failed(EPROTO)`.
    package var tlsFailure: String? { tls?.failure }

    private func fillTLS(size: Int) -> FillResult {
        guard let tls else { return detectTLS(size: size) }
        let result = tls.fill(&input, size: size)
        mayHaveMoreInput = tls.mayHaveMoreInput
        if case .read(let count) = result { bytesReceived &+= UInt64(count) }
        if case .failed(let code) = result { _ = recordError(code) }
        return result
    }

    private func detectTLS(size: Int) -> FillResult {
        // A handshake record begins with its type, 22, and the version 3.x. One byte would not do,
        // because an RPC frame begins with its length. Bytes that have not arrived match.
        var start: [UInt8] = [0, 3, 1]
        let count = Int32(grepvine_peek(descriptor, &start, 3))
        if count < 0 { return count == -EAGAIN ? .wouldBlock : .failed(recordError(-count)) }
        if let offeredTLS, start[0] == 22, start[1] == 3, (1...4).contains(start[2]) {
            tls = TLSStream(offeredTLS, descriptor: descriptor, host: nil, requiredName: nil)
        }
        offeredTLS = nil
        involvesTLS = tls != nil
        return fill(expecting: size)
    }

    private func flushTLS(upTo end: UInt64) -> FlushResult {
        guard let tls else { return output.isEmpty ? .done : .withheld }
        let pending = output.readable
        let count = Int(min(UInt64(pending.count), end - min(end, bytesSent)))
        let sent = tls.send(UnsafeRawBufferPointer(start: pending.baseAddress, count: count))
        guard sent >= 0 else { return .failed(recordError(Int32(-sent))) }
        output.consume(sent)
        bytesSent += UInt64(sent)
        return tls.hasBacklog ? .wouldBlock : output.isEmpty ? .done : .withheld
    }
}
