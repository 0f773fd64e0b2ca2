import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineEngine
package import GrepvineReplication
import GrepvineTransport

/// Notes the commands and errors of a Redis connection for the metrics and the slow log.
extension RedisConnection {
    private static let grepNumber = RESPCommandSpec.number(of: "grep")

    /// Whether commands have their replies and are not yet in the node's metrics.
    package var hasAnsweredRequests: Bool { !answered.isEmpty }

    /// Calls `AnsweredRequests.record`. Another module's access to `answered` would pay for a
    /// run-time exclusivity check.
    package func recordAnsweredRequests(
        in metrics: inout OperationMetrics, at now: Instant, outputEnd: UInt64, durableEnd: UInt64
    ) { answered.record(in: &metrics, at: now, outputEnd: outputEnd, durableEnd: durableEnd) }

    /// Notes a command whose reply was written while it was executed.
    @inline(__always)
    func recordImmediateReply(_ number: Int) { answered.add(number, startedAt: readTime) }

    /// Notes a command whose reply has waited in the queue.
    @inline(__always)
    func recordReply(_ command: CommandLatencyTimer) {
        answered.add(
            command.spec, startedAt: command.isTimed ? command.startedAt : AnsweredRequests.untimed)
        if command.isLogged { commandStats.logIfSlow(command, for: self, now: lastActivityTime) }
    }

    /// Times a command of the general path after its handler has run.
    ///
    /// - Parameter firstNumber: The queue's `nextNumber` before the handler ran.
    func time(_ spec: RESPCommandSpec, _ arguments: RESPArguments, firstNumber: UInt64) {
        guard pendingCommand != nil || !queue.isEmpty && queue.nextNumber != firstNumber else {
            return recordImmediateReply(spec.number)
        }
        var timer = CommandLatencyTimer(spec.number, arguments, at: readTime)
        timer.isLogged = !spec.traits.contains(.skipMonitor)
        if pendingCommand != nil { pendingCommand?.timer = timer } else { attach(timer) }
    }

    /// Gives the timer to the newest entry of the queue, which is the last one of its command.
    func attach(_ timer: CommandLatencyTimer) {
        var timer = timer
        timer.isTimed = timer.spec != Self.grepNumber && !isBlocked
        queue.attach(timer)
    }

    /// Counts the reply that begins at offset `start` of the output if it is an error.
    ///
    /// - Parameter parts: The number of entries at the front of the queue that produced the reply.
    @inline(__always)
    func countIfError(in output: borrowing IOBuffer, at start: Int, parts: Int = 0) {
        guard output.count > start, output.readable[start] == UInt8(ascii: "-") else { return }
        countError(UnsafeRawBufferPointer(rebasing: output.readable[start...]), parts: parts)
    }

    @inline(never)
    private func countError(_ reply: UnsafeRawBufferPointer, parts: Int) {
        for position in 0..<parts {
            guard case .response(.failure(let failure)) = queue[position].result else { continue }
            failSpan(failure.code.rawValue, parts: parts)
            return answered.addError(failure.code.rawValue)
        }
        let prefix = reply.dropFirst().prefix(16).prefix { $0 > UInt8(ascii: " ") }
        let code = ErrorReply.code(ofPrefix: String(decoding: prefix, as: UTF8.self))
        failSpan(code, parts: parts)
        answered.addError(code)
    }
}
