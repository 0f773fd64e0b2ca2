package import GrepvineDistCore

/// Classifies commands by whether they add data, which decides whether a full node accepts them
/// (docs/design/storage.md).
extension AtomicCommand {
    /// The effect of a command on the amount of data under its key.
    package enum Growth: Sendable {
        /// The command reads, removes data or changes the key's expiry.
        case never
        case possible
        /// The command is a script or a mixed batch, so only its result shows the effect.
        case unknown
    }

    package var growth: Growth {
        guard let commands = batchedCommands else {
            if let change = mutation?.change {
                return change == .delete || change == .expire ? .never : .possible
            }
            let traits = definition?.traits ?? []
            if isNoOp || traits.contains(.removes) || !mayWrite { return .never }
            return isScript || traits.contains(.mayRemove) ? .unknown : .possible
        }
        guard let first = commands.first else { return .never }
        let growth = first.growth
        return commands.allSatisfy { $0.growth == growth } ? growth : .unknown
    }

    /// The commands of a batch (`init(batching:if:)`); nil for any other command.
    package var batchedCommands: [AtomicCommand]? {
        guard isBatch else { return nil }
        var commands: [AtomicCommand] = []
        var rest = arguments.dropFirst(2)
        while let text = rest.popFirst(), let count = Int64(decimal: text), count > 0 {
            let command = AtomicCommand(Array(rest.prefix(Int(count))))
            // A nested batch is a syntax error.
            guard !command.isBatch else { break }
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

    private static let countCommands = Dictionary(
        uniqueKeysWithValues: AtomicCommand.commands.filter { $0.elements == .count }.map {
            ($0.collection, AtomicCommand($0.name))
        })

    /// The number of elements of a collection, which needs none of its chunks; 1 for a string.
    var elementCount: Int {
        guard let command = Self.countCommands[contentType.unchunked] else { return 1 }
        var value: StoredValue? = self
        let context = AtomicCommand.Context(now: WallTime(milliseconds: 0), maxValueSize: .max)
        guard case .integer(let count) = command.apply(to: &value, context) else {
            return 1
        }
        return Int(count)
    }
}
