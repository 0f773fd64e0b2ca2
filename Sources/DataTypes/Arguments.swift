/// The words behind the name of an operation, counted from 1. Asking for one that is missing is an
/// error of whoever sent it.
struct Arguments {
    private let words: [[UInt8]]

    init(_ words: [[UInt8]]) { self.words = words }

    /// With the name.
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

    /// With the name.
    var all: [[UInt8]] { words }

    /// The words from one place to the end.
    func rest(_ first: Int) -> ArraySlice<[UInt8]> { words.dropFirst(first) }

    /// Names and what belongs to each.
    func areInPairs() throws(OperationError) {
        guard count % 2 == 1 else {
            throw OperationError(text: "ERR wrong number of arguments for '\(name)' command")
        }
    }

    /// An option in capitals.
    func option(_ index: Int) throws(OperationError) -> String {
        String(decoding: try self[index].prefix(16), as: UTF8.self).uppercased()
    }

    /// A number as a count or a place in memory: what is too large is cut.
    func count(_ index: Int) throws(OperationError) -> Int { Int(clamping: try integer(index)) }

    func integer(_ index: Int) throws(OperationError) -> Int64 {
        guard let number = Int64(decimal: try self[index]) else { throw .notInteger }
        return number
    }
}
