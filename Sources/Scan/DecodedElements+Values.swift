import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

extension DecodedElements {
    /// Returns the forms of an element, or nil if none of its columns can be encoded.
    func decodedValue(of element: Element) -> DecodedValue? {
        withBytes(of: element) { bytes in
            let columns = columns(of: element)
            let isEncoded = columns.contains {
                ValueForms(of: UnsafeRawBufferPointer(rebasing: bytes[$0])) == .encoded
            }
            return isEncoded ? DecodedValue(element: bytes, columns: columns) : nil
        }
    }

    /// Returns whether a column of an element is binary data of unknown format.
    ///
    /// - Parameter value: The element's `decodedValue`.
    func isUnrecognized(_ element: Element, _ value: DecodedValue?) -> Bool {
        if let value { return value.problems == .unrecognized }
        return withBytes(of: element) { bytes in
            columns(of: element).contains { UnsafeRawBufferPointer(rebasing: bytes[$0]).isBinary }
        }
    }

    /// Returns the reason for which a negation must not select an element; empty if there is none.
    ///
    /// - Parameter value: The element's `decodedValue`.
    func unreadReason(_ element: Element, _ value: DecodedValue?) -> GrepEncodings {
        if isUnrecognized(element, value) { return .unrecognized }
        let isUnread = value?.hasUnreadPart ?? withBytes(of: element) { $0.hasBinaryData }
        return isUnread ? .untested : []
    }

    func withBytes<Result>(of element: Element, _ body: (UnsafeRawBufferPointer) -> Result)
        -> Result
    {
        text.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[element.range])) }
    }
}

extension RecordView {
    /// Whether the value is encoded lines of a collection: a small collection, a root or a chunk.
    var holdsElements: Bool { contentType.isCollection || contentType == .chunk }

    /// Probes the value for the forms that a search has to consider.
    var valueForms: ValueForms {
        if contentType == .chunkByName { return .plain }
        return holdsElements ? ValueForms(ofStoredElements: value) : ValueForms(of: value)
    }

    /// A record's input to the index, apart from the stored bytes of a string.
    struct IndexedText {
        /// The decoded text of an encoded string, or all forms of a collection's elements.
        var text: [UInt8] = []
        var isComplete = true
        /// Whether the record is an object or array, and the index sees all that a path can.
        var hasDocument = false
        var isUnrecognized = false
    }

    func textToIndex() -> IndexedText {
        guard holdsElements else {
            let decoded = DecodedValue(value)
            var text = decoded.textToIndex
            let hasDocument =
                decoded.content?.withUnsafeBytes(JSONFilter.resemblesJSON) == true
                && decoded.appendEmbeddedDocuments(to: &text)
            return IndexedText(
                text: text, isComplete: decoded.failures.isEmpty, hasDocument: hasDocument,
                isUnrecognized: decoded.problems == .unrecognized)
        }
        let isEncoded = valueForms == .encoded
        var result = IndexedText(hasDocument: contentType == .hash && !isEncoded)
        var work = 0
        for elements in DecodedElements.readings(of: Array(value), contentType) {
            result.text += elements.text
            if result.hasDocument {
                result.text += FieldObject(elements.elements, of: elements).json
            }
            for element in elements.elements where isEncoded {
                let decoded = elements.decodedValue(of: element)
                if elements.isUnrecognized(element, decoded) { result.isUnrecognized = true }
                guard let decoded else { continue }
                // Such a record is a candidate for every search, and needs no trigrams. Its
                // further elements may be of any format.
                guard decoded.failures.isEmpty, work < DecodedValue.maxBytes else {
                    return IndexedText(isComplete: false, isUnrecognized: true)
                }
                result.text += decoded.textToIndex
                work += decoded.size
            }
        }
        return result
    }
}
