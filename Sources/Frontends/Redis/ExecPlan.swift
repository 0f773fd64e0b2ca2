import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The commands of a MULTI block, divided into those that run in its transaction and those that the
/// connection runs once the transaction has committed.
struct ExecPlan {
    /// One queued command.
    struct Step {
        let spec: RESPCommandSpec
        let arguments: ArgumentVector
        /// The position of the command in `dataCommands`, if it is there.
        var position: Int?
        /// Whether the command's own handler supplies the reply, as for INFO or SELECT.
        var usesHandler = false
    }

    private(set) var steps: [Step] = []
    private(set) var dataCommands: [ArgumentVector] = []
    private var scripts: [ArraySlice<UInt8>: [UInt8]] = [:]

    init(_ commands: [ArgumentVector], node: Node) {
        steps.reserveCapacity(commands.count)
        dataCommands.reserveCapacity(commands.count)
        for command in commands {
            guard let spec = RESPCommandSpec.named(command.id) else {
                preconditionFailure("an unknown command was queued: \(command.name)")
            }
            var step = Step(spec: spec, arguments: command, usesHandler: true)
            if let dataCommand = dataCommand(for: command, spec, node) {
                step.position = dataCommands.count
                step.usesHandler = spec.definition.route == .select
                dataCommands.append(dataCommand)
            }
            steps.append(step)
        }
    }

    var transaction: Transaction {
        var transaction = Transaction(.commands(dataCommands))
        transaction.scripts = scripts
        return transaction
    }

    /// Returns the form in which a command runs in the transaction, or nil if it accesses no data.
    /// A script call that is invalid also gives nil, and gets its error from the command's handler.
    private mutating func dataCommand(
        for command: ArgumentVector, _ spec: RESPCommandSpec, _ node: Node
    ) -> ArgumentVector? {
        switch (spec.definition.route, spec.execRole) {
        case (.select, _): return Transaction.selectedDatabase(command) == nil ? nil : command
        case (.script, _): return script(command, spec, node)
        case (_, .scriptLoad):
            // A later EVALSHA of the same block needs the script before the transaction runs.
            if command.count == 3,
                String(decoding: command[1], as: UTF8.self).uppercasedKeyword == "LOAD",
                let engine = node.scriptEngine,
                engine.compileError(in: Array(command[2])) == nil
            {
                node.scripts.add(Array(command[2]))
            }
            return nil
        default: return spec.definition.runsInTransaction ? command : nil
        }
    }

    /// Notes the text that an EVALSHA names. The call becomes read-only if its script demands it.
    private mutating func script(_ command: ArgumentVector, _ spec: RESPCommandSpec, _ node: Node)
        -> ArgumentVector?
    {
        guard node.scriptEngine != nil, command.scriptInputs != nil else { return nil }
        var text = command[1]
        if spec.definition.route == .script(byHash: true) {
            guard let cached = node.scripts[String(decoding: text, as: UTF8.self)] else {
                return nil
            }
            scripts[command[1]] = cached
            text = cached[...]
        } else {
            _ = text.withUnsafeBytes { node.scripts.source($0) }
        }
        guard spec.isWrite, ScriptingCommands.forbidsWrites(text) else { return command }
        return ArgumentVector([Array("\(spec.name)_ro".utf8)], followedBy: command[1...])
    }
}

/// Writes the reply to EXEC.
extension RedisConnection {
    /// Completes request `number` if it is an EXEC that has committed. Returns false otherwise.
    func finishExec(_ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer)
        -> Bool
    {
        guard case .atomic(.array(let replies), _) = response,
            let part = queue.waiting(number), case .exec(let plan) = part.format
        else { return false }
        // The replies to later commands may be in the queue already.
        guard queue.barrier == number || number &+ 1 == queue.nextNumber else {
            var array = IOBuffer()
            array.appendArrayHeader(plan.steps.count)
            for (step, reply) in zip(plan.steps, replies) {
                record(step, node: node)
                encoder.append(reply, to: step, state.version, &array)
            }
            complete(
                number, with: .bytes(array.bytes), size: array.count, node: node, output: &output)
            return true
        }
        // The array goes to the end of the queue, behind any messages that have arrived meanwhile.
        complete(number, with: .bytes([]), node: node, output: &output)
        if part.isSuppressed {
            var discarded = IOBuffer()
            queue.beginSuppressing()
            finishExec(plan, replies: replies, node: node, output: &discarded)
            queue.endSuppressing()
        } else {
            finishExec(plan, replies: replies, node: node, output: &output)
        }
        if !queue.isEmpty { queue.setBarrier(at: number) }
        flush(&output, node: node)
        return true
    }

    /// Writes the transaction's replies, and runs the other commands at their positions. All
    /// elements are written or queued in this call, so no message can come between them.
    func finishExec(_ plan: ExecPlan, replies: [CommandReply], node: Node, output: inout IOBuffer) {
        reply(&output) { $0.appendArrayHeader(plan.steps.count) }
        let limit = output.count + queue.bytes + maxReplySize
        let oldTracking = state.tracking?.options
        for step in plan.steps {
            record(step, node: node)
            if output.count + queue.bytes > limit, step.spec.definition.route != .select {
                let outcome = step.position == nil ? "was not executed" : "was executed"
                reply(
                    error: "ERR reply exceeds the limit of \(maxReplySize) bytes; the"
                        + " command \(outcome)", &output)
            } else if let position = step.position, !step.usesHandler {
                let encoder = encoder
                let version = state.version
                reply(&output) { encoder.append(replies[position], to: step, version, &$0) }
            } else if step.position == nil, let error = gate.refusal(ofDeferred: step, node: node) {
                reply(error: error, &output)
            } else if step.spec.definition.isScript {
                reply(error: ScriptingCommands.error(forCall: step.arguments, node), &output)
            } else {
                var handler = step.spec.handler
                if case .handler(let replacement) = step.spec.execRole { handler = replacement }
                step.arguments.withView { handler(self, $0, node, &output) }
            }
        }
        // The block's reads ran before its CLIENT TRACKING, and were not tracked.
        if state.tracking?.options != oldTracking, !plan.dataCommands.isEmpty {
            node.invalidateTrackedKeys(of: id)
        }
    }

    private func record(_ step: ExecPlan.Step, node: Node) {
        recordCall(step.spec.number)
        guard commandStats.isMonitored, !step.spec.traits.contains(.skipMonitor) else { return }
        step.arguments.withView { feedMonitors($0, to: node) }
    }
}
