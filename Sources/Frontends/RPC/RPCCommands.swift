import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices

/// The Redis commands of a `Request.commands`. They run as they would on a Redis connection.
struct RPCCommands {
    private let commands: [[[UInt8]]]
    private let isTransaction: Bool
    private var specs: [RESPCommandSpec] = []

    /// Throws `badRequest` unless each command is valid and needs no state of a connection.
    init(_ commands: [[[UInt8]]], isTransaction: Bool, _ node: Node) throws(GrepvineError) {
        (self.commands, self.isTransaction) = (commands, isTransaction)
        guard isTransaction || commands.count == 1 else { throw Self.invalid("expected a command") }
        for command in commands {
            let name = String(decoding: command.first?.prefix(64) ?? [], as: UTF8.self)
            guard let spec = command.first.flatMap({ RESPCommandSpec.named($0) }) else {
                throw Self.invalid("unknown command '\(name)'")
            }
            guard spec.accepts(arguments: command.count) else {
                throw Self.invalid("wrong number of arguments for '\(name)'")
            }
            guard Self.isSupported(spec.definition, command) else {
                throw Self.invalid("'\(name)' needs a Redis connection")
            }
            for position in TransactionContext.keyPositions(of: command) {
                if let failure = node.context.failure(ofKey: command[position]) { throw failure }
            }
            specs.append(spec)
        }
    }

    private static func invalid(_ cause: String) -> GrepvineError {
        GrepvineError(.badRequest, cause: cause, outcome: .notApplied)
    }

    /// A blocked command could take an element after its caller has been cancelled, because the
    /// connection stays open.
    private static func isSupported(_ definition: CommandDefinition, _ command: [[UInt8]]) -> Bool {
        switch definition.access.command.reach {
        case .listing?, .flush?, .database?: false
        default:
            (definition.runsInTransaction || definition.isScript) && !definition.blocks(command)
        }
    }

    /// Starts the commands, which the caller may run. The response is `.atomic` or a failure.
    func start(_ id: RequestID, by caller: Caller, deadline: Duration?, node: Node) {
        let plan = ExecPlan(commands, node: node)
        if let script = plan.steps.first(where: { $0.position == nil }) {
            let text = ScriptingCommands.error(forCall: script.arguments, node)
            return node.context.reply(.atomic(.error(text), .zero), to: id)
        }
        var transaction = Transaction(.commands(plan.dataCommands))
        if !isTransaction {
            let (command, definition) = (plan.dataCommands[0], specs[0].definition)
            if definition.isAtomic(arguments: command.count) {
                let atomic = AtomicCommand([definition.nameBytes] + command[2...])
                let request = Request.atomic(GrepvineKey(command[1]), atomic)
                return node.handle(.request(request, id, deadline: deadline), at: node.now)
            }
            if definition === CommandDefinition.publish,
                command[1].count <= TransactionContext.maxChannelLength
            {
                return node.pubSub.publish(command[2], to: command[1], id, node.context)
            }
            transaction = Transaction(.command(command))
            if definition.isScript, let count = Int64(decimal: command[2]).map({ Int($0) }) {
                let (keys, values) = (command[3..<3 + count], command[(3 + count)...])
                transaction = Transaction(
                    .script(command[1], keys: Array(keys), arguments: Array(values)))
                transaction.isReadOnly = CommandDefinition.named(command[0])?.isWrite == false
            }
        }
        transaction.permissions = TransactionPermissions(
            user: caller.name, rights: caller.permissions)
        node.run(transaction, id)
    }
}
