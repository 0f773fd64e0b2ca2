import GrepvineDistCore
import GrepvineDocuments

/// The objects and arrays that the strings of one document hold, decoded on demand and within one
/// limit. Their nodes are valid as long as this object lives.
@safe final class EmbeddedDocuments {
    /// The strings that a path may step into.
    enum Scope {
        case none
        /// Strings whose content is JSON.
        case json
        /// Also strings whose content is base64, compressed or serialized.
        case encoded
    }

    /// The maximum number of strings within each other. The index removes as many levels of
    /// escapes, and one for the innermost document's own.
    static let maxDepth = 3

    private let root: JSONNode
    private let scope: Scope
    private var known: [JSONNode: JSONNode?] = [:]
    /// The decoded texts, which this object owns.
    private var texts: [UnsafeMutableRawBufferPointer] = unsafe []
    /// The number of bytes that decoding has produced.
    private(set) var size = 0
    /// False if a string was damaged or exceeded a limit.
    private(set) var isComplete = true
    /// Whether the index and the prefilters know that the document has encoded strings.
    private lazy var isKnownAsEncoded = unsafe ValueForms(of: root.bytes) == .encoded
    private let isFields: Bool

    init(in root: JSONNode, scope: Scope, isFields: Bool = false) {
        (self.root, self.scope, self.isFields) = (root, scope, isFields)
    }

    deinit { for index in unsafe texts.indices { unsafe texts[index].deallocate() } }

    /// Returns false if a string certainly holds no document. Nothing is decompressed.
    @Sendable static func mayExist(in string: JSONNode) -> Bool {
        var (buffer, mayExist) = ([UInt8](), false)
        unsafe string.withText(buffer: &buffer) { text in
            let first = unsafe text.first { $0 > UInt8(ascii: " ") }
            let last = unsafe text.last { $0 > UInt8(ascii: " ") }
            mayExist =
                unsafe first == UInt8(ascii: "{") && last == UInt8(ascii: "}")
                || first == UInt8(ascii: "[") && last == UInt8(ascii: "]")
                || ValueForms.mayBeWrapped(text)
        }
        return mayExist
    }

    /// Returns the scalar that a serializer has written into a field, or else the node itself.
    func deserialized(_ node: JSONNode) -> JSONNode {
        guard node.isString, isEncodedField(node), let value = document(in: node) else {
            return node
        }
        return value.isContainer ? node : value
    }

    private func isEncodedField(_ string: JSONNode) -> Bool {
        unsafe isFields && string.stringDepth == 0
            && string.text.withUnsafeBytes(ValueForms.init(of:)) == .encoded
    }

    /// Returns the object or array that a string holds, or a field's serialized scalar, or nil.
    func document(in string: JSONNode) -> JSONNode? {
        guard scope != .none, Self.mayExist(in: string) else { return nil }
        if let result = known[string] { return result }
        let isField = isEncodedField(string)
        // A collection is probed as it is stored, without the escapes of its object.
        if isField { isKnownAsEncoded = true }
        var document: JSONNode?
        if let text = decode(string.text, allowsScalar: isField) {
            let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: text.count, alignment: 1)
            unsafe copy.copyBytes(from: text)
            unsafe texts.append(copy)
            document = unsafe JSONNode(UnsafeRawBufferPointer(copy))
            document?.stringDepth = string.stringDepth + 1
            if string.stringDepth == Self.maxDepth { isComplete = false }
        }
        known[string] = .some(document)
        return document
    }

    private func decode(_ content: [UInt8], allowsScalar: Bool) -> [UInt8]? {
        func isContainer(_ text: [UInt8]) -> Bool {
            unsafe text.withUnsafeBytes { unsafe JSONNode($0)?.isContainer == true }
        }
        size += content.count + Self.bytesPerString
        let limit = Self.maxBytes - size
        guard limit > 0 else {
            isComplete = false
            return nil
        }
        if isContainer(content) { return content }
        guard scope == .encoded else { return nil }
        let value = unsafe content.withUnsafeBytes {
            unsafe DecodedValue($0, limit: min(limit, DecodedValue.maxBytes))
        }
        size += value.size
        guard let text = value.content,
            isContainer(text) || allowsScalar && !value.serializers.isEmpty
        else {
            if !value.failures.isEmpty || value.exceedsTranscodingLimit { isComplete = false }
            return nil
        }
        if !isKnownAsEncoded { isComplete = false }
        return text
    }

    /// The limit on `size`, and the bookkeeping for a string that counts towards it.
    private static let (maxBytes, bytesPerString) = (2 * DecodedValue.maxBytes, 128)

    /// Appends a line for each document that a path can reach in the strings of a JSON text.
    /// Returns false if a limit was reached.
    static func appendAll(in text: UnsafeRawBufferPointer, to lines: inout [UInt8]) -> Bool {
        guard let root = unsafe JSONNode(text) else { return true }
        let embedded = EmbeddedDocuments(in: root, scope: .encoded)
        func visit(_ string: JSONNode) {
            guard string.stringDepth < maxDepth, let document = embedded.document(in: string) else {
                return
            }
            unsafe lines.append(raw: document.bytes)
            lines.append(10)
            document.forEachString(visit)
        }
        root.forEachString(visit)
        return withExtendedLifetime(embedded) { embedded.size < maxBytes }
    }
}
