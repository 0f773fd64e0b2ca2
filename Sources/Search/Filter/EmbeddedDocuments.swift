import GrepvineDistCore
import GrepvineDocuments

/// The contents of the strings of one document. Their documents are decoded on demand, within one
/// limit, and the nodes of those are valid as long as this object lives.
@safe final class EmbeddedDocuments {
    /// The strings that a path may step into.
    enum Scope {
        case none
        /// Strings whose content is JSON.
        case json
        /// Also strings whose content is base64, compressed or serialized.
        case encoded
    }

    /// The content of a string that a path steps into.
    enum Content {
        /// Only the string itself.
        case text
        /// An object or array, or the scalar that a serializer has written into a field.
        case document(JSONNode)
        /// The object or array for which a `"[Circular]"` stands; nil if no path leads to that.
        case reference(JSONNode?)
        /// Bytes that are neither text nor decoded, a damaged stream, or data beyond a limit.
        case unread
        /// Text that begins like an object or array, but is not JSON. See `ContainerShape.hasName`.
        case malformed(hasName: Bool)
    }

    /// The maximum number of strings within each other. The index removes as many levels of
    /// escapes, and one for the innermost document's own.
    static let maxDepth = 3
    /// The limit on `size`, and the bookkeeping for a string that counts towards it.
    private static let maxBytes = 2 * DecodedValue.maxBytes
    private static let bytesPerString = 128

    private let root: JSONNode
    private let scope: Scope
    private let kind: DocumentKind
    private var known: [JSONNode: Content] = [:]
    /// The strings of base64 that stand for the bytes of a serialized value.
    private var binary: Set<JSONNode> = []
    /// The strings in which objects have encoded themselves.
    private var opaque: Set<JSONNode> = []
    private var references: [JSONNode: JSONNode?] = [:]
    /// The decoded texts, which this object owns.
    private var texts: [UnsafeMutableRawBufferPointer] = unsafe []
    /// The number of bytes that decoding has produced.
    private(set) var size = 0
    /// Whether the index and the prefilters know that the document has encoded strings.
    private lazy var isKnownAsEncoded = unsafe kind.hasEncodedStrings(in: root.bytes)

    init(in root: JSONNode, _ kind: DocumentKind, scope: Scope) {
        self.root = root
        self.kind = kind
        self.scope = scope
        annotate(root, kind)
    }

    deinit { for index in unsafe texts.indices { unsafe texts[index].deallocate() } }

    private func annotate(_ document: JSONNode, _ kind: DocumentKind) {
        guard case .serialized(let annotations) = kind else { return }
        for range in annotations.binary {
            binary.insert(document.part(range.lowerBound - 1..<range.upperBound + 1))
        }
        for offset in annotations.opaque { opaque.insert(document.part(offset..<offset + 1)) }
        for reference in annotations.references {
            let marker = document.part(reference.offset..<reference.offset + 1)
            references[marker] = .some(reference.target.map(document.part))
        }
    }

    /// Returns false if a string certainly holds no document, not even a malformed one. Nothing is
    /// decompressed.
    ///
    /// - Parameter mayBeEncoded: Whether to consider other documents than JSON.
    @Sendable static func mayExist(in string: JSONNode, mayBeEncoded: Bool) -> Bool {
        // JSON begins with a bracket, whitespace or a byte order mark, which may be escaped.
        let first = unsafe string.bytes[1]
        guard mayBeEncoded || first == 0xef || "{[ \\".utf8.contains(first) else { return false }
        var buffer = [UInt8]()
        var mayExist = false
        unsafe string.withText(buffer: &buffer) { text in
            let shape = unsafe ContainerShape(text)
            mayExist =
                unsafe shape.isEnclosed || shape.hasName
                || mayBeEncoded && (shape.isOpened || ValueForms.mayBeWrapped(text))
        }
        return mayExist
    }

    func isReference(_ node: JSONNode) -> Bool { !references.isEmpty && references[node] != nil }

    /// Returns whether a string is bytes that are not text, and that hold no document.
    func isUnreadBinary(_ node: JSONNode) -> Bool {
        guard node.isString, isBinary(node) else { return false }
        if case .document = content(of: node) { return false }
        return true
    }

    private func isBinary(_ string: JSONNode) -> Bool {
        guard isField(string) else { return !binary.isEmpty && binary.contains(string) }
        var buffer = [UInt8]()
        var isBinary = false
        unsafe string.withText(buffer: &buffer) { isBinary = unsafe $0.isBinary }
        return isBinary
    }

    private func isField(_ string: JSONNode) -> Bool { kind.isFields && string.stringDepth == 0 }

    /// Returns the scalar that a serializer has written into a field, or else the node itself.
    func deserialized(_ node: JSONNode) -> JSONNode {
        guard node.isString, isField(node), case .document(let value) = content(of: node),
            !value.isContainer
        else { return node }
        return value
    }

    /// - Parameter isPassing: Whether a descendant segment only passes the string. It expects no
    ///   encoding that the index has not seen, as in very short base64.
    func content(of string: JSONNode, isPassing: Bool = false) -> Content {
        guard scope != .none else { return .text }
        if !references.isEmpty, let target = references[string] { return .reference(target) }
        let mayBeEncoded = !isPassing || isField(string) || isKnownAsEncoded
        guard Self.mayExist(in: string, mayBeEncoded: mayBeEncoded) else {
            return undecoded(string)
        }
        if let content = known[string] { return content }
        var content = decode(string)
        switch content {
        case .text, .malformed: if case .unread = undecoded(string) { content = .unread }
        case .document, .reference, .unread: break
        }
        known[string] = content
        return content
    }

    private func undecoded(_ string: JSONNode) -> Content {
        isBinary(string) || !opaque.isEmpty && opaque.contains(string) ? .unread : .text
    }

    private func decode(_ string: JSONNode) -> Content {
        func isContainer(_ text: [UInt8]) -> Bool {
            unsafe text.withUnsafeBytes { unsafe JSONNode($0)?.isContainer == true }
        }
        func content(ofText text: [UInt8]) -> Content {
            let shape = unsafe text.withUnsafeBytes { unsafe ContainerShape($0) }
            return shape.isOpened ? .malformed(hasName: shape.hasName) : .text
        }
        var stored = string.text
        if stored.first == 0xef,
            let text = unsafe stored.withUnsafeBytes({ unsafe MarkedText($0) })
        {
            stored = text.bytes
        }
        size += stored.count + Self.bytesPerString
        let limit = Self.maxBytes - size
        guard limit > 0 else { return .unread }
        if isContainer(stored) { return add(DocumentText(stored, .json), in: string) }
        guard scope == .encoded else { return content(ofText: stored) }
        let value = unsafe stored.withUnsafeBytes {
            unsafe DecodedValue($0, limit: min(limit, DecodedValue.maxBytes))
        }
        size += value.size
        guard let text = value.documentText,
            isContainer(text.json) || isField(string) && !value.serializers.isEmpty
        else {
            let isRead = value.problems.isEmpty && !value.exceedsTranscodingLimit
            return isRead ? content(ofText: value.content ?? value.text) : .unread
        }
        // A collection is probed as it is stored, without the escapes of its object.
        if isField(string) { isKnownAsEncoded = true }
        return isKnownAsEncoded ? add(text, in: string) : .unread
    }

    private func add(_ text: DocumentText, in string: JSONNode) -> Content {
        guard string.stringDepth < Self.maxDepth else { return .unread }
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: text.json.count, alignment: 1)
        unsafe copy.copyBytes(from: text.json)
        unsafe texts.append(copy)
        guard var document = unsafe JSONNode(UnsafeRawBufferPointer(copy)) else { return .unread }
        document.stringDepth = string.stringDepth + 1
        annotate(document, text.kind)
        return .document(document)
    }

    /// Appends a line for each document that a path can reach in the encoded strings of a JSON
    /// text. Returns false if a string is unread, so that no condition can be ruled out.
    static func appendAll(
        in text: UnsafeRawBufferPointer, _ kind: DocumentKind, to lines: inout [UInt8]
    ) -> Bool {
        guard unsafe kind.isFields || kind.hasEncodedStrings(in: text),
            let root = unsafe JSONNode(text)
        else { return true }
        let embedded = EmbeddedDocuments(in: root, kind, scope: .encoded)
        var isComplete = true
        func visit(_ string: JSONNode) {
            switch embedded.content(of: string) {
            case .text, .malformed, .reference(_?): break
            case .unread, .reference(nil): isComplete = false
            case .document(let document):
                unsafe lines.append(raw: document.bytes)
                lines.append(10)
                document.forEachString(visit)
            }
        }
        root.forEachString(visit)
        return withExtendedLifetime(embedded) { isComplete }
    }
}
