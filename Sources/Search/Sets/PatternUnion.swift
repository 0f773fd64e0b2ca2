/// A tree of automata for the patterns that have no required literal. Each automaton finds the
/// documents that match any pattern below it, and only those reach its children.
///
/// A pattern that matches often, or has too many states, therefore costs only its own branch.
struct PatternUnion: Sendable {
    /// A vertex of the tree.
    private struct Group {
        /// The automaton; nil before it is built, and if it has proved too large.
        var finder: LineFinder?
        var isBuilt = false
        /// The number of documents that have reached the group while it was not built.
        var documents = 0
    }

    /// Documents joined by line feeds, which an automaton searches faster than single ones.
    private struct Batch {
        var bytes: [UInt8] = []
        /// The number of each document, and its range in `bytes`.
        var documents: [(number: Int, range: Range<Int>)] = []
    }

    /// The member and the pattern of each leaf; nil and `.empty` for an unused one.
    private var members: [Int?] = []
    private var patterns: [RegexAST] = []
    /// The groups of each level, those next to the leaves first.
    private var levels: [[Group]] = [[], [], [], []]
    /// Whether the current call may build an automaton, which takes milliseconds.
    private var mayBuild = false
    /// Storage that every call reuses.
    private var spare = Batch()

    /// The maximum number of characters and classes in one member's expanded pattern.
    static let maxPositions = 64
    private static let fanOut = 4
    /// The number of documents per leaf after which a group is built. The delay limits the cost of
    /// members that come and go.
    private static let buildDelay = 4
    /// The size of the largest document that is filtered.
    private static let maxBytes = 64 << 10

    /// Returns the number of leaves below a group of a level. Level -1 is that of the leaves.
    private static func span(of level: Int) -> Int { level < 0 ? 1 : fanOut * span(of: level - 1) }

    mutating func insert(_ member: Int, _ pattern: RegexAST) {
        let leaf = members.firstIndex(of: nil) ?? members.count
        if leaf == members.count {
            members.append(nil)
            patterns.append(.empty)
        }
        members[leaf] = member
        patterns[leaf] = pattern
        for level in levels.indices {
            let index = leaf / Self.span(of: level)
            if index == levels[level].count { levels[level].append(Group()) }
            levels[level][index] = Group()
        }
    }

    /// Removes a member. The automata stay, because an additional pattern only adds candidates.
    mutating func remove(_ member: Int) {
        guard let leaf = members.firstIndex(of: member) else { return }
        members[leaf] = nil
        patterns[leaf] = .empty
        if members.allSatisfy({ $0 == nil }) { self = PatternUnion() }
    }

    /// Calls `found` with each member that may match a document, and the index of its range.
    mutating func findCandidates(
        in buffer: UnsafeRawBufferPointer, at ranges: [Range<Int>], _ found: (Int, Int) -> Void
    ) {
        guard !members.isEmpty else { return }
        var batch = exchange(&spare, with: Batch())
        for (number, range) in ranges.enumerated() {
            guard range.count <= Self.maxBytes else {
                for case let member? in members { found(member, number) }
                continue
            }
            let start = batch.bytes.count
            unsafe Self.append(UnsafeRawBufferPointer(rebasing: buffer[range]), to: &batch.bytes)
            batch.documents.append((number, start..<batch.bytes.count))
        }
        mayBuild = true
        let top = levels.count - 1
        for index in levels[top].indices { descend(batch, from: top, index, found) }
        batch.bytes.removeAll(keepingCapacity: true)
        batch.documents.removeAll(keepingCapacity: true)
        spare = batch
    }

    private static func append(_ text: UnsafeRawBufferPointer, to bytes: inout [UInt8]) {
        unsafe bytes.append(contentsOf: text.assumingMemoryBound(to: UInt8.self))
        bytes.append(10)
        // In some binary modes a NUL byte ends a line, so both readings are searched.
        guard unsafe text.firstNUL != nil else { return }
        bytes += unsafe text.map { $0 == 0 ? 10 : $0 }
        bytes.append(10)
    }

    private func leaves(of level: Int, _ index: Int) -> Range<Int> {
        let span = Self.span(of: level)
        return (index * span..<(index + 1) * span).clamped(to: members.indices)
    }

    private mutating func descend(
        _ batch: Batch, from level: Int, _ index: Int, _ found: (Int, Int) -> Void
    ) {
        let children = (index * Self.fanOut..<(index + 1) * Self.fanOut).filter { child in
            members[leaves(of: level - 1, child)].contains { $0 != nil }
        }
        // A group with one child would only repeat that child's search.
        let isUseful = children.count > (level == 0 ? 0 : 1)
        let passed = (isUseful ? filter(batch, by: level, index) : nil) ?? batch
        for child in children where !passed.documents.isEmpty {
            if level > 0 {
                descend(passed, from: level - 1, child, found)
            } else if let member = members[child] {
                for document in passed.documents { found(member, document.number) }
            }
        }
    }

    /// Returns the documents in which a group's automaton finds a match; nil if it cannot tell.
    private mutating func filter(_ batch: Batch, by level: Int, _ index: Int) -> Batch? {
        if !levels[level][index].isBuilt { buildIfDue(level, index, after: batch.documents.count) }
        guard let offsets = levels[level][index].finder?.matchOffsets(in: batch.bytes) else {
            if levels[level][index].finder?.hasGivenUp == true { levels[level][index].finder = nil }
            return nil
        }
        var passed = Batch()
        var next = 0
        for (number, range) in batch.documents where next < offsets.count {
            guard offsets[next] < range.upperBound else { continue }
            while next < offsets.count, offsets[next] < range.upperBound { next += 1 }
            let start = passed.bytes.count
            passed.bytes += batch.bytes[range]
            passed.documents.append((number, start..<passed.bytes.count))
        }
        return passed
    }

    private mutating func buildIfDue(_ level: Int, _ index: Int, after documents: Int) {
        let leaves = leaves(of: level, index)
        levels[level][index].documents += documents
        guard mayBuild, levels[level][index].documents >= Self.buildDelay * leaves.count else {
            return
        }
        let used = leaves.filter { members[$0] != nil }.map { patterns[$0] }
        levels[level][index] = Group(finder: try? LineFinder(.alternation(used)), isBuilt: true)
        mayBuild = false
    }
}

extension LineFinder {
    /// Returns an offset in each matching line, in ascending order; nil if that takes much more
    /// work than a DFA needs to read the text.
    fileprivate mutating func matchOffsets(in text: [UInt8]) -> [Int]? {
        guard !hasGivenUp else { return nil }
        var polls = 3 + 2 * text.count / CancellationPoller.pollInterval
        poller.shouldStop = {
            polls -= 1
            return polls == 0
        }
        defer { poller.shouldStop = nil }
        var offsets: [Int] = []
        var start: Int = 0
        while start < text.count {
            start = unsafe text.withUnsafeBytes {
                unsafe appendMatches(in: $0, from: start, to: &offsets)
            }
        }
        return isStopped ? nil : offsets
    }
}

extension RegexAST {
    /// The number of characters and classes after repetitions are expanded, up to about `limit`.
    func positions(upTo limit: Int) -> Int {
        switch self {
        case .empty, .look: 0
        case .scalars: 1
        case .concatenation(let items), .alternation(let items):
            min(limit, items.reduce(0) { $0 + $1.positions(upTo: limit) })
        case .repetition(let item, let minCount, let maxCount, _):
            min(limit, item.positions(upTo: limit) * (maxCount ?? minCount + 1))
        }
    }
}
