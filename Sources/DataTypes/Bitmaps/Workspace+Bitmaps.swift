import GrepvineDistCore

/// The BITOP command.
extension Workspace {
    static let bitmapCommands: [ProgramCommand] = [
        ProgramCommand(
            "bitop", -4, (2, -1, 1), "bitmap", "Computes the bitwise AND, OR, XOR or NOT of strings and stores the result.",
            bitOperation)
    ]

    /// Implements `BITOP (AND | OR | XOR | NOT) DESTINATION KEY…`. Shorter strings are padded with
    /// zero bytes.
    private static let bitOperation: ProgramCommand.Function = {
        (space, words) throws(OperationError) in
        let operation = try words.option(1)
        guard ["AND", "OR", "XOR", "NOT"].contains(operation) else { throw .syntax }
        guard operation != "NOT" || words.count == 4 else {
            throw OperationError(text: "ERR BITOP NOT must be called with a single source key.")
        }
        try space.prepare(words.rest(2).map { Key($0) })
        var values: [[UInt8]] = []
        for key in words.rest(3) {
            values.append(try Operation.text(try space.value(of: key))?.bytes ?? [])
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
        try space.set(try words[2], to: result.isEmpty ? nil : StoredValue(result))
        return .count(result.count)
    }
}
