import GrepvineDistCore

/// The multi-key commands that set, rename, copy or move keys of any type.
extension TransactionContext {
    static let keyCommands: [CommandDefinition] = [
        .multiKey(
            "msetnx", -3, (1, -1, 2), "string",
            "Sets several keys atomically, only if none of them exists.", access: (.write, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try arguments.requirePairs()
            var isFree = true
            for index in stride(from: 1, to: arguments.count, by: 2) {
                if try transaction.stored(try arguments.copy(index)) != nil { isFree = false }
            }
            if isFree { try setAll(&transaction, arguments) }
            return .flag(isFree)
        },
        .multiKey(
            "rename", 3, (1, 2, 1), "generic", "Renames a key, overwriting the destination.",
            access: (.readWrite, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try move(&transaction, arguments)
            return .ok
        },
        .multiKey(
            "renamenx", 3, (1, 2, 1), "generic",
            "Renames a key only if the destination does not exist.", traits: .fast,
            access: (.readWrite, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            guard try transaction.stored(try arguments.copy(1)) != nil else { throw noSuchKey }
            guard try transaction.stored(try arguments.copy(2)) == nil else {
                return .flag(false)
            }
            try move(&transaction, arguments)
            return .flag(true)
        },
        .multiKey(
            "copy", -3, (1, 2, 1), "generic", "Copies the value of a key to another key.",
            access: (.read, .write), reach: .databaseOption
        ) {
            (transaction, arguments) throws(CommandFailure) in
            var target = try arguments.copy(2)
            var isReplacing = false
            var reader = OptionReader(arguments, from: 3)
            while let option = try reader.next() {
                switch option {
                case "REPLACE": isReplacing = true
                case "DB": target = try key(target, movedTo: try reader.bytes())
                default: throw .syntax
                }
            }
            return .flag(
                try copy(&transaction, from: try arguments.copy(1), to: target, isReplacing))
        },
        .multiKey(
            "move", 3, (1, 1, 1), "generic", "Moves a key to another database.", traits: .fast,
            reach: .targetDatabase
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let source = try arguments.copy(1)
            let target = try key(source, movedTo: try arguments.copy(2))
            guard try copy(&transaction, from: source, to: target, false) else {
                return .flag(false)
            }
            try transaction.set(source, to: nil)
            return .flag(true)
        },
    ]

    private static func key(
        _ key: [UInt8], movedTo database: [UInt8]
    ) throws(CommandFailure) -> [UInt8] {
        guard let moved = DatabaseKeyPrefix.key(key, movedTo: Int64(decimal: database)) else {
            throw .error("ERR DB index is out of range")
        }
        if Int64(decimal: database) == 0,
            let text = moved.withRawSpan({ DatabaseKeyPrefix.error(forNameInDatabaseZero: $0) })
        {
            throw .error(text)
        }
        return moved
    }

    /// Copies a value. Returns false if the source does not exist, or if the destination exists and
    /// `isReplacing` is false.
    private static func copy(
        _ transaction: inout TransactionContext, from source: [UInt8], to target: [UInt8],
        _ isReplacing: Bool
    ) throws(CommandFailure) -> Bool {
        guard source != target else {
            throw .error("ERR source and destination objects are the same")
        }
        let value = try transaction.value(of: source)
        let isFree = try transaction.stored(target) == nil
        guard value != nil, isFree || isReplacing else { return false }
        try transaction.set(target, to: value, isCopy: true)
        // A later command may delete the source.
        transaction.noteMove(from: source, to: target)
        return true
    }

    private static let noSuchKey = CommandFailure.error("ERR no such key")

    private static func move(_ transaction: inout TransactionContext, _ arguments: CommandArguments)
        throws(CommandFailure)
    {
        let value = try transaction.value(of: try arguments.copy(1))
        guard value != nil else { throw noSuchKey }
        try transaction.set(try arguments.copy(1), to: nil)
        try transaction.set(try arguments.copy(2), to: value, isCopy: true)
        transaction.noteMove(from: try arguments.copy(1), to: try arguments.copy(2))
    }
}
