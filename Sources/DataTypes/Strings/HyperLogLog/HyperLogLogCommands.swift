import GrepvineDistCore

extension AtomicCommand {
    static let hyperLogLogCommands: [CommandDefinition] = [
        .writes(
            "pfadd", -2, "hyperloglog", "Adds elements to a HyperLogLog.", traits: .fast,
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let old: [UInt8] = try stringValue(value)?.bytes ?? HyperLogLogEncoding.empty
            let updates: [HyperLogLog.Update] = arguments.rest(1).map { .init(adding: $0) }
            let new: [UInt8]? = try HyperLogLogEncoding.applying(updates, to: old)
            guard new != nil || value == nil else { return .flag(false) }
            value = StoredValue(new ?? old, expiry: value?.expiry)
            return .flag(true)
        },
        .readsPart(
            "pfcount", -2, "hyperloglog",
            "Returns the approximate cardinality of the union of HyperLogLogs.",
            forSeveralKeys: { (transaction, arguments) throws(CommandFailure) in
                let union = try transaction.union(of: arguments.copies(from: 1))
                return .integer(HyperLogLog.estimate(union.histogram))
            },
            { (bytes, exists, _, _) throws(CommandFailure) in
                guard exists else { return .integer(0) }
                return .integer(HyperLogLog.estimate(try HyperLogLogEncoding.histogram(of: bytes)))
            }),
    ]
}

extension TransactionContext {
    static let hyperLogLogCommands: [CommandDefinition] = [
        .multiKey(
            "pfmerge", -2, (1, -1, 1), "hyperloglog",
            "Merges HyperLogLogs into the destination key.", access: (.readWrite, .read)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let union = try transaction.union(of: arguments.copies(from: 1))
            var value = try transaction.value(of: try arguments.copy(1)) ?? StoredValue([])
            value.bytes = union.encoded
            try transaction.set(try arguments.copy(1), to: value)
            return .ok
        }
    ]

    fileprivate mutating func union(of keys: [[UInt8]]) throws(CommandFailure)
        -> HyperLogLogEncoding.Union
    {
        // A sparse HyperLogLog is short, but the union has all registers.
        try prepare(inputs: keys, minCount: 64)
        var union = HyperLogLogEncoding.Union()
        for key in keys {
            guard let bytes = try AtomicCommand.stringValue(try value(of: key))?.bytes else {
                continue
            }
            // Every byte of an array of bytes is initialised.
            try union.merge(unsafe bytes.span.bytes)
        }
        return union
    }
}
