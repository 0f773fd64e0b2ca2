import GrepvineDistCore

/// Commands on chunked lists (docs/design/data-types.md). Queue commands need only the ends of the
/// list and occasionally the adjacent chunk. `ChunkedTableCommands.swift` handles hashes, sets and
/// sorted sets.
extension AtomicCommand {
    /// Applies the command to a chunked collection. Returns nil if the command needs no special
    /// handling for chunks.
    ///
    /// If it needs chunks that are not loaded, they are listed in `StoredValue.missingChunks`,
    /// nothing else changes, and the reply must be ignored.
    func apply(toChunksOf value: inout StoredValue?, _ context: Context) -> CommandReply? {
        // Stream commands handle chunks themselves.
        guard let type = value?.contentType, type.isChunked, type != .chunkedStream,
            let access = elementAccess(in: type.unchunked)
        else { return nil }
        if type.isChunkedTable { return apply(toTable: &value, access, context) }
        value?.parse()
        guard var list = value.flatMap({ ChunkedList(of: $0) }) else {
            return .error("ERR the list is corrupt: its chunk index is invalid")
        }
        switch (access, arguments.count) {
        case (.count, _): return .count(list.count)
        case (.push(let isAtHead), 2...):
            let new = arguments.dropFirst().map { CollectionElement($0) }
            let lines = CollectionTextCodec.encode(isAtHead ? new.reversed() : new)
            do throws(CommandFailure) { try StoredValue.checkElements(in: lines, context) } catch {
                return error.reply
            }
            // Drop the second reference to the list to avoid a copy on write.
            value?.bytes = []
            if isAtHead {
                list.head.insert(contentsOf: lines, at: 0)
            } else {
                list.tail += lines
            }
            value?.replace(with: .list(list))
            return .count(list.count)
        case (.pop(let atHead), _):
            guard let count = arguments.count > 1 ? Int64(decimal: arguments[1]) : 1, count > 0
            else { break }
            return pop(Int(clamping: count), atHead: atHead, from: &list, in: &value, context)
        case (.ranks(isReversed: false), 3...):
            guard let first = Int64(decimal: arguments[1]), let last = Int64(decimal: arguments[2])
            else {
                break
            }
            return range(Self.clampedRange(first, last, of: list.count), of: list, &value, context)
        case (.index, 2...):
            guard let index = Int64(decimal: arguments[1]) else { break }
            let elements = range(
                Self.clampedRange(index, index, of: list.count), of: list, &value, context)
            if case .error = elements { return elements }
            return elements.elements.first ?? .null
        case (.trim, 3...):
            guard let first = Int64(decimal: arguments[1]), let last = Int64(decimal: arguments[2])
            else {
                break
            }
            return trim(&list, to: Self.clampedRange(first, last, of: list.count), &value)
        case (.search(let action), _): return search(list, to: action, in: &value, context)
        default: return apply(toEntire: &value, size: list.bytes, context)
        }
        // The arguments are invalid or select nothing, so the reply is the same for every list.
        var anyList: StoredValue? = StoredValue([CollectionTextCodec.lineFeed], .list)
        return applyToAllElements(of: &anyList, context)
    }

    private func pop(
        _ count: Int, atHead: Bool, from list: inout ChunkedList, in value: inout StoredValue?,
        _ context: Context
    ) -> CommandReply {
        let needed = list.chunks(covering: count, atHead: atHead)
        let bytes = needed.dropLast().reduce(0) { $0 + $1.bytes }
        guard bytes <= ChunkedList.maxLoadSize else { return Self.loadLimitError(bytes) }
        let loaded = value?.availableChunks ?? AvailableChunks()
        let texts = needed.compactMap { $0.text(in: loaded) }
        guard texts.count == needed.count else {
            value?.missingChunks = needed.filter { $0.text(in: loaded) == nil }.map(\.name)
            return .null
        }
        for text in texts { list.inlineChunk(atHead: atHead, text) }
        guard list.hasChunks else {
            list.store(in: &value)
            return apply(to: &value, context)
        }
        var end: StoredValue? = StoredValue(atHead ? list.head : list.tail, .list)
        let reply = apply(to: &end, context)
        if atHead { list.head = end?.bytes ?? [] } else { list.tail = end?.bytes ?? [] }
        list.store(in: &value)
        return reply
    }

    /// Drops the elements outside the range. A chunk is loaded only if the range ends inside it.
    private func trim(
        _ list: inout ChunkedList, to positions: Range<Int>, _ value: inout StoredValue?
    ) -> CommandReply {
        guard !positions.isEmpty else {
            value = nil
            return .ok
        }
        let count = list.count
        for (atHead, dropped) in [
            (true, positions.lowerBound), (false, count - positions.upperBound),
        ] {
            var remaining = list.dropChunks(dropped, atHead: atHead)
            if remaining > 0, let chunk = list.chunk(atHead: atHead) {
                guard let text = chunk.text(in: value?.availableChunks ?? AvailableChunks()) else {
                    value?.missingChunks = [chunk.name]
                    return .null
                }
                list.inlineChunk(atHead: atHead, text)
            }
            remaining = list.dropInline(remaining, atHead: atHead)
            // No chunks remain, so the remaining elements to drop are among those stored inline for
            // the list's other end.
            if remaining > 0 { list.dropFromOppositeEnd(remaining, atHead: atHead) }
        }
        list.store(in: &value)
        return .ok
    }

    /// Returns the elements in a range of indexes, loading only the chunks that overlap it.
    private func range(
        _ positions: Range<Int>, of list: ChunkedList, _ value: inout StoredValue?,
        _ context: Context
    ) -> CommandReply {
        guard !positions.isEmpty else { return .array([]) }
        var text: [UInt8] = []
        var missingChunks: [[UInt8]] = []
        var (start, skipped, bytes) = (0, 0, 0)

        func take(_ elements: Int, _ length: Int, _ lines: () -> [UInt8]?) {
            defer { start += elements }
            guard start + elements > positions.lowerBound else {
                skipped += elements
                return
            }
            guard start < positions.upperBound else { return }
            bytes += length
            if bytes <= ChunkedList.maxLoadSize { text += lines() ?? [] }
        }

        take(CollectionTextCodec.count(list.head), list.head.count) { list.head }
        for chunk in list.chunks {
            take(chunk.elements, chunk.bytes) {
                let lines = chunk.text(in: value?.availableChunks ?? AvailableChunks())
                if lines == nil { missingChunks.append(chunk.name) }
                return lines
            }
        }
        take(CollectionTextCodec.count(list.tail), list.tail.count) { list.tail }
        guard bytes <= ChunkedList.maxLoadSize else { return Self.loadLimitError(bytes) }
        guard missingChunks.isEmpty else {
            value?.missingChunks = missingChunks
            return .null
        }
        let (first, last) = (positions.lowerBound - skipped, positions.upperBound - 1 - skipped)
        var subset: StoredValue? = StoredValue(text, .list)
        let arguments = ["lrange", "\(first)", "\(last)"].map { Array($0.utf8) }
        return AtomicCommand(arguments).apply(to: &subset, context)
    }

    static func loadLimitError(_ bytes: Int) -> CommandReply {
        .error(
            "ERR the command would load \(bytes) bytes of the value, the limit is"
                + " \(ChunkedList.maxLoadSize); nothing was written")
    }
}
