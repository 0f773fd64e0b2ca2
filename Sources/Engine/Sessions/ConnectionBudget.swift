package import GrepvineReplication
package import GrepvineTransport

/// The bytes that a protocol handler holds in addition to the buffers of its connection.
package struct SessionMemory {
    /// Requests that are incomplete or only partly answered.
    package var requests: Int
    /// Replies that have not been copied to the output buffer yet.
    package var replies: Int
    /// The `SharedPayloads` that the handler refers to.
    package var shared: Int

    package init(requests: Int = 0, replies: Int = 0, shared: Int = 0) {
        (self.requests, self.replies, self.shared) = (requests, replies, shared)
    }
}

/// One connection's part of the `MemoryBudget`. Input is reserved before it is read. Output is
/// counted after it has been written, because its producers have reserved it.
package struct ConnectionBudget {
    /// The size up to which the requests of a connection, and its replies, are not counted.
    package static let allowance = 64 << 10

    private let session: UInt64
    private var requestBytes = 0
    private var replyBytes = 0
    /// Whether no input may be read until `NodeEffect.resume`.
    package private(set) var isWaiting = false

    package init(session: UInt64) { self.session = session }

    private var requests: MemoryHolder { MemoryHolder(.requests, session: session) }

    /// Returns whether the connection may read more input, and otherwise makes it wait.
    @inline(__always)
    package mutating func reserveInput(
        _ memory: SessionMemory, _ input: borrowing IOBuffer, _ context: NodeContext
    ) -> Bool {
        let needed = input.capacity(reserving: Connection.readSize) + memory.requests
        // A MULTI block or an HTTP body grows with the next read, so reserve a margin.
        let margin = memory.requests > Connection.readSize ? memory.requests / 8 : 0
        guard !isWaiting, needed + margin > max(requestBytes, Self.allowance) else {
            return !isWaiting
        }
        _ = context.reserve(needed + 2 * margin, for: requests, then: .effect(.resume(session)))
        resume(context.budget)
        return !isWaiting
    }

    /// Handles `NodeEffect.resume`.
    package mutating func resume(_ budget: MemoryBudget) {
        (requestBytes, isWaiting) = (budget.bytes(of: requests), budget.isWaiting(requests))
    }

    /// Frees spare capacity, counts what remains, and sets the high-water mark of the output.
    @inline(__always)
    package mutating func update(
        _ memory: SessionMemory, input: inout IOBuffer, output: inout IOBuffer,
        _ budget: inout MemoryBudget
    ) {
        if requestBytes > 0 || input.capacity + memory.requests > Self.allowance {
            countRequests(memory, &input, &budget)
        }
        if replyBytes + memory.shared > 0 || output.capacity + memory.replies > Self.allowance {
            countReplies(memory, &output, &budget)
        }
        output.highWaterMark =
            budget.isShort ? MemoryBudget.smallSize : IOBuffer.outputHighWaterMark
    }

    private mutating func countRequests(
        _ memory: SessionMemory, _ input: inout IOBuffer, _ budget: inout MemoryBudget
    ) {
        if budget.isShort, input.capacity > Self.allowance, input.count < input.capacity / 4 {
            input.trim()
        }
        let size = input.capacity + memory.requests
        let counted = size > Self.allowance ? size : 0
        let isIdle = input.isEmpty && memory.requests <= Connection.readSize
        // A reservation that has just been granted exceeds the size, and must be kept.
        if counted < requestBytes, isIdle || size < requestBytes / 4 {
            if isWaiting { budget.release(requests) }
        } else if counted <= requestBytes {
            return
        }
        budget.hold(counted, for: requests)
        resume(budget)
    }

    private mutating func countReplies(
        _ memory: SessionMemory, _ output: inout IOBuffer, _ budget: inout MemoryBudget
    ) {
        // A buffer of the size that pipelines need is kept while memory is plentiful.
        let retained = budget.isShort ? Self.allowance : 2 * IOBuffer.outputHighWaterMark
        if output.capacity > retained, output.count < output.capacity / 2 { output.trim() }
        let size = output.capacity + memory.replies
        let counted = size > Self.allowance || memory.shared > 0 ? size : 0
        guard counted != replyBytes else { return }
        replyBytes = counted
        budget.hold(counted, for: MemoryHolder(.replies, session: session))
    }
}
