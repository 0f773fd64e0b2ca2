import GrepvineDistCore

/// The BITOP command.
extension TransactionContext {
    static let bitmapCommands: [MultiKeyCommand] = [
        MultiKeyCommand(
            "bitop", -4, (2, -1, 1), "bitmap",
            "Computes the bitwise AND, OR, XOR or NOT of strings and stores the result.",
            bitOperation)
    ]

    /// Implements `BITOP (AND | OR | XOR | NOT) DESTINATION KEY…`. Shorter strings are padded with
    /// zero bytes.
    private static let bitOperation: MultiKeyCommand.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let operation = try arguments.option(1)
        guard ["AND", "OR", "XOR", "NOT"].contains(operation) else { throw .syntax }
        guard operation != "NOT" || arguments.count == 4 else {
            throw CommandFailure(text: "ERR BITOP NOT must be called with a single source key.")
        }
        try transaction.prepare(arguments.rest(2).map { Key($0) })
        var values: [[UInt8]] = []
        for key in arguments.rest(3) {
            values.append(
                try AtomicCommand.stringValue(try transaction.value(of: key))?.bytes ?? [])
        }
        let count = values.map(\.count).max() ?? 0
        var result = values[0] + [UInt8](repeating: 0, count: count - values[0].count)
        if operation == "NOT" { result = result.map { ~$0 } }
        for value in values.dropFirst() {
            for index in result.indices {
                let byte = index < value.count ? value[index] : 0
                switch operation {
                case "AND": result[index] &= byte
                case "OR": result[index] |= byte
                default: result[index] ^= byte
                }
            }
        }
        try transaction.set(try arguments[2], to: result.isEmpty ? nil : StoredValue(result))
        return .count(result.count)
    }
}
