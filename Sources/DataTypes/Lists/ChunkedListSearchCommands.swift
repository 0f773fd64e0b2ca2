import GrepvineDistCore

/// The commands that find or change an element anywhere in a chunked list. They visit the list part
/// by part, stop as soon as they can, and rewrite only the parts that change
/// (docs/design/data-types.md).
extension AtomicCommand {
    /// Implements LSET, LINSERT, LREM and LPOS.
    func search(
        _ list: ChunkedList, to action: ElementAccess.ListSearch, in value: inout StoredValue?,
        _ context: Context
    ) -> CommandReply {
        var parts = ListParts(list, loaded: value?.availableChunks ?? AvailableChunks())
        do throws(CommandFailure) {
            let arguments = CommandArguments(arguments)
            let reply =
                switch action {
                case .replace: try Self.set(in: &parts, arguments, context)
                case .insert: try Self.insert(into: &parts, arguments, context)
                case .remove: try Self.remove(from: &parts, arguments, context)
                case .locate: try Self.positions(in: parts, arguments)
                }
            if let changed = parts.changedList { changed.store(in: &value) }
            return reply
        } catch {
            value?.missingChunks = error.missingChunks
            return error.missingChunks.isEmpty ? error.reply : .null
        }
    }

    private static func set(
        in parts: inout ListParts, _ arguments: CommandArguments, _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        var offset = try arguments.count(1)
        if offset < 0 { offset += parts.count }
        for part in parts.order(fromHead: true) where offset >= 0 {
            if offset < parts.count(of: part) {
                let command = [try arguments[0], Array("\(offset)".utf8), try arguments[2]]
                return try parts.apply(command, to: part, context)
            }
            offset -= parts.count(of: part)
        }
        throw CommandFailure(text: "ERR index out of range")
    }

    private static func insert(
        into parts: inout ListParts, _ arguments: CommandArguments, _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        guard ["BEFORE", "AFTER"].contains(try arguments.option(1)) else { throw .syntax }
        let pivot = try arguments[2]
        for part in parts.order(fromHead: true) {
            let text = try parts.text(of: part, scanningFromHead: true)
            guard CollectionTextCodec.line(of: pivot, in: text) != nil else { continue }
            _ = try parts.apply(arguments.all, to: part, context)
            return .count(parts.count + 1)
        }
        return .integer(-1)
    }

    private static func remove(
        from parts: inout ListParts, _ arguments: CommandArguments, _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        let (count, element) = (try arguments.count(1), try arguments[2])
        let (limit, fromHead) = (count == 0 ? Int.max : abs(max(count, -Int.max)), count >= 0)
        var removed = 0
        for part in parts.order(fromHead: fromHead) where removed < limit {
            let text = try parts.text(of: part, scanningFromHead: fromHead)
            guard CollectionTextCodec.line(of: element, in: text) != nil else { continue }
            let remaining = Array("\(fromHead ? limit - removed : removed - limit)".utf8)
            let reply = try parts.apply([try arguments[0], remaining, element], to: part, context)
            if case .integer(let number) = reply { removed += Int(number) }
        }
        return .count(removed)
    }

    private static func positions(
        in parts: ListParts, _ arguments: CommandArguments
    ) throws(CommandFailure) -> CommandReply {
        var search = try PositionSearch(arguments, length: parts.count)
        for part in parts.order(fromHead: search.isFromHead) where !search.isFinished {
            let text = try parts.text(of: part, scanningFromHead: search.isFromHead)
            if CollectionTextCodec.line(of: search.element, in: text) == nil {
                search.skip(parts.count(of: part))
            } else {
                search.visit(CollectionTextCodec.decode(text))
            }
        }
        return search.reply
    }
}

/// A chunked list as a sequence of parts that a command reads and replaces. Part 0 is the head, the
/// chunks follow, and the last part is the tail.
private struct ListParts {
    /// The number of elements before the command.
    let count: Int

    private let list: ChunkedList
    private let chunks: [ChunkedList.Chunk]
    private let loaded: AvailableChunks
    /// The new text of each part that has changed.
    private var changes: [Int: [UInt8]] = [:]

    /// How many chunks a scan requests for each one that it has visited. The command restarts after
    /// every load, so the loads must grow for the total work to stay linear.
    private static let readAheadFactor = 4

    init(_ list: ChunkedList, loaded: AvailableChunks) {
        (self.list, self.loaded) = (list, loaded)
        (chunks, count) = (list.chunks, list.count)
    }

    private var tail: Int { chunks.count + 1 }

    func order(fromHead: Bool) -> StrideThrough<Int> {
        fromHead ? stride(from: 0, through: tail, by: 1) : stride(from: tail, through: 0, by: -1)
    }

    func count(of part: Int) -> Int {
        guard part == 0 || part == tail else { return chunks[part - 1].elements }
        return CollectionTextCodec.count(part == 0 ? list.head : list.tail)
    }

    /// Returns the lines of a part, or throws the chunks to load first.
    ///
    /// - Parameter scanningFromHead: The direction in which to read ahead, or nil for none.
    func text(of part: Int, scanningFromHead: Bool? = nil) throws(CommandFailure) -> [UInt8] {
        if part == 0 || part == tail { return part == 0 ? list.head : list.tail }
        if let text = chunks[part - 1].text(in: loaded) { return text }
        let needed =
            switch scanningFromHead {
            case true?: chunks[(part - 1)...].prefix(part * Self.readAheadFactor)
            case false?: chunks[..<part].suffix((tail - part) * Self.readAheadFactor)
            case nil: chunks[part - 1..<part]
            }
        throw CommandFailure(
            missingChunks: needed.filter { $0.text(in: loaded) == nil }.map(\.name))
    }

    /// Runs a command on a list that has only the elements of one part, and records the result.
    mutating func apply(
        _ command: [[UInt8]], to part: Int, _ context: AtomicCommand.Context
    ) throws(CommandFailure) -> CommandReply {
        let old = try text(of: part)
        var subset: StoredValue? = StoredValue(old, .list)
        let reply = AtomicCommand(command).applyToAllElements(of: &subset, context)
        if case .error(let text, let code) = reply { throw CommandFailure(text: text, code) }
        let new = subset?.bytes ?? []
        if new != old { changes[part] = new }
        return reply
    }

    /// The list with the recorded changes, or nil if there are none.
    var changedList: ChunkedList? {
        guard !changes.isEmpty else { return nil }
        var list = list
        (list.head, list.tail) = (changes[0] ?? list.head, changes[tail] ?? list.tail)
        guard changes.keys.contains(where: { $0 != 0 && $0 != tail }) else { return list }
        list.setChunks(
            chunks.enumerated().map { offset, chunk in
                changes[offset + 1].map { ChunkedList.Chunk(unstored: $0) } ?? chunk
            })
        return list
    }
}
