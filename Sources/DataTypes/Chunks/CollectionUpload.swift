package import GrepvineDistCore

/// The sequence of atomic commands that writes a collection of any size from its text, as
/// `grepvine restore` does (docs/design/data-types.md). The node splits each part into chunks.
///
/// The first part replaces the key. Until the last part has arrived, the key has a short expiry, so
/// that an interrupted upload leaves no partial collection behind.
package struct CollectionUpload: Sendable {
    /// What a part does with its lines.
    enum Action: String {
        case replace, append
        /// Adds members to only one of a sorted set's two indexes. No order of the members is
        /// sequential in both, so a part that wrote both would rewrite nearly every chunk.
        case appendByScore, appendByName
    }

    /// The reply to a part if the collection is not as the previous part left it.
    package static let collectionChanged = CommandReply.status("collection changed")
    /// How long the key of an unfinished upload lives after the latest part.
    package static let timeToLive = Duration.seconds(60)

    /// The maximum number of elements in a part, which bounds the time that the node spends on it.
    private static let maxElementsPerPart = 1 << 17

    private let type: GrepvineContentType
    private let expiry: GrepvineTime?
    private var parts: [(action: Action, text: ArraySlice<UInt8>)]

    /// - Parameter partSize: The size of a part in bytes, which only a single element can exceed.
    package init(_ value: StoredValue, to key: GrepvineKey, partSize: Int) {
        type = value.contentType
        expiry = value.expiry
        let text = value.bytes
        var slices = AtomicCommand.Context.allowsChunks(key) ? Self.split(text, to: partSize) : []
        if slices.count > 1, type == .hash || type == .set {
            // In any other order, each part would rewrite nearly every chunk.
            slices = Self.split(ChunkIndex<NameHashSortKey>.sorted(text), to: partSize)
        }
        parts = [(.replace, slices.first ?? text[...])]
        parts += slices.dropFirst().map { (type == .sortedSet ? .appendByScore : .append, $0) }
        guard slices.count > 1, type == .sortedSet else { return }
        let byName = ChunkIndex<NameHashSortKey>.sorted(Array(text[slices[0].endIndex...]))
        parts += Self.split(byName, to: partSize).map { (.appendByName, $0) }
    }

    package var partCount: Int { parts.count }

    /// Returns the command for a part. Its reply is an integer if it succeeds.
    ///
    /// - Parameter checkpoint: The reply to the previous part; ignored for the first.
    package func command(forPart index: Int, after checkpoint: Int64) -> AtomicCommand {
        let expiry = index + 1 < parts.count ? "unfinished" : expiry.map { "\($0.milliseconds)" }
        let header = [
            parts[index].action.rawValue, "\(type.rawValue)", "\(checkpoint)",
            expiry ?? "",
        ]
        return AtomicCommand(
            .upload, operands: header.map { Array($0.utf8) } + [Array(parts[index].text)])
    }

    private static func split(_ text: [UInt8], to size: Int) -> [ArraySlice<UInt8>] {
        var slices: [ArraySlice<UInt8>] = []
        var start = 0
        var elements = 0
        for line in CollectionTextCodec.lineRanges(in: text) {
            if elements > 0, line.upperBound - start > size || elements == maxElementsPerPart {
                slices.append(text[start..<line.lowerBound])
                start = line.lowerBound
                elements = 0
            }
            elements += 1
        }
        return slices + [text[start...]]
    }
}

extension AtomicCommand {
    /// Applies one part of a `CollectionUpload`: `ACTION TYPE CHECKPOINT EXPIRY TEXT`.
    static let uploadHandler: Handler = { (value, arguments, context) throws(CommandFailure) in
        let text = try arguments.copy(5)
        let type = GrepvineContentType(rawValue: UInt8(clamping: try arguments.integer(2)))
        guard [.list, .hash, .set, .sortedSet, .stream].contains(type),
            text.last == CollectionTextCodec.lineFeed,
            let action = CollectionUpload.Action(
                rawValue: String(decoding: try arguments[1], as: UTF8.self))
        else { throw .syntax }
        try StoredValue.checkElements(in: text, context)
        if action == .replace {
            value = StoredValue(text, type)
        } else {
            // Appending can create chunks, whose keys are longer than the collection's.
            guard context.allowsChunks else {
                throw .error("ERR the key is too long for an upload in parts")
            }
            guard let old = value, old.contentType.unchunked == type,
                old.uploadCheckpoint == (try arguments.count(3))
            else { return CollectionUpload.collectionChanged }
            value = try old.appending(text, action, context)
        }
        switch try arguments.option(4) {
        case "": value?.expiry = nil
        case "UNFINISHED": value?.expiry = context.now + CollectionUpload.timeToLive
        default: value?.expiry = GrepvineTime(milliseconds: try arguments.integer(4))
        }
        let checkpoint = value?.uploadCheckpoint ?? 0
        if let expiry = value?.expiry, expiry <= context.now { value = nil }
        return .count(checkpoint)
    }
}

extension StoredValue {
    /// A number that every part of an upload increases, and that splitting the collection into
    /// chunks does not change. Nil if no part can be appended to the value.
    fileprivate var uploadCheckpoint: Int? {
        switch parsedForm(.inspection) {
        case .list(let list): return list.count
        case .table(let table):
            let isInBoth = table.type == .sortedSet && !table.isChunked
            return table.byName.elements + table.byScore.elements * (isInBoth ? 2 : 1)
        // A part is appended to the root record's text, which lacks the unstored chunks.
        case .stream(let stream) where !stream.chunkIndexes.contains(where: \.hasNewChunks):
            return stream.groups.reduce(stream.count) { $0 + 1 + $1.pending.count }
        default: return nil
        }
    }

    fileprivate func appending(
        _ text: [UInt8], _ action: CollectionUpload.Action, _ command: AtomicCommand.Context
    ) throws(CommandFailure) -> StoredValue? {
        guard (action == .append) == (contentType.unchunked != .sortedSet) else { throw .syntax }
        var value: StoredValue? = self
        var context = AtomicCommand.Context.inspection
        context.chunkSize = command.chunkSize
        switch contentType.unchunked {
        case .stream: return StoredValue(bytes + text, contentType)
        case .list:
            var list = try ListValue(self, context)
            try list.push(lines: text, atHead: false)
            list.store(in: &value)
        default:
            var table = try TableValue(self, contentType.unchunked, context)
            try table.append(text, byScore: action == .appendByScore)
            table.store(in: &value)
        }
        return value
    }
}
