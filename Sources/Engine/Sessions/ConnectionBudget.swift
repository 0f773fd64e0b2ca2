package import GrepvineNodeCore
package import GrepvineTransport

/// The bytes that a protocol handler holds in addition to the buffers of its connection.
package struct SessionMemory {
    /// Requests that are incomplete or only partly answered, and the state that requests have left,
    /// such as subscriptions.
    package var requests: Int
    /// Replies that have not been copied to the output buffer yet.
    package var replies: Int
    /// The `SharedPayloads` that the handler refers to.
    package var shared: Int

    package init(requests: Int = 0, replies: Int = 0, shared: Int = 0) {
        self.requests = requests
        self.replies = replies
        self.shared = shared
    }
}

/// One connection's part of the `MemoryBudget`. Input is reserved before it is read. Output is
/// counted after it has been written, because its producers have reserved it.
package struct ConnectionBudget {
    /// The size up to which the requests of a connection, and its replies, count only towards
    /// `MemoryBudget.smallBufferBytes`.
    ///
    /// That keeps the usual request away from the budget's tables.
    package static let allowance = 64 << 10

    private let session: UInt64
    private var requestBytes = 0
    private var replyBytes = 0
    private var smallBufferBytes = 0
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
        // A small request never waits, although its buffer has room for a larger one.
        let isSmall = input.count + memory.requests <= MemoryBudget.smallSize
        let free = context.budget.hasManyBuffers && !isSmall ? 0 : Self.allowance
        guard !isWaiting, needed + margin > max(requestBytes, free) else {
            return !isWaiting
        }
        _ = context.reserve(needed + 2 * margin, for: requests, then: .effect(.resume(session)))
        resume(context.budget)
        return !isWaiting
    }

    /// Handles `NodeEffect.resume`.
    package mutating func resume(_ budget: MemoryBudget) {
        requestBytes = budget.bytes(of: requests)
        isWaiting = budget.isWaiting(requests)
    }

    /// Frees spare capacity, counts what remains, and sets the high-water mark of the output.
    @inline(__always)
    package mutating func update(
        _ memory: SessionMemory, input: inout IOBuffer, output: inout IOBuffer,
        _ budget: inout MemoryBudget
    ) {
        let free = budget.hasManyBuffers ? Connection.readSize : Self.allowance
        if requestBytes > 0 || input.capacity + memory.requests > free {
            countRequests(memory, above: free, &input, &budget)
        }
        if replyBytes + memory.shared > 0 || output.capacity + memory.replies > free {
            countReplies(memory, above: free, &output, &budget)
        }
        let small =
            (requestBytes > 0 ? 0 : input.capacity + memory.requests)
            + (replyBytes > 0 ? 0 : output.capacity + memory.replies)
        budget.smallBufferBytes += small - smallBufferBytes
        smallBufferBytes = small
        output.highWaterMark =
            budget.isShort ? MemoryBudget.smallSize : IOBuffer.outputHighWaterMark
    }

    /// Stops counting a connection that is closed, or has turned out to be that of a member.
    package mutating func close(_ budget: inout MemoryBudget) {
        budget.smallBufferBytes -= smallBufferBytes
        budget.release(requests)
        budget.release(MemoryHolder(.replies, session: session))
        self = ConnectionBudget(session: session)
    }

    private mutating func countRequests(
        _ memory: SessionMemory, above free: Int, _ input: inout IOBuffer,
        _ budget: inout MemoryBudget
    ) {
        if budget.isShort, input.capacity > Self.allowance, input.count < input.capacity / 4 {
            input.trim()
        }
        let size = input.capacity + memory.requests
        let counted = size > free ? size : 0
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
        _ memory: SessionMemory, above free: Int, _ output: inout IOBuffer,
        _ budget: inout MemoryBudget
    ) {
        // A buffer of the size that pipelines need is kept while memory is plentiful.
        let retained = budget.isShort ? Self.allowance : 2 * IOBuffer.outputHighWaterMark
        if output.capacity > retained, output.count < output.capacity / 2 { output.trim() }
        let size = output.capacity + memory.replies
        let counted = size > free || memory.shared > 0 ? size : 0
        guard counted != replyBytes else { return }
        replyBytes = counted
        budget.hold(counted, for: MemoryHolder(.replies, session: session))
    }
}
