import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// The commands of the data types (hashes, lists, sets, streams and so on). They are declared and
/// implemented with their types; these handlers only submit them to the node.
enum DataCommands {
    static let rows = Operation.commands.map(row(for:)) + Workspace.commands.map(row(for:))

    private static func row(for command: OperationCommand) -> RESPCommandSpec {
        let shortcut =
            StringCommands.shortcuts[command.name] ?? GenericCommands.shortcuts[command.name]
        return RESPCommandSpec(
            command.name, command.arity, command.group, command.summary,
            write: command.isWrite, keys: command.keys.places,
            shortcut ?? { operate($0, $1, isWrite: command.isWrite, node: &$2, output: $3) })
    }

    private static func row(for command: ProgramCommand) -> RESPCommandSpec {
        RESPCommandSpec(
            command.name, command.arity, command.group, command.summary, write: command.isWrite,
            keys: command.keys
        ) { run($0, command, $1, node: &$2, output: &$3) }
    }

    /// Submits one read for each key argument of the command.
    static func read(
        _ client: ClientHandle, _ form: RESPForm, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) {
        client.submit(
            Asking(.value, form, parts: arguments.count - 1), arguments, node: &node,
            output: output)
    }

    /// Read-only commands that access the elements of a collection, which may be stored in separate
    /// chunks.
    private static let readingElements = Set(
        Operation.commands.filter {
            !$0.isWrite && ["hash", "list", "set", "sortedset", "stream"].contains($0.group)
        }.map(\.name) + ["dump"]
    ).subtracting(["hlen", "llen", "scard", "zcard", "xlen", "xpending"])

    /// Executes a single-key command. A write, or a read that may need chunks, runs as an atomic
    /// command. Any other read fetches the value and evaluates the command locally.
    static func operate(
        _ client: ClientHandle, _ arguments: RESPArguments, isWrite: Bool, node: inout Node,
        output: borrowing IOBuffer
    ) {
        var words = [Array(arguments[0]).map { (65...90).contains($0) ? $0 | 0x20 : $0 }]
        words += (2..<max(2, arguments.count)).map { Array(arguments[$0]) }
        let operation = Operation(words)
        let needsStep =
            isWrite
            || readingElements.contains(operation.name)
                && node.mayHavePieces(arguments[1], readBy: client.id)
        let asking =
            needsStep
            ? Asking(
                .operation(operation, key: 1),
                operation.missing == .array ? .transaction : .operation, parts: 1)
            : Asking(
                .value, .reading(operation, of: Key(Array(arguments[1]))), parts: 1)
        client.submit(asking, arguments, node: &node, output: output)
    }

    /// Runs a multi-key or blocking command as a transaction.
    private static func run(
        _ client: ClientHandle, _ command: ProgramCommand, _ arguments: RESPArguments,
        node: inout Node, output: inout IOBuffer
    ) {
        let words = arguments.map { Array($0) }
        var program = Program(.command(words))
        do throws(RESPArgumentError) {
            program.patience = try patience(command.waits, words)
        } catch {
            return client.respond(&output) { $0.appendError(error.text) }
        }
        // These commands reply with a null array instead of a null string when they find nothing.
        let mayFindNothing = command.waits != .never || command.keys.further != .none
        client.submit(
            Asking(
                .program(program), mayFindNothing ? .transaction : .operation, parts: 1,
                standsAlone: true),
            arguments, node: &node, output: output)
    }

    /// Parses the timeout of a blocking command. Returns nil if the command does not block; a
    /// timeout of 0 blocks indefinitely.
    private static func patience(
        _ waits: ProgramCommand.Waiting, _ words: [[UInt8]]
    ) throws(RESPArgumentError) -> Duration? {
        var text = words[1]
        var unit = 1000.0
        switch waits {
        case .never: return nil
        case .firstWord: break
        case .lastWord: text = words[words.count - 1]
        case .blockOption(let start):
            let options = words.dropLast().map { String(decoding: $0, as: UTF8.self).uppercased() }
                .dropFirst(start)
            let end = options.firstIndex(of: "STREAMS") ?? options.endIndex
            guard let place = options[..<end].firstIndex(of: "BLOCK") else { return nil }
            text = words[place + 1]
            unit = 1
        }
        guard let span = Double(decimal: text), span >= 0 else {
            throw RESPArgumentError(text: "ERR timeout is not a float or out of range")
        }
        return span == 0 || span > 1e9 ? .seconds(Int64.max) : .milliseconds(Int64(span * unit))
    }
}
