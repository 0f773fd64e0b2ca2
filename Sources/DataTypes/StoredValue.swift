package import GrepvineDistCore

/// The value of a key as commands see it, with its content type and expiry.
///
/// A collection is stored as text. Commands change its parsed form in place, which is encoded again
/// only when its bytes are needed.
package struct StoredValue: Sendable {
    /// The form of a collection on which commands work, or the length of a string without its bytes.
    indirect enum ParsedForm: Sendable {
        case list(ListValue)
        case table(TableValue)
        case stream(StreamValue)
        case omitted(length: Int)
    }

    package var expiry: GrepvineTime? { didSet { if expiry != oldValue { stamp = 0 } } }
    package private(set) var contentType: GrepvineContentType
    /// The `Record.stamp` of a computed string. Every change of the value removes it.
    package var stamp: UInt64 = 0
    /// The encoded value, or nil if `parsed` was modified after encoding.
    private var text: [UInt8]?
    /// Only a command that is running may leave both this and `text` nil.
    var parsed: ParsedForm?
    /// The source of the collection's stored chunks.
    package var chunks: ChunkCache?

    package init(
        _ bytes: [UInt8], _ contentType: GrepvineContentType = .bytes, expiry: GrepvineTime? = nil
    ) {
        text = bytes
        self.contentType = contentType
        self.expiry = expiry
    }

    /// Creates a string whose bytes are not here. Only commands with the trait `headerOnly` can
    /// run on it.
    package init(omitting length: Int, _ contentType: GrepvineContentType, expiry: GrepvineTime?) {
        parsed = .omitted(length: length)
        self.contentType = contentType
        self.expiry = expiry
    }

    /// Creates a collection, or returns nil if it would be empty. The members of a sorted set must
    /// be in score order.
    init?(elements: [CollectionElement], _ type: GrepvineContentType) {
        guard !elements.isEmpty else { return nil }
        self.init(CollectionTextCodec.encode(elements), type)
    }

    /// Creates a sorted set from distinct members, or returns nil if it would be empty.
    init?(members: [ScoredMember]) {
        self.init(elements: members.sorted(by: <).map { $0.element }, .sortedSet)
    }

    fileprivate init(_ parsed: ParsedForm, _ type: GrepvineContentType, replacing old: StoredValue?)
    {
        self.parsed = parsed
        contentType = type
        expiry = old?.expiry
        chunks = old?.chunks
    }

    /// The length of a string whose bytes are not here; nil for any other value.
    package var omittedLength: Int? {
        guard text == nil, case .omitted(let length) = parsed else { return nil }
        return length
    }

    /// The encoded value, which must not be omitted.
    package var bytes: [UInt8] {
        get { text ?? encoded }
        set {
            text = newValue
            parsed = nil
            stamp = 0
        }
    }

    private var encoded: [UInt8] {
        switch parsed {
        case .list(let list) where contentType.isChunked: ListValue.Root(list.index).text
        case .list(let list): list.index.onlyText(nil) ?? []
        case .table(let table): table.isChunked ? table.root : table.onlyText ?? []
        case .stream(let stream): stream.text
        case .omitted: invariantFailure("a command that needs only a header has read the bytes")
        case nil: preconditionFailure("a command has not stored its \(contentType.redisName)")
        }
    }

    /// Makes a JSON document plain bytes, for an edit after which it may not be JSON.
    mutating func dropJSONType() {
        if contentType == .json {
            contentType = .bytes
            stamp = 0
        }
    }

    /// Encodes the parsed form once, so that repeated reads of `bytes` are cheap.
    package mutating func cacheEncoding() {
        if text == nil, omittedLength == nil { text = encoded }
    }

    /// Parses a collection once for the commands that follow. They report a corrupt one.
    package mutating func parse(_ context: AtomicCommand.Context) {
        guard parsed == nil, contentType.isCollection else { return }
        parsed = parsedForm(context)
    }

    /// - Parameter isForSize: Whether only the numbers of elements and bytes are needed.
    func parsedForm(_ context: AtomicCommand.Context, isForSize: Bool = false) -> ParsedForm? {
        switch contentType.unchunked {
        case .list: (try? ListValue(self, context)).map { .list($0) }
        case .stream: (try? StreamValue(self, readsGroups: !isForSize)).map { .stream($0) }
        case .hash, .set, .sortedSet:
            (try? TableValue(self, contentType.unchunked, context)).map { .table($0) }
        default: nil
        }
    }

    /// Upper bound on the size of `bytes`, which avoids encoding a collection where possible.
    package var sizeBound: Int {
        if let text { return text.count }
        return switch parsed {
        case .list(let list) where !contentType.isChunked: list.index.bytes
        case .table(let table) where !table.isChunked: table.bytes
        case .stream(let stream): stream.maxEncodedSize
        case .omitted(let length): length
        default: encoded.count
        }
    }
}

extension StoredValue? {
    /// Replaces the contents of a collection, and keeps its expiry and its source of chunks.
    mutating func replace(with parsed: StoredValue.ParsedForm?, _ type: GrepvineContentType) {
        self = parsed.map { StoredValue($0, type, replacing: self) }
    }
}

extension StoredValue: Equatable {
    /// Two chunked collections with the same elements can be unequal.
    package static func == (left: Self, right: Self) -> Bool {
        guard left.contentType == right.contentType, left.expiry == right.expiry,
            left.stamp == right.stamp
        else {
            return false
        }
        if left.omittedLength != nil || right.omittedLength != nil {
            return left.omittedLength == right.omittedLength
        }
        // The text of a root record lacks the contents of unstored chunks.
        if left.contentType.isChunked, left.text == nil || right.text == nil {
            switch (left.parsed, right.parsed) {
            case (.list(let one), .list(let other)): return one.index == other.index
            case (.table(let one), .table(let other)):
                return one.byName == other.byName && one.byScore == other.byScore
            case (.stream(let one), .stream(let other)): return one == other
            default: break
            }
        }
        return left.bytes.hasSameBytes(as: right.bytes)
    }
}
