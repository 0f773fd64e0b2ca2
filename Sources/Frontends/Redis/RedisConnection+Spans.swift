import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The spans of a connection's sampled commands. A span ends when its reply is in the output.
extension RedisConnection {
    /// Starts and enters the span of a command that is about to be executed. Returns false if the
    /// command is not traced after all.
    @inline(never)
    func beginSpan(of parsed: ParsedCommand, node: Node) -> Bool {
        guard node.selectSample() else { return false }
        // A command that is queued for EXEC belongs to the span of EXEC.
        guard gate.caller.isAuthenticated,
            let spec = RESPCommandSpec.named(parser[parsed.command, 0]),
            !gate.queues(spec)
        else { return false }
        let name = spec.name.uppercased()
        guard
            let span = node.beginRequestSpan(
                name, remote: nil, session: id, numbers: queue.nextNumber..<UInt64.max)
        else { return false }
        span.setOperation(name, protocol: "redis")
        span.set("db.namespace", "\(state.database)")
        tracedCommands.append(span)
        node.enter(span)
        return true
    }

    /// Leaves the span of the command that has just been executed.
    @inline(never)
    func leaveSpan(node: Node) {
        node.enter(nil)
        if isBlocked { tracedCommands.last?.isLogged = false }
        finishSubmission()
    }

    /// The span of the command that has not yet sent all of its requests, if that is traced.
    var submittingSpan: OpenSpan? {
        guard let span = tracedCommands.last else { return nil }
        return span.requestNumbers.upperBound == .max ? span : nil
    }

    /// Notes that the newest traced command has sent all of its requests, if it has.
    func finishSubmission() {
        if pendingCommand == nil, let span = submittingSpan {
            span.requestNumbers = span.requestNumbers.lowerBound..<queue.nextNumber
        }
        endSpans()
    }

    /// Ends the spans of the commands that have left the reply queue.
    @inline(__always)
    func endSpans() { if !tracedCommands.isEmpty { endAnsweredSpans() } }

    @inline(never)
    func endAnsweredSpans() {
        while let span = tracedCommands.first, span.requestNumbers.upperBound <= queue.headNumber {
            tracedCommands.removeFirst().end()
        }
    }

    /// Records an error reply, if it is that of a traced command.
    ///
    /// - Parameter parts: The number of entries at the front of the queue that produced the reply.
    func failSpan(_ code: String, parts: Int) {
        guard let span = tracedCommands.first,
            queue.isEmpty || span.requestNumbers.lowerBound < queue.headNumber + UInt64(parts)
        else { return }
        span.fail(code)
    }
}

extension OpenSpan {
    /// Sets the attributes of a Redis command or a request of the Swift client.
    func setOperation(_ name: String, protocol protocolName: String) {
        isLogged = true
        set("db.system.name", "grepvine")
        set("db.operation.name", name)
        set("network.protocol.name", protocolName)
    }
}
