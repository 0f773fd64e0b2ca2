/// An atomic read-modify-write command on one key: a pure function from the current value to a new
/// value and a reply. The owners agree on each command by Paxos, so no write can intervene between
/// its read and its write (C1).
///
/// It is represented as a Redis command without its key: `INCRBY hits 5` is `incrby 5` on `hits`.
package struct Operation: Hashable, Sendable {
    /// The lowercase command name, followed by its arguments.
    package let words: [[UInt8]]

    package init(_ words: [[UInt8]]) { self.words = words }

    package init(_ words: String...) { self.words = words.map { Array($0.utf8) } }

    /// A command that rewrites the key unchanged and replies with its value. It releases the Paxos
    /// promises held for an abandoned command.
    package static let settle = Operation([])

    package var isSettling: Bool { words.isEmpty }

    /// Whether the command can be part of a batch (`init(batching:if:)`).
    package var mayJoin: Bool {
        !isScript && !isSettling && !isCollectionRead && name != "together"
    }

    /// Whether the command is a Lua script, which needs an interpreter: `eval TEXT ARGUMENT…`.
    package var isScript: Bool { words.count > 1 && words[0].elementsEqual("eval".utf8) }

    /// The total size of the name and arguments in bytes.
    package var size: Int { words.reduce(0) { $0 + $1.count } }

    package var name: String { words.first.map { String(decoding: $0, as: UTF8.self) } ?? "" }
}

extension Operation {
    /// A precondition on the key for executing a batch of commands.
    package enum Condition {
        case always
        /// The key has no value.
        case isAbsent
        /// The key still has this version: it has been neither written nor deleted since. `.zero`
        /// stands for a key with no record.
        case isStill(Version)
    }

    /// Creates a batch of commands on the same key that execute in order as one atomic step. As
    /// with MULTI/EXEC, each has its own reply, and a failure does not roll back the others.
    ///
    /// - Parameter condition: If it does not hold, nothing is executed and the reply is null.
    package init(together operations: [Operation], if condition: Condition = .always) {
        let text =
            switch condition {
            case .always: ""
            case .isAbsent: "-"
            case .isStill(let version): version.description
            }
        var words = [Array("together".utf8), Array(text.utf8)]
        for operation in operations {
            words.append(Array(String(operation.words.count).utf8))
            words += operation.words
        }
        self.init(words)
    }

    /// Whether this is a batch that executes only if the key still has a given version.
    package var asksForVersion: Bool {
        name == "together" && words.count > 1 && !words[1].isEmpty
            && words[1] != [UInt8(ascii: "-")]
    }
}
