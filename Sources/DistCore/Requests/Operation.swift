/// What one client wants done to one key in one step: a pure function from what the key holds to
/// what it will hold, and an answer. Owners agree on each step, so nobody writes in between (C1).
///
/// It is a command of the Redis protocol without its key: `INCRBY hits 5` is `incrby 5` on `hits`.
package struct Operation: Hashable, Sendable {
    /// The name in lower case, then the arguments.
    package let words: [[UInt8]]

    package init(_ words: [[UInt8]]) { self.words = words }

    package init(_ words: String...) { self.words = words.map { Array($0.utf8) } }

    /// Writes the key once more as it is, whatever it holds, and so ends what was promised to an
    /// operation that nobody goes on with. The answer is the value.
    package static let settle = Operation([])

    package var isSettling: Bool { words.isEmpty }

    /// Whether it can be done in one step with others (`init(together:if:)`).
    package var mayJoin: Bool {
        !isScript && !isSettling && !isCollectionRead && name != "together"
    }

    /// A script with its arguments, which needs an interpreter: `eval TEXT ARGUMENT…`.
    package var isScript: Bool { words.count > 1 && words[0].elementsEqual("eval".utf8) }

    /// In bytes.
    package var size: Int { words.reduce(0) { $0 + $1.count } }

    package var name: String { words.first.map { String(decoding: $0, as: UTF8.self) } ?? "" }
}

extension Operation {
    package enum Condition {
        case always
        /// The key has no value.
        case isAbsent
        /// Nobody has written the key since it had this version, not even to delete it; `.zero`
        /// for a key that nothing is known of.
        case isStill(Version)
    }

    /// Several operations on the same key, done one after the other in one step. Each answers for
    /// itself, and one that fails does not undo the others, as between MULTI and EXEC.
    ///
    /// - Parameter condition: otherwise nothing is done and the answer is null.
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

    /// Whether it is done only if nobody has written the key since a version.
    package var asksForVersion: Bool {
        name == "together" && words.count > 1 && !words[1].isEmpty
            && words[1] != [UInt8(ascii: "-")]
    }
}
