import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Accounting of the replies that clients have not read yet (design decision 0065).
extension Server {
    /// Counts a client's unsent output towards the node's `ReplyBudget` while it is large.
    @inline(__always)
    func updateReplyBudget(for session: ServerSession) {
        let count = session.connection.output.count
        guard count >= ReplyBudget.minReplySize || session.budgetedOutput > 0, !session.isPeer,
            session.link == nil, session.connection.descriptor >= 0
        else { return }
        node.context.replies.budget.unsentBytes += count - session.budgetedOutput
        session.budgetedOutput = count
    }

    /// Frees the part of a client's output buffer that has been sent, so that the buffer takes
    /// about as much memory as the budget counts. A buffer of the size that pipelines need is kept
    /// while no read is waiting.
    func trimOutput(of session: ServerSession) {
        let capacity = session.connection.output.capacity
        guard !session.isPeer, session.link == nil, session.connection.output.count < capacity / 2,
            capacity > 2 * IOBuffer.outputHighWaterMark
                || node.context.replies.budget.hasWaitingReads
        else { return }
        var trimmed = IOBuffer()
        trimmed.append(UnsafeRawBufferPointer(session.connection.output.readable))
        swap(&trimmed, &session.connection.output)
    }
}
