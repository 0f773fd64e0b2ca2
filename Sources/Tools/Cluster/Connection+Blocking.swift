import Glibc
package import GrepvineDistCore
package import GrepvineTransport

/// Blocking calls, for commands that talk to a Redis port.
extension Connection {
    /// Waits for a `poll` event. Returns false after `timeout`.
    package func wait(for event: Int32, timeout: Duration) -> Bool {
        var entry = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        return poll(&entry, 1, Int32(clamping: timeout.wholeMilliseconds)) > 0
    }

    /// Connects to the first address of a host that accepts within `timeout`, trying each in turn.
    ///
    /// - Throws: The failure of the lookup, or else that of the last address.
    package static func open(to host: GrepvineAddress, timeout: Duration) throws(SocketError)
        -> Connection
    {
        var failure = SocketError(.connect, address: host.description, code: EADDRNOTAVAIL)
        for address in try Resolver.resolve(host) {
            do throws(SocketError) {
                let connection = try Connection(to: address)
                guard connection.wait(for: POLLOUT, timeout: timeout) else {
                    throw SocketError(.connect, address: address.description, code: ETIMEDOUT)
                }
                try connection.finishConnecting()
                return connection
            } catch {
                failure = error
            }
        }
        throw failure
    }

    /// Sends a short request, after the TLS handshake if there is one, and returns the reply once
    /// it has `terminator`, or else its first bytes. Returns nil if the connection ends before
    /// that, or stays silent for `timeout`.
    package func exchange(_ request: [UInt8], until terminator: UInt8? = nil, timeout: Duration)
        -> [UInt8]?
    {
        output.append(request)
        while input.isEmpty || terminator.map(input.readable.contains) == false {
            if case .failed = flush() { return nil }
            guard wait(for: POLLIN, timeout: timeout) else { return nil }
            switch fill() {
            case .read, .wouldBlock: continue
            case .full, .closed, .failed: return nil
            }
        }
        defer { input.consume(input.count) }
        return Array(input.readable)
    }
}
