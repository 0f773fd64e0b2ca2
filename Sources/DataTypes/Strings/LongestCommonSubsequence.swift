import GrepvineDistCore

extension TransactionContext {
    static let stringCommands: [CommandDefinition] = [
        .multiKey(
            "lcs", -3, (1, 2, 1), "string",
            "Returns the longest common subsequence of two strings.",
            write: false
        ) {
            (transaction, arguments) throws(CommandFailure) in
            var options = LongestCommonSubsequence.ReplyOptions()
            var reader = OptionReader(arguments, from: 3)
            while let option = try reader.next() {
                switch option {
                case "LEN": options.returnsLength = true
                case "IDX": options.returnsIndexes = true
                case "WITHMATCHLEN": options.withMatchLength = true
                case "MINMATCHLEN": options.minMatchLength = try reader.count()
                default: throw .syntax
                }
            }
            guard !(options.returnsLength && options.returnsIndexes) else {
                throw .error("ERR If you want both the length and indexes, please just use IDX.")
            }
            let values = try [arguments.copy(1), arguments.copy(2)].map {
                (key) throws(CommandFailure) in
                try AtomicCommand.stringValue(try transaction.value(of: key))?.bytes ?? []
            }
            return try LongestCommonSubsequence(values[0], values[1]).reply(options)
        }
    ]
}

/// The longest common subsequence of two strings, computed by dynamic programming for the LCS
/// command.
struct LongestCommonSubsequence {
    struct ReplyOptions {
        var returnsLength = false
        var returnsIndexes = false
        var withMatchLength = false
        var minMatchLength = 0
    }

    /// A run of bytes that both strings share, with its offset in each.
    private typealias Match = (first: Int, second: Int, length: Int)

    /// The maximum number of table cells, which bounds running time and memory. A cell takes four
    /// bytes.
    private static let maxCells = 1 << 25

    private let first: [UInt8]
    private let second: [UInt8]
    /// The table of subsequence lengths for each pair of prefixes, in row-major order.
    private var lengths: [UInt32]

    init(_ first: [UInt8], _ second: [UInt8]) throws(CommandFailure) {
        let (cells, overflow) = (first.count + 1).multipliedReportingOverflow(by: second.count + 1)
        guard !overflow, cells <= Self.maxCells else {
            throw .error(
                "ERR the strings are too long for LCS: the limit for the product of"
                    + " their lengths is \(Self.maxCells)")
        }
        self.first = first
        self.second = second
        lengths = Array(repeating: 0, count: cells)
        let width = second.count + 1
        for row in 0..<first.count {
            for column in 0..<second.count {
                let cell = (row + 1) * width + column + 1
                lengths[cell] =
                    first[row] == second[column]
                    ? lengths[cell - width - 1] + 1
                    : max(lengths[cell - 1], lengths[cell - width])
            }
        }
    }

    func reply(_ options: ReplyOptions) -> CommandReply {
        let length = CommandReply.integer(Int64(lengths[lengths.count - 1]))
        if options.returnsLength { return length }
        // Backtrack from the end, which yields the matches in the order in which Redis returns
        // them.
        var text: [UInt8] = []
        var matches: [Match] = []
        var row = first.count
        var column = second.count
        let width = second.count + 1
        while row > 0, column > 0 {
            if first[row - 1] == second[column - 1] {
                row -= 1
                column -= 1
                text.append(first[row])
                let isAdjacent =
                    matches.last?.first == row + 1 && matches.last?.second == column + 1
                let following = isAdjacent ? matches.removeLast().length : 0
                matches.append((row, column, following + 1))
            } else if lengths[(row - 1) * width + column] > lengths[row * width + column - 1] {
                row -= 1
            } else {
                column -= 1
            }
        }
        guard options.returnsIndexes else { return .bytes(text.reversed()) }
        let found = matches.filter { $0.length >= options.minMatchLength }.map { match in
            let ranges = [match.first, match.second].map { start in
                CommandReply.array([.count(start), .count(start + match.length - 1)])
            }
            return CommandReply.array(
                options.withMatchLength ? ranges + [.count(match.length)] : ranges)
        }
        return .map([.text("matches"), .array(found), .text("len"), length])
    }
}
