import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands for keys of any type: existence, deletion and expiry.
enum GenericCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.touch) {
            DataCommands.read($0, .existingCount, $1, node: &$2, output: $3)
        }
    ]

    static func delete(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: inout Node,
        output: borrowing IOBuffer
    ) {
        let count = arguments.count - 1
        if DataCommands.writeAtomically(
            client, keyCount: count, arguments, node: &node, output: output)
        {
            return
        }
        client.submit(
            PendingCommand(.delete, .existingCount, requestCount: count), arguments, node: &node,
            output: output)
    }

}
