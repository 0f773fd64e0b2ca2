import GrepvineDistCore

/// The state of `LPOS key ELEMENT [RANK N] [COUNT N] [MAXLEN N]` while it visits consecutive runs
/// of a list's elements.
struct PositionSearch {
    let element: [UInt8]
    let isFromHead: Bool

    private let length: Int
    /// The COUNT option; nil if the reply is a single position.
    private let count: Int?
    /// The number of elements to compare at most.
    private let maxVisited: Int
    private var matchesToSkip: Int
    private var visited = 0
    private var found: [Int] = []

    /// - Parameter length: The number of elements in the list.
    init(_ arguments: CommandArguments, length: Int) throws(CommandFailure) {
        var (rank, count, maxLength): (Int, Int?, Int) = (1, nil, 0)
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let number = try arguments.count(index + 1)
            switch try arguments.option(index) {
            case "RANK": rank = number
            case "COUNT" where number >= 0: count = number
            case "MAXLEN" where number >= 0: maxLength = number
            default: throw .syntax
            }
        }
        guard rank != 0, rank > -Int.max else {
            throw CommandFailure(text: "ERR RANK can't be zero")
        }
        element = try arguments[1]
        (self.length, self.count, maxVisited) = (length, count, maxLength > 0 ? maxLength : .max)
        (isFromHead, matchesToSkip) = (rank > 0, abs(rank) - 1)
    }

    var isFinished: Bool { visited >= maxVisited || count != 0 && found.count >= count ?? 1 }

    /// Passes over elements of which none matches.
    mutating func skip(_ elements: Int) { visited += elements }

    /// Compares the next run of elements, which is given in list order.
    mutating func visit(_ elements: [CollectionElement]) {
        for candidate in isFromHead ? elements : elements.reversed() where !isFinished {
            visited += 1
            guard candidate.name == element else { continue }
            if matchesToSkip > 0 {
                matchesToSkip -= 1
            } else {
                found.append(isFromHead ? visited - 1 : length - visited)
            }
        }
    }

    var reply: CommandReply {
        let positions = found.map { CommandReply.count($0) }
        return count == nil ? positions.first ?? .null : .array(positions)
    }
}
