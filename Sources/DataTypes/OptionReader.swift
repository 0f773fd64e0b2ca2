/// Reads a command's options and their values in order. Reading a missing value throws the "wrong
/// number of arguments" error.
struct OptionReader {
    private let arguments: CommandArguments
    /// The position of the next argument.
    private(set) var index: Int

    init(_ arguments: CommandArguments, from start: Int) {
        self.arguments = arguments
        index = start
    }

    var isAtEnd: Bool { index >= arguments.count }

    /// Returns the name of the next option in upper case, or nil at the end.
    mutating func next() throws(CommandFailure) -> String? { isAtEnd ? nil : try keyword() }

    mutating func keyword() throws(CommandFailure) -> String { try arguments.option(advance()) }

    mutating func bytes() throws(CommandFailure) -> [UInt8] { try arguments.copy(advance()) }

    mutating func integer() throws(CommandFailure) -> Int64 { try arguments.integer(advance()) }

    mutating func count() throws(CommandFailure) -> Int { try arguments.count(advance()) }

    /// Skips an argument, and returns its position.
    mutating func advance() -> Int {
        index += 1
        return index - 1
    }
}
