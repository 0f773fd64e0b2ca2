/// The arguments of a command. Index 0 is the command name. Reading a missing argument throws the
/// "wrong number of arguments" error.
struct Arguments {
    private let words: [[UInt8]]

    init(_ words: [[UInt8]]) { self.words = words }

    /// The number of arguments, including the command name.
    var count: Int { words.count }

    var name: String { String(decoding: words[0], as: UTF8.self) }

    subscript(index: Int) -> [UInt8] {
        get throws(OperationError) {
            guard index < words.count else { throw .wrongCount }
            return words[index]
        }
    }

    func slice(_ first: Int, count: Int) throws(OperationError) -> [[UInt8]] {
        guard first + count <= words.count else { throw .wrongCount }
        return Array(words[first..<first + count])
    }

    /// All arguments, including the command name.
    var all: [[UInt8]] { words }

    /// Returns the arguments from index `first` to the end.
    func rest(_ first: Int) -> ArraySlice<[UInt8]> { words.dropFirst(first) }

    /// Throws unless the arguments after the command name form pairs, such as key and value.
    func areInPairs() throws(OperationError) {
        guard count % 2 == 1 else {
            throw OperationError(text: "ERR wrong number of arguments for '\(name)' command")
        }
    }

    /// Returns the first 16 bytes of an argument in upper case, for comparison with option names.
    func option(_ index: Int) throws(OperationError) -> String {
        String(decoding: try self[index].prefix(16), as: UTF8.self).uppercased()
    }

    /// Parses an argument as a count or an index, clamped to the range of `Int`.
    func count(_ index: Int) throws(OperationError) -> Int { Int(clamping: try integer(index)) }

    func integer(_ index: Int) throws(OperationError) -> Int64 {
        guard let number = Int64(decimal: try self[index]) else { throw .notInteger }
        return number
    }
}
