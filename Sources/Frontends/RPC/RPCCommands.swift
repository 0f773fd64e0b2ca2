import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices

/// The Redis commands of a `Request.commands`. They run as they would on a Redis connection.
struct RPCCommands {
    private let commands: [ArgumentVector]
    private let isTransaction: Bool
    private var specs: [RESPCommandSpec] = []

    /// Throws `badRequest` unless each command is valid and needs no state of a connection.
    init(_ commands: [ArgumentVector], isTransaction: Bool, _ node: Node) throws(GrepvineError) {
        self.commands = commands
        self.isTransaction = isTransaction
        guard isTransaction || commands.count == 1 else { throw Self.invalid("expected a command") }
        for command in commands {
            let name = String(decoding: command.first?.prefix(64) ?? [], as: UTF8.self)
            guard let spec = RESPCommandSpec.named(command.id) else {
                throw Self.invalid("unknown command '\(name)'")
            }
            guard spec.accepts(arguments: command.count) else {
                throw Self.invalid("wrong number of arguments for '\(name)'")
            }
            guard Self.isSupported(spec.definition, command) else {
                throw Self.invalid("'\(name)' needs a Redis connection")
            }
            for position in command.keyPositions {
                if let failure = node.failure(ofKey: Array(command[position])) {
                    throw failure
                }
            }
            specs.append(spec)
        }
    }

    private static func invalid(_ cause: String) -> GrepvineError {
        GrepvineError(.badRequest, cause: cause, outcome: .notApplied)
    }

    /// A blocked command could take an element after its caller has been cancelled, because the
    /// connection stays open.
    private static func isSupported(_ definition: CommandDefinition, _ command: ArgumentVector)
        -> Bool
    {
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
            return node.reply(.atomic(.error(text), .zero), to: id)
        }
        var transaction = plan.transaction
        if !isTransaction {
            let command = plan.dataCommands[0]
            let definition = specs[0].definition
            if definition.isAtomic(arguments: command.count) {
                let atomic = AtomicCommand(command.droppingKey())
                let request = Request.atomic(GrepvineKey(Array(command[1])), atomic)
                return node.handle(.request(request, id, deadline: deadline), at: node.now)
            }
            if definition === CommandDefinition.publish,
                command[1].count <= TransactionContext.maxChannelLength
            {
                return node.publish(
                    Array(command[2]), to: Array(command[1]), id)
            }
            if definition.isScript, let text = transaction.script(calledBy: command) {
                transaction = Transaction(.script(Array(text), call: command))
                transaction.isReadOnly = command.definition?.isWrite == false
            } else {
                transaction = Transaction(.command(command))
            }
        }
        transaction.usesStoredNames = true
        transaction.permissions = TransactionPermissions(
            user: caller.name, rights: caller.permissions)
        node.run(transaction, id)
    }
}
