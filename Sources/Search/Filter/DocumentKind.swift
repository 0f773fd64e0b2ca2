package import GrepvineDocuments

/// The origin of a JSON text, which determines how a path treats its strings.
package enum DocumentKind {
    /// JSON as it was stored, for which `ValueForms` has found no encoding.
    case plain
    /// Any JSON as it was stored.
    case json
    /// The object of a hash or a stream entry. A member may hold any bytes. One that spells a
    /// number compares as a number with numbers and with other such members.
    case fields
    /// The JSON of a serialized value.
    case serialized(JSONAnnotations)

    var isFields: Bool { if case .fields = self { true } else { false } }

    /// Whether every string stands for itself, as the fast path and the prefilter assume.
    @inline(__always)
    var hasOnlyText: Bool {
        switch self {
        case .plain, .json: true
        case .fields: false
        case .serialized(let annotations): annotations.isEmpty
        }
    }

    /// Returns whether the index and the prefilters look for documents in the encoded strings.
    @inline(__always)
    func hasEncodedStrings(in text: UnsafeRawBufferPointer) -> Bool {
        switch self {
        case .plain: false
        case .json, .fields: unsafe ValueForms(of: text) == .encoded
        case .serialized: true
        }
    }
}

/// The text of a document, before its syntax is checked.
package struct DocumentText {
    package var json: [UInt8]
    package var kind: DocumentKind

    package init(_ json: [UInt8], _ kind: DocumentKind) {
        self.json = json
        self.kind = kind
    }
}
