import GrepvineDistCore

extension TransactionContext {
    static let bitmapCommands: [CommandDefinition] = [
        .multiKey(
            "bitop", -4, (2, -1, 1), "bitmap",
            "Computes the bitwise AND, OR, XOR or NOT of strings and stores the result.",
            access: (.write, .read), bitOperation)
    ]

    /// Implements `BITOP (AND | OR | XOR | NOT) DESTINATION KEY…`. Shorter strings are padded with
    /// zero bytes.
    private static let bitOperation: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let operation = try arguments.option(1)
        guard ["AND", "OR", "XOR", "NOT"].contains(operation) else { throw .syntax }
        guard operation != "NOT" || arguments.count == 4 else {
            throw .error("ERR BITOP NOT must be called with a single source key.")
        }
        try transaction.prepare(arguments.copies(from: 2).map { GrepvineKey($0) })
        try transaction.prepare(inputs: arguments.copies(from: 3))
        let values = try arguments.copies(from: 3).map { (key) throws(CommandFailure) in
            try AtomicCommand.stringValue(try transaction.value(of: key))?.bytes ?? []
        }
        let count = values.map(\.count).max() ?? 0
        var result = values[0]
        result.pad(to: count)
        if operation == "NOT" { combineBytes(&result, values[0]) { _, byte in ~byte } }
        for value in values.dropFirst() {
            switch operation {
            case "AND":
                result.removeLast(max(0, result.count - value.count))
                combineBytes(&result, value) { $0 & $1 }
            case "OR": combineBytes(&result, value) { $0 | $1 }
            default: combineBytes(&result, value) { $0 ^ $1 }
            }
        }
        result.pad(to: count)
        try transaction.set(try arguments.copy(2), to: result.isEmpty ? nil : StoredValue(result))
        return .count(result.count)
    }

    /// Combines the bytes that both strings have, in a loop that the compiler vectorises.
    @inline(__always)
    private static func combineBytes(
        _ result: inout [UInt8], _ value: [UInt8], _ operation: (UInt8, UInt8) -> UInt8
    ) {
        for index in 0..<min(result.count, value.count) {
            result[index] = operation(result[index], value[index])
        }
    }
}
