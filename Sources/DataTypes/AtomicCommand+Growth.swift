package import GrepvineDistCore

/// Classifies commands by whether they add data, which decides whether a full node accepts them
/// (design decision 0065).
extension AtomicCommand {
    /// The effect of a command on the amount of data under its key.
    package enum Growth: Sendable {
        /// The command reads, removes data or changes the key's expiry.
        case never
        case possible
        /// The command is a script or a mixed batch, so only its result shows the effect.
        case unknown
    }

    private static let removalNames: Set = [
        "del", "unlink", "getdel", "delifeq", "getex", "expire", "pexpire", "expireat", "pexpireat",
        "persist", "lpop", "rpop", "lrem", "ltrim", "hdel", "hgetdel", "hpersist", "srem", "spop",
        "zrem", "zpopmin", "zpopmax", "zremrangebyrank", "zremrangebyscore", "zremrangebylex",
        "xdel", "xtrim", "xack", reservedSystemWriteName, Mutation.deleteName, Mutation.expireName,
        "json.del",
    ]

    /// The growth of each command that has a definition and may write.
    private static let writeGrowths = Dictionary(
        uniqueKeysWithValues: commands.filter(\.isWrite).map {
            ($0.name, AtomicCommand($0.name).derivedGrowth)
        })

    /// Whether the command has a definition and may write. A batch or a script has none.
    package var isWriteCommand: Bool { Self.writeGrowths[name] != nil }

    package var growth: Growth { Self.writeGrowths[name] ?? derivedGrowth }

    private var derivedGrowth: Growth {
        guard let commands = batchedCommands else {
            if isNoOp || Self.removalNames.contains(name) || !mayWrite { return .never }
            // HEXPIRE and its variants delete fields if the time is in the past.
            return isScript || name.hasPrefix("hexpire") || name.hasPrefix("hpexpire")
                ? .unknown : .possible
        }
        guard let first = commands.first else { return .never }
        let growth = first.growth
        return commands.allSatisfy { $0.name == first.name || $0.growth == growth }
            ? growth : .unknown
    }

    /// The commands of a batch (`init(batching:if:)`); nil for any other command.
    package var batchedCommands: [AtomicCommand]? {
        guard name == "together" else { return nil }
        var commands: [AtomicCommand] = []
        var rest = arguments.dropFirst(2)
        while let text = rest.popFirst(), let count = Int64(decimal: text), count > 0 {
            let command = AtomicCommand(Array(rest.prefix(Int(count))))
            // A nested batch is a syntax error.
            guard command.name != "together" else { break }
            commands.append(command)
            rest = rest.dropFirst(Int(count))
        }
        return commands
    }
}

extension StoredValue {
    /// The amount of data in the value and its chunks, for comparing two versions of it. A stream
    /// entry counts extra, because removing one leaves metadata that can be longer than the entry.
    package var dataSize: Int {
        totalSize + (contentType.unchunked == .stream ? 128 * elementCount : 0)
    }

    /// The number of elements of a collection, which needs none of its chunks; 1 for a string.
    var elementCount: Int {
        let name: String
        switch contentType.unchunked {
        case .hash: name = "hlen"
        case .list: name = "llen"
        case .set: name = "scard"
        case .sortedSet: name = "zcard"
        case .stream: name = "xlen"
        default: return 1
        }
        var value: StoredValue? = self
        let context = AtomicCommand.Context(now: WallTime(milliseconds: 0), maxValueSize: .max)
        guard case .integer(let count) = AtomicCommand(name).apply(to: &value, context) else {
            return 1
        }
        return Int(count)
    }
}
