/// The buffers and byte counts of one end of a stream, without a means to transfer the bytes.
///
/// `Connection` adds a socket. A runtime without sockets calls `receive` and `send`.
package class StreamBuffers {
    package final var input = IOBuffer()
    package final var output = IOBuffer()
    /// The maximum number of unconsumed bytes in the input buffer. Reading stops at this limit.
    package final let inputLimit: Int
    /// The limit on unsent output, in bytes. The caller enforces it; see `isOverOutputLimit`.
    package final let outputLimit: Int
    package internal(set) final var bytesReceived: UInt64 = 0
    package internal(set) final var bytesSent: UInt64 = 0

    package init(inputLimit: Int, outputLimit: Int) {
        self.inputLimit = inputLimit
        self.outputLimit = outputLimit
    }

    /// The stream offset of the end of the output: the total number of bytes sent or buffered so
    /// far.
    package final var outputEnd: UInt64 { bytesSent + UInt64(output.count) }

    /// Whether the unsent output exceeds `outputLimit`. The caller should then stop reading from
    /// the peer or disconnect it.
    package final var isOverOutputLimit: Bool { output.count > outputLimit }

    /// Frees each buffer that is empty and larger than `retained` bytes. Call when the connection
    /// is idle.
    package final func shrink(keeping retained: Int = 0) {
        input.shrink(keeping: retained)
        output.shrink(keeping: retained)
    }

    /// Moves up to `limit` bytes from `source` to the input, as a read from a socket does.
    package final func receive(from source: inout IOBuffer, atMost limit: Int)
        -> Connection.FillResult
    {
        guard input.count < inputLimit else { return .full }
        let count = min(source.count, limit, inputLimit - input.count)
        guard count > 0 else { return .wouldBlock }
        input.append(UnsafeRawBufferPointer(rebasing: source.readable[..<count]))
        source.consume(count)
        bytesReceived &+= UInt64(count)
        return .read(count)
    }

    /// Moves output to `sink` until that has `capacity` bytes, as a write to a socket does.
    package final func send(to sink: inout IOBuffer, capacity: Int) -> Connection.FlushResult {
        let count = min(output.count, capacity - sink.count)
        if count > 0 {
            sink.append(UnsafeRawBufferPointer(rebasing: output.readable[..<count]))
            output.consume(count)
            bytesSent += UInt64(count)
        }
        return output.isEmpty ? .done : .wouldBlock
    }
}
