import GrepvineDistCore

/// The arguments of a command. Index 0 is the command name. Reading a missing argument throws the
/// "wrong number of arguments" error.
struct CommandArguments {
    private let arguments: [[UInt8]]

    init(_ arguments: [[UInt8]]) { self.arguments = arguments }

    /// The number of arguments, including the command name.
    var count: Int { arguments.count }

    var name: String { String(decoding: arguments[0], as: UTF8.self) }

    subscript(index: Int) -> [UInt8] {
        get throws(CommandFailure) {
            guard index < arguments.count else { throw .wrongArity }
            return arguments[index]
        }
    }

    func slice(_ first: Int, count: Int) throws(CommandFailure) -> [[UInt8]] {
        guard first + count <= arguments.count else { throw .wrongArity }
        return Array(arguments[first..<first + count])
    }

    /// All arguments, including the command name.
    var all: [[UInt8]] { arguments }

    /// Returns the arguments from index `first` to the end.
    func rest(_ first: Int) -> ArraySlice<[UInt8]> { arguments.dropFirst(first) }

    /// Throws unless the arguments after the command name form pairs, such as key and value.
    func requirePairs() throws(CommandFailure) {
        guard count % 2 == 1 else {
            throw CommandFailure(text: "ERR wrong number of arguments for '\(name)' command")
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
