package import GrepvineDistCore

/// The value of a key as commands see it, with its content type and expiry.
///
/// A collection is stored as text. A batch of commands on one key parses it once (`parse`), and it
/// is encoded again only when its bytes are needed.
package struct StoredValue: Sendable {
    package private(set) var contentType: ContentType
    package var expiry: WallTime?
    /// The encoded value, or nil if `parsed` was modified after encoding. At least one of `text`
    /// and `parsed` is set.
    private var text: [UInt8]?
    private(set) var parsed: ParsedForm?
    /// Upper bound on the encoded size of a list that is being pushed to, in bytes. Nil if unknown.
    private var maxEncodedSize: Int?
    var availableChunks = AvailableChunks()
    /// The chunks that the last command needs. The command must be retried once they are in
    /// `loadedChunks`.
    package var missingChunks: [[UInt8]] = []

    /// The contents of the chunks loaded so far, by name. A chunk that no longer exists is empty.
    package var loadedChunks: [[UInt8]: [UInt8]] {
        get { availableChunks.loaded }
        set { availableChunks.loaded = newValue }
    }

    /// The source of the chunks that are not in `loadedChunks`, if this node has one.
    package var localChunks: LocalChunkReader? {
        get { availableChunks.local }
        set { availableChunks.local = newValue }
    }

    /// Collects the missing chunks of a batch of commands on one value, so that they can be loaded
    /// together.
    package struct MissingChunkCollector {
        private let before: StoredValue?
        private var names: [[UInt8]] = []

        package init(_ value: StoredValue?) { before = value }

        /// Moves the names of the chunks that the last command needed but that were not loaded from
        /// `value` into this collector.
        ///
        /// It also restores the loaded chunks, which a script drops. The next command would
        /// otherwise report them as missing in every attempt.
        package mutating func collect(from value: inout StoredValue?) {
            if let loaded = before?.loadedChunks, !loaded.isEmpty { value?.loadedChunks = loaded }
            guard let more = value?.missingChunks, !more.isEmpty else { return }
            names += more
            value?.missingChunks = []
        }

        /// If any chunk is missing, restores the original value, lists the missing chunks in it and
        /// returns true. The entire batch must then be retried.
        package func rollBackIfNeeded(_ value: inout StoredValue?) -> Bool {
            guard !names.isEmpty else { return false }
            value = before
            value?.missingChunks = Array(Set(names)).sorted { $0.lexicographicallyPrecedes($1) }
            return true
        }
    }

    /// The decoded form of a collection.
    enum ParsedForm: Hashable, Sendable {
        case elements([CollectionElement])
        /// The members of a sorted set, in score order.
        case members([ScoredMember])
        case stream(StreamValue)
        case edited(CollectionEditOverlay)
        case table(ChunkedTable)
        case list(ChunkedList)

        var encoded: [UInt8] {
            switch self {
            case .elements(let elements): CollectionTextCodec.encode(elements)
            case .members(let members): CollectionTextCodec.encode(members: members)
            case .stream(let stream): stream.text
            case .edited(let lines): lines.encoded
            case .table(let table): table.text
            case .list(let list): list.text
            }
        }

        /// Upper bound on the encoded size in bytes, assuming that every byte is escaped.
        var maxEncodedSize: Int {
            switch self {
            case .elements(let elements): elements.reduce(0) { $0 + $1.maxEncodedSize }
            case .members(let members): members.reduce(0) { $0 + 2 * $1.member.count + 32 }
            case .stream(let stream): stream.maxEncodedSize
            case .edited(let lines): lines.maxEncodedSize
            case .table(let table): table.text.count
            case .list(let list): list.text.count
            }
        }
    }

    package init(
        _ bytes: [UInt8], _ contentType: ContentType = .bytes, expiry: WallTime? = nil
    ) {
        text = bytes
        self.contentType = contentType
        self.expiry = expiry
    }

    init(_ parsed: ParsedForm, _ contentType: ContentType, expiry: WallTime?) {
        self.parsed = parsed
        self.contentType = contentType
        self.expiry = expiry
    }

    package var bytes: [UInt8] {
        get { text ?? parsed?.encoded ?? [] }
        set { (text, parsed, maxEncodedSize) = (newValue, nil, nil) }
    }

    /// Makes a JSON document plain bytes, for an edit after which it may not be JSON.
    mutating func dropJSONType() {
        if contentType == .json { contentType = .bytes }
    }

    /// Replaces the contents, and keeps the type, the expiry and the available chunks.
    mutating func replace(with form: ParsedForm) {
        (text, parsed, maxEncodedSize) = (nil, form, nil)
    }

    /// Encodes the parsed form once, so that repeated reads of `bytes` are cheap.
    package mutating func cacheEncoding() {
        if text == nil { text = parsed?.encoded }
    }

    /// The text of an unchunked collection that has not been parsed; nil for any other value.
    var lines: [UInt8]? {
        parsed == nil && contentType.isCollection && !contentType.isChunked ? text : nil
    }

    /// Modifies the collection's text in place.
    mutating func edit(_ change: (inout [UInt8]) -> Void) {
        var lines = text.take() ?? []
        change(&lines)
        text = lines
    }

    /// Pushes elements onto a parsed list without copying it. Otherwise each push in a pipeline
    /// would take time proportional to the list's length.
    ///
    /// - Returns: The new length, or nil if nothing was pushed because the value is not a parsed
    ///   list or might exceed `limit` bytes.
    mutating func push(_ new: [CollectionElement], atHead: Bool, within limit: Int) -> Int? {
        guard contentType == .list, case .elements(var elements)? = parsed else { return nil }
        let sizeBound =
            (maxEncodedSize ?? parsed?.maxEncodedSize ?? 0)
            + ParsedForm.elements(new).maxEncodedSize
        guard sizeBound <= limit else { return nil }
        // Drop the second reference to the array to avoid a copy on write.
        parsed = nil
        if atHead { elements.insert(contentsOf: new.reversed(), at: 0) } else { elements += new }
        (text, parsed, maxEncodedSize) = (nil, .elements(elements), sizeBound)
        return elements.count
    }

    /// Chooses the representation for a batch of `count` commands. For a small batch, editing the
    /// text in place is fastest.
    package mutating func prepare(forCommands count: Int) {
        if contentType.isChunked { return parse() }
        guard count > 16, let text = lines else { return }
        switch contentType {
        case .hash, .set, .sortedSet:
            guard text.count > Self.editThreshold else { return }
            parsed = .edited(CollectionEditOverlay(text, isByScore: contentType == .sortedSet))
            self.text = nil
        default: parse()
        }
    }

    /// The collection size in bytes above which a batch of commands records its changes in an
    /// `CollectionEditOverlay` overlay. Smaller collections are read in microseconds.
    private static let editThreshold = 16 << 10

    /// Whether the value is held as a `CollectionEditOverlay`.
    var isEdited: Bool { if case .edited? = parsed { true } else { false } }

    /// Returns whether the collection can remain a `CollectionEditOverlay` (text plus pending
    /// edits), which requires that it cannot grow past `limit` bytes. If not, converts it back to
    /// plain text.
    ///
    /// - Parameter bytes: The maximum number of bytes that the next command can add.
    mutating func staysEdited(adding bytes: Int, within limit: Int) -> Bool {
        guard case .edited(let lines)? = parsed else { return false }
        if lines.maxEncodedSize + bytes <= limit { return true }
        self.bytes = lines.encoded
        return false
    }

    /// Applies `change` to a collection that holds only the named element, and records the result.
    /// Returns false if the entire collection is now empty.
    mutating func edit(_ name: [UInt8], _ change: (inout StoredValue?) -> Void) -> Bool {
        guard case .edited(var lines)? = parsed else { return true }
        // Drop the second reference to avoid a copy on write.
        parsed = nil
        lines.change(name) { element in
            var part = element.map { StoredValue(.elements([$0]), contentType, expiry: nil) }
            change(&part)
            element = part.flatMap { CollectionTextCodec.decode($0.bytes).first }
        }
        parsed = .edited(lines)
        return !lines.isEmpty
    }

    /// Parses a collection once for the commands that follow.
    package mutating func parse() {
        guard parsed == nil, contentType.isCollection else { return }
        switch contentType {
        case .chunkedList: parsed = ChunkedList(of: self).map { .list($0) }
        case .chunkedHash, .chunkedSet, .chunkedSortedSet:
            parsed = ChunkedTable(of: self).map { .table($0) }
        case .sortedSet: parsed = (try? AtomicCommand.members(self)).map { .members($0) }
        case .stream, .chunkedStream: parsed = (try? StreamValue(self)).map { .stream($0) }
        default: parsed = .elements(CollectionTextCodec.decode(bytes))
        }
    }

    /// Upper bound on the size of `bytes`, which avoids encoding the value where possible.
    package var sizeBound: Int { text?.count ?? maxEncodedSize ?? parsed?.maxEncodedSize ?? 0 }

    /// The size of `bytes` or, for a parsed collection, about that size without escapes.
    var estimatedSize: Int { text?.count ?? sizeBound / 2 }

    /// Returns whether the encoded value exceeds `limit` bytes, avoiding encoding it where
    /// possible.
    func isLarger(than limit: Int) -> Bool {
        sizeBound > limit && bytes.count > limit
    }
}

extension StoredValue: Hashable {
    package static func == (left: Self, right: Self) -> Bool {
        guard left.contentType == right.contentType, left.expiry == right.expiry else {
            return false
        }
        if let one = left.text, let other = right.text { return one.hasSameBytes(as: other) }
        if let one = left.parsed, let other = right.parsed { return one == other }
        return left.bytes.hasSameBytes(as: right.bytes)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(contentType)
        hasher.combine(bytes)
    }
}
