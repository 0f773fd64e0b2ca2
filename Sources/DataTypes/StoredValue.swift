package import GrepvineDistCore

/// What a key holds at one moment, as operations see it.
///
/// A collection is text, which each operation reads and writes as a whole. Several operations on
/// one key read it once (`unfold`) and write it once, when somebody asks for its bytes.
package struct StoredValue: Sendable {
    package private(set) var contentType: ContentType
    package var expiry: WallTime?
    /// Nil when a collection was changed since. One of both is always there.
    private var text: [UInt8]?
    private(set) var parts: Parts?
    /// What the text of a list that grows has at most, in bytes; nil when that is not known.
    private var mostBytes: Int?
    /// Texts of the pieces read so far, by name. A piece that is gone has an empty text.
    package var texts: [[UInt8]: [UInt8]] = [:]
    /// Pieces that the last operation needs. It is to be done again once they are in `texts`.
    package var wanted: [[UInt8]] = []

    /// Several operations are done to a value, and some need pieces: those of all of them are read
    /// together.
    package struct Wants {
        private let before: StoredValue?
        private var names: [[UInt8]] = []

        package init(_ value: StoredValue?) { before = value }

        /// What the last operation needs.
        package mutating func take(from value: inout StoredValue?) {
            guard let more = value?.wanted, !more.isEmpty else { return }
            names += more
            value?.wanted = []
        }

        /// True when something is needed. Then nothing has happened, and all of them are to be done
        /// anew.
        package func undo(_ value: inout StoredValue?) -> Bool {
            guard !names.isEmpty else { return false }
            value = before
            value?.wanted = Array(Set(names)).sorted { $0.lexicographicallyPrecedes($1) }
            return true
        }
    }

    enum Parts: Hashable, Sendable {
        case elements([Element])
        /// In their order.
        case members([Scored])
        case stream(StreamValue)
        case edited(EditedLines)
        case table(LongTable)

        var encoded: [UInt8] {
            switch self {
            case .elements(let elements): CollectionText.encode(elements)
            case .members(let members): CollectionText.encode(members.map(\.element))
            case .stream(let stream): stream.text
            case .edited(let lines): lines.encoded
            case .table(let table): table.text
            }
        }

        /// Upper bound on the bytes of the collection's text, even if everything in it is escaped.
        var mostBytes: Int {
            switch self {
            case .elements(let elements): elements.reduce(0) { $0 + $1.mostBytes }
            case .members(let members): members.reduce(0) { $0 + 2 * $1.member.count + 32 }
            case .stream(let stream): stream.mostBytes
            case .edited(let lines): lines.mostBytes
            case .table(let table): table.text.count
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

    init(_ parts: Parts, _ contentType: ContentType, expiry: WallTime?) {
        self.parts = parts
        self.contentType = contentType
        self.expiry = expiry
    }

    package var bytes: [UInt8] {
        get { text ?? parts?.encoded ?? [] }
        set { (text, parts, mostBytes) = (newValue, nil, nil) }
    }

    /// Writes its text, for those who ask for it several times.
    package mutating func settle() {
        if text == nil { text = parts?.encoded }
    }

    /// The text of a collection that was not read into parts; nil for anything else.
    var lines: [UInt8]? {
        parts == nil && contentType.isCollection && !contentType.hasPieces ? text : nil
    }

    /// Changes that text.
    mutating func edit(_ change: (inout [UInt8]) -> Void) {
        var lines = text.take() ?? []
        change(&lines)
        text = lines
    }

    /// Adds to a list that was read already, and copies none of what it has: a pipeline that fills
    /// a queue would take as long for each element as for the whole queue.
    ///
    /// - Returns: how many elements there are now; nil when nothing was done, because it is no such
    ///   list or might become longer than the limit.
    mutating func push(_ new: [Element], atHead: Bool, within limit: Int) -> Int? {
        guard contentType == .list, case .elements(var elements)? = parts else { return nil }
        let most = (mostBytes ?? parts?.mostBytes ?? 0) + Parts.elements(new).mostBytes
        guard most <= limit else { return nil }
        // Held once, so that it grows where it is.
        parts = nil
        if atHead { elements.insert(contentsOf: new.reversed(), at: 0) } else { elements += new }
        (text, parts, mostBytes) = (nil, .elements(elements), most)
        return elements.count
    }

    /// So many operations follow. Few change a long collection fastest as text.
    package mutating func prepare(forOperations count: Int) {
        guard count > 16, let text = lines else { return }
        switch contentType {
        case .hash, .set, .sortedSet:
            guard text.count > Self.longText else { return }
            parts = .edited(EditedLines(text, isByScore: contentType == .sortedSet))
            self.text = nil
        default: unfold()
        }
    }

    /// In bytes. What is shorter is read in some microseconds.
    private static let longText = 16 << 10

    /// Some elements of its text have changed, and others may.
    var isEdited: Bool { if case .edited? = parts { true } else { false } }

    /// Whether its text cannot become longer than the limit. Otherwise it is plain text again.
    ///
    /// - Parameter bytes: that an operation may add.
    mutating func staysEdited(adding bytes: Int, within limit: Int) -> Bool {
        guard case .edited(let lines)? = parts else { return false }
        if lines.mostBytes + bytes <= limit { return true }
        self.bytes = lines.encoded
        return false
    }

    /// Does something to one element, as if there were no others. False when nothing is left.
    mutating func edit(_ name: [UInt8], _ change: (inout StoredValue?) -> Void) -> Bool {
        guard case .edited(var lines)? = parts else { return true }
        // Held once, so that it changes where it is.
        parts = nil
        lines.change(name) { element in
            var part = element.map { StoredValue(.elements([$0]), contentType, expiry: nil) }
            change(&part)
            element = part.flatMap { CollectionText.decode($0.bytes).first }
        }
        parts = .edited(lines)
        return !lines.isEmpty
    }

    /// Reads a collection, for operations that follow.
    package mutating func unfold() {
        guard parts == nil, contentType.isCollection,
            !contentType.hasPieces || contentType == .longStream
        else { return }
        switch contentType {
        case .sortedSet: parts = (try? Operation.members(self)).map { .members($0) }
        case .stream, .longStream: parts = (try? StreamValue(self)).map { .stream($0) }
        default: parts = .elements(CollectionText.decode(bytes))
        }
    }

    /// Whether it has more than so many bytes, without writing its text if that can be avoided.
    func isLonger(than limit: Int) -> Bool {
        if text == nil, let most = mostBytes ?? parts?.mostBytes, most <= limit { return false }
        return bytes.count > limit
    }
}

extension StoredValue: Hashable {
    package static func == (left: Self, right: Self) -> Bool {
        guard left.contentType == right.contentType, left.expiry == right.expiry else {
            return false
        }
        if let one = left.text, let other = right.text { return one == other }
        if let one = left.parts, let other = right.parts { return one == other }
        return left.bytes == right.bytes
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(contentType)
        hasher.combine(bytes)
    }
}
