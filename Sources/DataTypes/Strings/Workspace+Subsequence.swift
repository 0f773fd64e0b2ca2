import GrepvineDistCore

extension Workspace {
    static let textCommands: [ProgramCommand] = [
        ProgramCommand(
            "lcs", -3, (1, 2, 1), "string",
            "Returns the longest common subsequence of two strings.",
            write: false
        ) {
            (space, words) throws(OperationError) in
            var wanted = CommonSubsequence.Form()
            var index = 3
            while index < words.count {
                switch String(decoding: try words[index], as: UTF8.self).uppercased() {
                case "LEN": wanted.isLength = true
                case "IDX": wanted.isPlaces = true
                case "WITHMATCHLEN": wanted.hasLengths = true
                case "MINMATCHLEN":
                    index += 1
                    wanted.shortest = try words.count(index)
                default: throw .syntax
                }
                index += 1
            }
            guard !(wanted.isLength && wanted.isPlaces) else {
                throw OperationError(
                    text: "ERR If you want both the length and indexes, please just use IDX.")
            }
            let values = try [words[1], words[2]].map { (key) throws(OperationError) in
                try Operation.text(try space.value(of: key))?.bytes ?? []
            }
            return try CommonSubsequence(values[0], values[1]).reply(wanted)
        }
    ]
}

/// The longest common subsequence of two strings, computed by dynamic programming for the LCS
/// command.
struct CommonSubsequence {
    struct Form {
        var isLength = false
        var isPlaces = false
        var hasLengths = false
        var shortest = 0
    }

    /// A run of bytes that both strings share, as an inclusive range in each.
    private struct Match {
        var first: ClosedRange<Int>
        var second: ClosedRange<Int>
    }

    /// The maximum number of table cells, which bounds running time and memory. A cell takes four
    /// bytes.
    private static let mostCells = 1 << 25

    private let first: [UInt8]
    private let second: [UInt8]
    /// The table of subsequence lengths for each pair of prefixes, in row-major order.
    private var lengths: [UInt32]

    init(_ first: [UInt8], _ second: [UInt8]) throws(OperationError) {
        let (cells, overflow) = (first.count + 1).multipliedReportingOverflow(by: second.count + 1)
        guard !overflow, cells <= Self.mostCells else {
            throw OperationError(
                text: "ERR the strings are too long for LCS: the limit for the product of"
                    + " their lengths is \(Self.mostCells)")
        }
        (self.first, self.second) = (first, second)
        lengths = Array(repeating: 0, count: cells)
        let width = second.count + 1
        for row in 0..<first.count {
            for column in 0..<second.count {
                let place = (row + 1) * width + column + 1
                lengths[place] =
                    first[row] == second[column]
                    ? lengths[place - width - 1] + 1
                    : max(lengths[place - 1], lengths[place - width])
            }
        }
    }

    func reply(_ form: Form) -> OperationReply {
        let length = OperationReply.integer(Int64(lengths[lengths.count - 1]))
        if form.isLength { return length }
        // Backtrack from the end, which yields the matches in the order in which Redis returns
        // them.
        var text: [UInt8] = []
        var matches: [Match] = []
        var (row, column) = (first.count, second.count)
        let width = second.count + 1
        while row > 0, column > 0 {
            if first[row - 1] == second[column - 1] {
                (row, column) = (row - 1, column - 1)
                text.append(first[row])
                if let last = matches.last, last.first.lowerBound == row + 1,
                    last.second.lowerBound == column + 1
                {
                    matches[matches.count - 1] = Match(
                        first: row...last.first.upperBound, second: column...last.second.upperBound)
                } else {
                    matches.append(Match(first: row...row, second: column...column))
                }
            } else if lengths[(row - 1) * width + column] > lengths[row * width + column - 1] {
                row -= 1
            } else {
                column -= 1
            }
        }
        guard form.isPlaces else { return .bytes(text.reversed()) }
        let found = matches.filter { $0.first.count >= form.shortest }.map { match in
            let ranges = [match.first, match.second].map { range in
                OperationReply.array([.count(range.lowerBound), .count(range.upperBound)])
            }
            return OperationReply.array(
                form.hasLengths ? ranges + [.count(match.first.count)] : ranges)
        }
        return .map([.text("matches"), .array(found), .text("len"), length])
    }
}
