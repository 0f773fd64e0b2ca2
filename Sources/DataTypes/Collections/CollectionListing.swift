package import GrepvineDistCore

/// A command that returns every element of a hash or set: HGETALL, HKEYS, HVALS or SMEMBERS.
///
/// If the text of the collection has no escapes and no expiry times, the strings of the reply are
/// ranges of that text, and a front end can encode them without decoding the collection.
package enum CollectionListing: Sendable {
    case fieldsAndValues, fields, values, members

    /// Returns nil for any other command.
    package init?(_ command: AtomicCommand) {
        guard command.arguments.count == 1,
            case .listing(let listing)? = command.definition?.elements
        else { return nil }
        self = listing
    }

    package var contentType: GrepvineContentType { self == .members ? .set : .hash }

    /// Returns the number of elements; nil if the text has to be decoded.
    package func elementCount(in text: Span<UInt8>) -> Int? {
        let tabsPerLine = self == .members ? 0 : 1
        var lines = 0
        var tabs = 0
        for index in text.indices {
            switch text[index] {
            case CollectionTextCodec.backslash: return nil
            case CollectionTextCodec.tab: tabs += 1
            case CollectionTextCodec.lineFeed:
                guard tabs == tabsPerLine else { return nil }
                lines += 1
                tabs = 0
            default: break
            }
        }
        return text.isEmpty || text[text.count - 1] == CollectionTextCodec.lineFeed ? lines : nil
    }

    /// Calls `body` with the range of each string of the reply. `elementCount` must have accepted
    /// the text.
    package func forEachString(in text: Span<UInt8>, _ body: (Range<Int>) -> Void) {
        var start = 0
        for index in text.indices {
            let byte = text[index]
            guard byte == CollectionTextCodec.tab || byte == CollectionTextCodec.lineFeed else {
                continue
            }
            let isOmitted = byte == CollectionTextCodec.tab ? self == .values : self == .fields
            if !isOmitted { body(start..<index) }
            start = index + 1
        }
    }
}
