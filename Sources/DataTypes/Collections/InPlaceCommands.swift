import GrepvineDistCore

/// The fast path for common commands on large unchunked collections, which reads or edits only the
/// affected lines. Decoding and re-encoding the entire collection takes about a thousand times as
/// long.
extension AtomicCommand {
    /// Applies the command directly to the collection's text. Returns nil, with no effect, if the
    /// command needs the entire collection to be decoded.
    func apply(toLinesOf value: inout StoredValue?, _ context: Context) -> CommandReply? {
        guard let type = value?.contentType else { return createCollection(&value, context) }
        guard type.isCollection, let definition, definition.collection == type,
            definition.accepts(arguments: arguments.count + 1), let access = definition.elements
        else { return nil }
        if value?.isEdited == true, let reply = edit(&value, access, context) { return reply }
        guard let text = value?.lines, text.last == CollectionTextCodec.lineFeed else { return nil }
        switch type {
        case .list: return applyToList(&value, text, access, context)
        case .sortedSet: return applyToSortedSet(&value, text, access, context)
        case .set where access == .count: return .count(CollectionTextCodec.count(text))
        default: break
        }
        guard let name = singleElement(access) else { return nil }
        let line = CollectionTextCodec.line(of: name, in: text) ?? text.count..<text.count
        return apply(to: line, of: text, in: &value, context)
    }

    /// Applies one command of a batch to a `CollectionEditOverlay`, which records changed elements
    /// without rewriting the collection's text. Returns nil if that is not possible.
    private func edit(
        _ value: inout StoredValue?, _ access: ElementAccess, _ context: Context
    ) -> CommandReply? {
        let perElementCommands =
            singleElement(access).map { [(name: $0, operation: self)] }
            ?? perElementCommands(access)
        // An upper bound on the bytes that the command can add, allowing for escaping and for the
        // decimal form of scores.
        let maxGrowth = 2 * size + 64 * arguments.count
        guard !perElementCommands.isEmpty,
            value?.staysEdited(adding: maxGrowth, within: context.maxValueSize) == true
        else { return nil }
        var last = CommandReply.null
        var sum: Int64 = 0
        for step in perElementCommands {
            let hasElements = value?.edit(step.name) {
                last = step.operation.applyToAllElements(of: &$0, context)
            }
            if case .integer(let number) = last { sum += number }
            guard hasElements == true else {
                value = nil
                break
            }
        }
        return perElementCommands.count > 1 ? .integer(sum) : last
    }

    /// Splits the command into one command per element, whose integer replies are summed. Returns
    /// an empty array if it cannot be split.
    private func perElementCommands(_ access: ElementAccess) -> [(
        name: [UInt8], operation: AtomicCommand
    )] {
        switch access {
        case .each: arguments.dropFirst().map { ($0, AtomicCommand([arguments[0], $0])) }
        case .pairs(countsNew: true) where arguments.count % 2 == 1:
            stride(from: 1, to: arguments.count, by: 2).map {
                (arguments[$0], AtomicCommand([arguments[0], arguments[$0], arguments[$0 + 1]]))
            }
        // ZADD without options.
        case .scores(isIncrement: false)
        where (try? ZAddArguments(arguments)).map({ 1 + 2 * $0.pairs.count }) == arguments.count:
            stride(from: 1, to: arguments.count, by: 2).map {
                (
                    arguments[$0 + 1],
                    AtomicCommand([arguments[0], arguments[$0], arguments[$0 + 1]])
                )
            }
        default: []
        }
    }

    /// Returns the only field or member that the command accesses, or nil if it may access others.
    private func singleElement(_ access: ElementAccess) -> [UInt8]? {
        switch access {
        case .one: arguments[1]
        case .each: arguments.count == 2 ? arguments[1] : nil
        case .pairs(countsNew: true): arguments.count == 3 ? arguments[1] : nil
        // One member and at most one option.
        case .scores: arguments.count <= 4 ? arguments.last : nil
        default: nil
        }
    }

    /// Creates a collection from its first element and stores it as text, so that later commands
    /// can edit its lines without decoding it.
    private func createCollection(_ value: inout StoredValue?, _ context: Context) -> CommandReply?
    {
        switch (definition?.elements, arguments.count) {
        case (.each, 2), (.pairs(countsNew: true), 3), (.scores(isIncrement: false), 3): break
        default: return nil
        }
        let reply = applyToAllElements(of: &value, context)
        value = value.map { StoredValue($0.bytes, $0.contentType) }
        return reply
    }

    /// Runs the command on a collection that consists only of the given lines, and splices the
    /// result back into the text.
    ///
    /// - Parameter arguments: A replacement command, adjusted to those lines.
    func apply(
        to lines: Range<Int>, of text: [UInt8], in value: inout StoredValue?, _ context: Context,
        as arguments: [[UInt8]]? = nil
    ) -> CommandReply? {
        guard let stored = value else { return nil }
        let old = Array(text[lines])
        var subset = old.isEmpty ? nil : StoredValue(old, stored.contentType)
        let reply = (arguments.map { AtomicCommand($0) } ?? self).applyToAllElements(
            of: &subset, context)
        let new = subset?.bytes ?? []
        guard new != old else { return reply }
        guard text.count - old.count + new.count <= context.maxValueSize else { return nil }
        if new.isEmpty, old.count == text.count {
            value = nil
        } else {
            value?.edit { $0.replaceSubrange(lines, with: new) }
        }
        return reply
    }

    private func applyToList(
        _ value: inout StoredValue?, _ text: [UInt8], _ access: ElementAccess, _ context: Context
    ) -> CommandReply? {
        switch access {
        case .count: return .count(CollectionTextCodec.count(text))
        case .push(let isAtHead):
            let new = arguments.dropFirst().map { CollectionElement($0) }
            let lines = CollectionTextCodec.encode(isAtHead ? new.reversed() : new)
            guard text.count + lines.count <= context.maxValueSize else { return nil }
            let count = CollectionTextCodec.count(text) + new.count
            value?.edit { $0.insert(contentsOf: lines, at: isAtHead ? 0 : $0.count) }
            return .count(count)
        case .pop(let atHead): return pop(atHead: atHead, from: &value, text, context)
        case .trim:
            guard let lines = lines(from: 1, of: text) else { return nil }
            if lines.isEmpty {
                value = nil
            } else if lines.count < text.count {
                value?.edit { $0 = Array($0[lines]) }
            }
            return .ok
        case .ranks(isReversed: false):
            guard let lines = lines(from: 1, of: text) else { return nil }
            return apply(
                to: lines, of: text, in: &value, context, as: [arguments[0]] + Self.fullRange)
        default: return nil
        }
    }

    /// The arguments `0 -1`, which select all elements.
    static let fullRange = [Array("0".utf8), Array("-1".utf8)]

    /// Returns the byte range of the elements selected by a start argument and the stop argument
    /// after it.
    ///
    /// - Parameter isReversed: Whether the indexes count from the end.
    func lines(from argumentIndex: Int, of text: [UInt8], isReversed: Bool = false) -> Range<Int>? {
        guard let first = Int64(decimal: arguments[argumentIndex]),
            let last = Int64(decimal: arguments[argumentIndex + 1])
        else { return nil }
        let count = CollectionTextCodec.count(text)
        let positions = Self.clampedRange(first, last, of: count)
        return CollectionTextCodec.lines(
            at: isReversed
                ? count - positions.upperBound..<count - positions.lowerBound : positions,
            in: text)
    }

    /// Pops one element from the head or the tail, or as many as the count argument specifies.
    func pop(
        atHead: Bool, from value: inout StoredValue?, _ text: [UInt8], _ context: Context
    ) -> CommandReply? {
        var count = 1
        if arguments.count > 1 {
            guard arguments.count == 2, let number = Int64(decimal: arguments[1]), number > 0 else {
                return nil
            }
            count = Int(clamping: number)
        }
        let lines =
            atHead
            ? 0..<CollectionTextCodec.end(ofFirst: count, in: text)
            : CollectionTextCodec.start(ofLast: count, in: text)..<text.count
        return apply(to: lines, of: text, in: &value, context)
    }
}
