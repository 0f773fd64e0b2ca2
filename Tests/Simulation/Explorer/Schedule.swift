import GrepvineNodeCore

/// One run of the explorer: a small cluster, and every choice that was made for it.
///
/// The text form has one setting or step on each line, and ignores comments after `#`:
///
///     nodes 3
///     start n1 delete x
///     deliver n1 n0 forwardBatch
///     crash n0
///
/// A step that cannot be taken is skipped, so any subsequence of a schedule is a schedule.
package struct Schedule: Hashable, Sendable {
    /// The number of nodes. The owners of key `x` begin at n0, and those of `y` at n1.
    var nodes = 3
    var replicas = 3
    var options: Set<Option> = []
    var steps: [Step] = []
    /// The operations that start together once the faults have ended, and must all succeed.
    var calm: [ClientOperation] = []

    enum Option: String, CaseIterable {
        /// Records survive a restart.
        case disks
        /// The clock of each node is 20 ms ahead of that of the node before it.
        case skew
        /// All rounds prepare.
        case prepares
        /// Anti-entropy and tombstone GC run several times a second.
        case repair
        /// The calm operations are repeated beside a stream of SETs, and one of transactions.
        case contention
        /// The run ends with reads and a restart, which must change no version.
        case idle
        /// The calm operations are repeated beside SETs while an owner is down.
        case outage
    }

    enum Step: Hashable {
        case start(ClientOperation)
        /// Delivers or drops the oldest frame of a kind on a link.
        case deliver(Link, PeerMessageKind)
        case drop(Link, PeerMessageKind)
        /// Delivers the latest frame of a kind that a link has delivered a second time.
        case duplicate(Link, PeerMessageKind)
        /// Delivers frames until none is left.
        case settle
        /// Advances the time by this many milliseconds, and fires the timers that become due.
        case wait(Int)
        /// Breaks a connection, which loses its frames, and establishes it again.
        case reconnect(Link)
        case crash(Int)
        case restart(Int)
        /// Begins to move `x` from this owner to the last node.
        case move(Int)
    }
}

/// One direction between two nodes.
struct Link: Hashable, CustomStringConvertible {
    let source: Int
    let target: Int

    var description: String { "n\(source) n\(target)" }
}

extension Schedule: CustomStringConvertible {
    /// A line that is neither a setting nor a step.
    package struct SyntaxError: Error { package let line: String }

    package var description: String {
        (settings + steps.map(\.description) + calm.map { "calm \($0)" }).joined(separator: "\n")
    }

    var settings: [String] {
        ["nodes \(nodes)", "replicas \(replicas)"] + options.map { "with \($0)" }.sorted()
    }

    package init(_ text: String) throws(SyntaxError) {
        for line in text.split(separator: "\n") {
            let words = line.prefix { $0 != "#" }.split(separator: " ").map(String.init)
            if !words.isEmpty { try parse(words) }
        }
    }

    private mutating func parse(_ words: [String]) throws(SyntaxError) {
        let error = SyntaxError(line: words.joined(separator: " "))
        func valid<Value>(_ value: Value?) throws(SyntaxError) -> Value {
            guard let value else { throw error }
            return value
        }
        let names = (0..<nodes).map { "n\($0)" }
        let ends = words.dropFirst().prefix(2).compactMap(names.firstIndex)
        let link = Set(ends).count == 2 ? Link(source: ends[0], target: ends[1]) : nil
        let kind = PeerMessageKind.allCases.first { "\($0)" == words.last }
        let operation = ends.first.flatMap { ClientOperation(Array(words.dropFirst(2)), at: $0) }
        let number = words.last.flatMap { Int($0) } ?? 0
        switch (words[0], words.count) {
        case ("nodes", 2) where (nodes...4).contains(number): nodes = number
        case ("replicas", 2) where (2...3).contains(number): replicas = number
        case ("with", 2): try options.insert(valid(Option(rawValue: words[1])))
        case ("calm", _): try calm.append(valid(operation))
        case ("start", _): try steps.append(.start(valid(operation)))
        case ("deliver", 4): try steps.append(.deliver(valid(link), valid(kind)))
        case ("drop", 4): try steps.append(.drop(valid(link), valid(kind)))
        case ("duplicate", 4): try steps.append(.duplicate(valid(link), valid(kind)))
        case ("settle", 1): steps.append(.settle)
        case ("wait", 2) where (1...60_000).contains(number): steps.append(.wait(number))
        case ("reconnect", 3): try steps.append(.reconnect(valid(link)))
        case ("crash", 2): try steps.append(.crash(valid(ends.first)))
        case ("restart", 2): try steps.append(.restart(valid(ends.first)))
        case ("move", 2): try steps.append(.move(valid(ends.first)))
        default: throw error
        }
    }
}

extension Schedule.Step: CustomStringConvertible {
    var description: String {
        switch self {
        case .start(let operation): "start \(operation)"
        case .deliver(let link, let kind): "deliver \(link) \(kind)"
        case .drop(let link, let kind): "drop \(link) \(kind)"
        case .duplicate(let link, let kind): "duplicate \(link) \(kind)"
        case .settle: "settle"
        case .wait(let milliseconds): "wait \(milliseconds)"
        case .reconnect(let link): "reconnect \(link)"
        case .crash(let node): "crash n\(node)"
        case .restart(let node): "restart n\(node)"
        case .move(let node): "move n\(node)"
        }
    }
}
