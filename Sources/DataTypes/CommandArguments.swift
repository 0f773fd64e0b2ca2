import GrepvineDistCore

/// The arguments of a command. Index 0 is the command name. Reading a missing argument throws the
/// "wrong number of arguments" error.
struct CommandArguments {
    /// All arguments, including the command name.
    let all: ArgumentVector

    init(_ arguments: ArgumentVector) { all = arguments }

    /// The number of arguments, including the command name.
    var count: Int { all.count }

    var name: String { all.name }

    /// A view of an argument, whose indexes do not start at 0. It keeps the whole command in memory.
    subscript(index: Int) -> ArraySlice<UInt8> {
        get throws(CommandFailure) {
            guard index < all.count else { throw .wrongArity }
            return all[index]
        }
    }

    /// Returns an argument in storage of its own, as a key, a value or an element needs.
    func copy(_ index: Int) throws(CommandFailure) -> [UInt8] { Array(try self[index]) }

    /// Returns views of the arguments from index `first` to the end.
    func rest(_ first: Int) -> Slice<ArgumentVector> { all.dropFirst(first) }

    func copies(from first: Int) -> [[UInt8]] { rest(first).map { Array($0) } }

    /// Throws unless the arguments after the command name form pairs, such as key and value.
    func requirePairs() throws(CommandFailure) {
        guard count % 2 == 1 else {
            throw .error("ERR wrong number of arguments for '\(name)' command")
        }
    }

    /// Returns the first 16 bytes of an argument in upper case, for comparison with option names.
    func option(_ index: Int) throws(CommandFailure) -> String {
        String(decoding: try self[index].prefix(16), as: UTF8.self).uppercasedKeyword
    }

    /// Parses an argument as a count or an index, clamped to the range of `Int`.
    func count(_ index: Int) throws(CommandFailure) -> Int { Int(clamping: try integer(index)) }

    /// The optional count of a command such as LPOP, 1 by default.
    var popCount: Int {
        get throws(CommandFailure) {
            let number = count > 1 ? try count(1) : 1
            guard number >= 0 else { throw .notPositive }
            return number
        }
    }

    func integer(_ index: Int) throws(CommandFailure) -> Int64 {
        guard let number = Int64(decimal: try self[index]) else { throw .notInteger }
        return number
    }
}
