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

    func withBytes<Result>(of element: Element, _ body: (UnsafeRawBufferPointer) -> Result)
        -> Result
    {
        text.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[element.range])) }
    }
}

extension RecordView {
    /// Probes the value for the forms that a search has to consider.
    var valueForms: ValueForms {
        if contentType.isChunkedTable || contentType == .chunkByName { return .plain }
        return holdsElements ? ValueForms(ofStoredElements: value) : ValueForms(of: value)
    }

    /// Returns the decoded text of an encoded string, or all forms of a collection's elements.
    /// `hasDocument` says whether the record is an object or array, and the index sees its text.
    func textToIndex() -> (text: [UInt8], isComplete: Bool, hasDocument: Bool) {
        guard holdsElements else {
            let decoded = DecodedValue(value)
            var text = decoded.textToIndex
            let hasDocument =
                decoded.content?.withUnsafeBytes(JSONFilter.resemblesJSON) == true
                && decoded.appendEmbeddedDocuments(to: &text)
            return (text, decoded.failures.isEmpty, hasDocument)
        }
        var (text, work) = ([UInt8](), 0)
        let isEncoded = valueForms == .encoded
        let isPlainHash = contentType == .hash && !isEncoded
        for elements in DecodedElements.readings(of: Array(value), contentType) {
            text += elements.text
            if isPlainHash { text += FieldObject(elements.elements, of: elements).json }
            for element in elements.elements where isEncoded {
                guard let decoded = elements.decodedValue(of: element) else { continue }
                // Such a record is a candidate for every search, and needs no trigrams.
                guard decoded.failures.isEmpty, work < DecodedValue.maxBytes else {
                    return ([], false, false)
                }
                text += decoded.textToIndex
                work += decoded.size
            }
        }
        return (text, true, isPlainHash)
    }
}
