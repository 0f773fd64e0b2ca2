package import GrepvineDistCore

/// Elements of one collection that a search has selected, each with a digest of the text that has
/// matched. An element is removed only while it has that text, so writes to other elements do not
/// interfere (docs/design/jobs.md).
struct ElementRemoval {
    /// The unchunked type of the collection.
    let type: GrepvineContentType
    /// For a list, the name of the chunk that held the elements; empty if the root did.
    let chunk: [UInt8]
    /// Each member, field or entry ID with the digest as its value. List elements have no name.
    var elements: [CollectionElement] = []

    /// In place of a `chunk`, marks a removal that only counts the matching consumer groups of a
    /// stream. It changes nothing, because their pending entries may be anybody's.
    static let groupMarker = StreamValue.groupLine

    private typealias Codec = CollectionTextCodec

    init(_ type: GrepvineContentType, chunk: [UInt8] = []) {
        self.type = type
        self.chunk = chunk
    }

    init(decoding bytes: ArraySlice<UInt8>) throws(CommandFailure) {
        let lines = Codec.decode(Array(bytes))
        guard let header = lines.first, header.name.count == 1 else { throw .syntax }
        type = GrepvineContentType(rawValue: header.name[0])
        chunk = header.value ?? []
        elements = Array(lines.dropFirst())
    }

    var encoded: [UInt8] { Codec.encode([CollectionElement([type.rawValue], chunk)] + elements) }

    /// Returns the digest of an element's text in `DecodedElements`.
    static func digest(of text: [UInt8]) -> [UInt8] {
        let hash = SipHash.hash(text, .zero)
        var digest = ByteWriter(capacity: 16)
        digest.write(hash.low, hash.high)
        return digest.bytes
    }

    private func digest(ofLine line: [UInt8]) -> [UInt8]? {
        let decoded = DecodedElements(line, of: type)
        return decoded.elements.first.map { Self.digest(of: Array(decoded.text[$0.range])) }
    }

    func apply(to value: inout StoredValue?, _ context: AtomicCommand.Context)
        throws(CommandFailure) -> ChangeOutcome
    {
        guard value?.contentType.unchunked == type else { return ChangeOutcome(isGone: true) }
        switch type {
        case .list: return try removeFromList(&value, context)
        case .stream where chunk == Self.groupMarker: return ChangeOutcome()
        case .stream: return try removeFromStream(&value, context)
        case .hash: return try removeFromTable(&value, by: "hdel", context)
        case .set: return try removeFromTable(&value, by: "srem", context)
        case .sortedSet: return try removeFromTable(&value, by: "zrem", context)
        default: throw .syntax
        }
    }

    /// Returns the lines that the elements of a hash, set or sorted set have now.
    func currentLines(in value: StoredValue?, _ context: AtomicCommand.Context)
        throws(CommandFailure) -> [UInt8]
    {
        let table = try TableValue(value, type, context)
        return Codec.encode(try table.elements(named: elements.map(\.name)).compactMap(\.self))
    }

    private func removeFromTable(
        _ value: inout StoredValue?, by command: String, _ context: AtomicCommand.Context
    ) throws(CommandFailure) -> ChangeOutcome {
        let table = try TableValue(value, type, context)
        let found = try table.elements(named: elements.map(\.name))
        var outcome = ChangeOutcome(isGone: found.contains(nil))
        var names: [[UInt8]] = []
        for case (let selected, let current?) in zip(elements, found) {
            if digest(ofLine: Codec.line(current)) == selected.value {
                names.append(selected.name)
            } else {
                outcome.isChanged = true
            }
        }
        let limit = DocumentSelection.maxFieldsOfDocument
        outcome.hasShrunkHash =
            type == .hash && table.count > limit && table.count - names.count <= limit
        outcome.applied = try Self.run(command, names, on: &value, context)
        return outcome
    }

    private func removeFromStream(_ value: inout StoredValue?, _ context: AtomicCommand.Context)
        throws(CommandFailure) -> ChangeOutcome
    {
        let stream = try StreamValue(value)
        let selected: [(id: StreamID, element: CollectionElement)] =
            elements
            .compactMap { element in StreamID(element.name).map { ($0, element) } }
            .sorted { $0.id < $1.id }
        var ids: [[UInt8]] = []
        for ((_, element), entry) in zip(selected, try stream.entries(withIDs: selected.map(\.id)))
        {
            // An ID has other fields only in a stream that has replaced the searched one.
            if let entry, digest(ofLine: entry.line) == element.value { ids.append(element.name) }
        }
        let removed = try Self.run("xdel", ids, on: &value, context)
        return ChangeOutcome(applied: removed, isGone: ids.count < elements.count)
    }

    private func removeFromList(_ value: inout StoredValue?, _ context: AtomicCommand.Context)
        throws(CommandFailure) -> ChangeOutcome
    {
        let digests = Set(elements.compactMap(\.value))
        let command = AtomicCommand(.removeListElements, operands: [chunk] + Array(digests))
        let reply = try Self.listRemoval.apply(
            CommandArguments(command.arguments), to: &value, context)
        // The reply has the digest of each removed element.
        var missing = digests
        for case .bytes(let digest) in reply.elements { missing.remove(digest) }
        return ChangeOutcome(applied: reply.elements.count, isGone: !missing.isEmpty)
    }

    /// Runs a Redis command, which has the keyspace events of the removal, and returns its count.
    private static func run(
        _ name: String, _ operands: [[UInt8]], on value: inout StoredValue?,
        _ context: AtomicCommand.Context
    ) throws(CommandFailure) -> Int {
        guard !operands.isEmpty else { return 0 }
        let command = AtomicCommand([Array(name.utf8)] + operands)
        let reply = try command.definition?.apply(
            CommandArguments(command.arguments), to: &value, context)
        guard case .integer(let count)? = reply else { throw .syntax }
        return Int(count)
    }

    /// Like LREM, but for digests, and without reading the whole list.
    static let listRemoval = CommandDefinition.operation(
        .removeListElements, traits: [.removes, .editsInPlace]
    ) { (value, arguments, context) throws(CommandFailure) in
        let digests = Set(arguments.copies(from: 2))
        var removed: [CommandReply] = []
        var list = try ListValue(taking: &value, context)
        defer { list.store(in: &value) }
        try list.removeElements(near: arguments.copy(1)) { element in
            let digest = ElementRemoval.digest(of: element)
            guard digests.contains(digest) else { return false }
            removed.append(.bytes(digest))
            return true
        }
        return .array(removed)
    }
}

extension AtomicCommand {
    /// Creates the command for one of the removals of a `DocumentSelection`. Its reply is a
    /// `ChangeOutcome`.
    package init(removing removal: [UInt8]) {
        self.init(.removeElements, operands: [removal])
    }

    static let elementRemoval = CommandDefinition.operation(
        .removeElements, traits: [.removes, .editsInPlace]
    ) { (value, arguments, context) throws(CommandFailure) in
        try ElementRemoval(decoding: arguments[1]).apply(to: &value, context).reply
    }
}
