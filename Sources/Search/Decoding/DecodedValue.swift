package import GrepvineDistCore
import GrepvineDocuments

/// All forms of a string, or of one element of a collection (docs/design/documents.md). Creating
/// one can take a tenth of a second, so the event loop must not.
package struct DecodedValue {
    /// The stored bytes, or what remains after removing some wrappers.
    struct Layer {
        var text: DecodedText
        /// Whether the next layer comes from streams in this one.
        var isCompressed = false
        /// Whether the next layer comes from marked text in this one, and whether it has all the
        /// text of this one, which then is not searched.
        var isMarked = false
        var isSuperseded = false
        /// The layer's lines with the strings of Kryo restored, if it has any, and with their runs
        /// of base64 decoded once, twice, and so on.
        var expansions: [DecodedText] = []
        /// The ranges of the base64 that transcoding has written for binary strings.
        var binary: [Range<Int>] = []

        /// The text with a replacement character for each binary string; nil if it has none.
        var withoutBinary: [UInt8]? {
            guard !binary.isEmpty else { return nil }
            let places = binary.map { ValueDecoder.Payload(range: $0, content: [], encodings: []) }
            return text.bytes.replacing(places) { output, _ in output += "\u{fffd}".utf8 }
        }
    }

    /// A part of a layer that is decoded on its own.
    private struct Column {
        let range: Range<Int>
        /// The index in `contents`, if the range stands for an entire stored column.
        let root: Int?
        /// The bytes before the stream that held the range.
        var header: ArraySlice<UInt8> = []
        /// The number of wrappers that may still be removed.
        var depth = DecodedValue.maxDepth
    }

    /// The maximum number of bytes that the streams of one value may yield.
    package static let maxBytes = 16 << 20
    static let maxDepth = 3
    /// Text beside a stream is part of the decoded text if it is longer than a library's header.
    static let maxHeaderBytes = 128

    /// The layers, starting with the stored bytes.
    private(set) var layers: [Layer] = []
    /// Each stored column without the wrappers around all of it; nil if they are not intact.
    private var contents: [[UInt8]?]
    /// The annotations of the columns that were transcoded, by index in `contents`.
    private var annotations: [JSONAnnotations?]
    /// Whether a column is binary data that was neither decoded nor transcoded.
    private var hasUnknownBinary = false
    /// Whether a serialized value has a binary string that does not decode to text.
    private var hasUnreadString = false
    /// The wrappers of the stored bytes, if the caller has removed them already.
    private var unwrapped: [ValueDecoder.Payload]?
    /// The total size of the streams' and runs' contents.
    private var producedBytes = 0
    private var decoder: ValueDecoder
    /// The encodings of the columns that were transcoded to JSON. If any, the last layer has them.
    private(set) var serializers: GrepEncodings = []

    /// Decodes a string. `limit` replaces `maxBytes`.
    package init(_ bytes: UnsafeRawBufferPointer, limit: Int = maxBytes) {
        unsafe self.init(element: bytes, columns: [0..<bytes.count], limit: limit)
    }

    /// Decodes each of the ascending `columns` of an element in its place.
    package init(element: UnsafeRawBufferPointer, columns: [Range<Int>], limit: Int = maxBytes) {
        unsafe self.init(element, columns, ValueDecoder(limit: limit), unwrapped: nil)
    }

    /// - Parameter unwrapped: The result of `decoder.unwrap` for the only column, if it is known.
    init(
        _ element: UnsafeRawBufferPointer, _ columns: [Range<Int>], _ decoder: ValueDecoder,
        unwrapped: [ValueDecoder.Payload]?
    ) {
        self.decoder = decoder
        self.unwrapped = unwrapped
        contents = columns.map { _ in nil }
        annotations = columns.map { _ in nil }
        layers.reserveCapacity(2)
        var next: DecodedText? = unsafe DecodedText(copying: element)
        var inner = columns.enumerated().map { Column(range: $1, root: $0) }
        while let text = next { next = addLayer(text, &inner) }
        if !serializers.isEmpty { addTranscodedLayer(columns) }
    }

    /// The document of a string, or of an element's first column; nil if there is none.
    package var document: [UInt8]? {
        unsafe content?.withUnsafeBytes { unsafe JSONNode($0) != nil } == true ? content : nil
    }

    /// The `document` before its syntax is checked, for callers that parse it anyway.
    package var content: [UInt8]? { contents.first ?? nil }

    /// The `content`, with its kind.
    package var documentText: DocumentText? {
        content.map { DocumentText($0, annotations[0].map(DocumentKind.serialized) ?? .json) }
    }

    /// The reasons why a part of the value could not be decoded.
    package var failures: GrepEncodings { decoder.failures }

    /// The `failures`, or else `unrecognized` if a part is binary data of an unknown format.
    package var problems: GrepEncodings {
        failures.isEmpty && hasUnknownBinary ? .unrecognized : failures
    }

    /// Whether binary data remains in any place, and may hold text in an unknown encoding.
    package var hasUnreadPart: Bool {
        if hasUnknownBinary || hasUnreadString { return true }
        return unsafe layers[layers.count - 1].text.bytes.withUnsafeBytes {
            unsafe $0.hasBinaryData
        }
    }

    /// Whether a serialized column is too large to have a document. Its bytes remain readable.
    package var exceedsTranscodingLimit: Bool { decoder.exceedsTranscodingLimit }

    /// The number of bytes that decoding has produced.
    package var size: Int { max(decoder.work, producedBytes) }

    /// The decoded text, with its JSON escapes. Base64 within lines is decoded, except in JSON.
    package var text: [UInt8] { innermost.bytes }

    /// The encodings that were removed from `text`, and `failures`.
    package var encodings: GrepEncodings { innermost.encodings.union(failures) }

    private var innermost: DecodedText {
        let layer = layers[layers.count - 1]
        guard let expanded = layer.expansions.last, !expanded.encodings.contains(.kryo) else {
            return layer.text
        }
        return unsafe layer.text.bytes.withUnsafeBytes { unsafe $0.isJSONRecord }
            ? layer.text : expanded
    }

    /// The lines of all forms other than the stored bytes.
    package var textToIndex: [UInt8] {
        var lines: [UInt8] = []
        for text in layers.flatMap({ [$0.text] + $0.expansions }).dropFirst() {
            lines += text.bytes
            lines.append(10)
        }
        return lines
    }

    /// Appends the documents that a path can reach within encoded strings. Returns false if a
    /// string could not be read.
    package func appendEmbeddedDocuments(to lines: inout [UInt8]) -> Bool {
        guard let text = documentText else { return true }
        return unsafe text.json.withUnsafeBytes {
            unsafe EmbeddedDocuments.appendAll(in: $0, text.kind, to: &lines)
        }
    }

    /// Returns `text` for a reader: a JSON string that encodes an object or array, such as the body
    /// of a Celery message, is replaced by it. Line numbers stay the same, and `size` grows.
    package mutating func expandStrings() -> DecodedText {
        var result = DecodedText(bytes: [], encodings: encodings)
        var copied = 0
        let text = text
        unsafe text.withUnsafeBytes { bytes in
            guard unsafe ValueForms(of: bytes) == .encoded else { return }
            func expand(_ string: JSONNode) {
                guard let inner = container(encodedIn: string.text),
                    let range = unsafe string.range(in: bytes)
                else { return }
                result.bytes += text[copied..<range.lowerBound]
                result.bytes += inner.bytes.filter { $0 != 10 }
                result.encodings.formUnion(inner.encodings)
                copied = range.upperBound
            }
            if let root = unsafe JSONNode(bytes) { return root.forEachString(expand) }
            // An element of a sorted set or stream has its JSON between tabs.
            var start = 0
            while start < bytes.count {
                let end = unsafe bytes.first(of: 9, from: start, to: bytes.count)
                unsafe JSONNode(bytes.part(start..<end))?.forEachString(expand)
                start = end + 1
            }
        }
        result.bytes += text[copied...]
        return result
    }

    /// Returns the object or array that a string encodes, if that fits into the rest of the limit.
    private mutating func container(encodedIn string: [UInt8]) -> DecodedText? {
        let limit = decoder.limit - size
        guard limit > 0, unsafe string.withUnsafeBytes(ValueForms.init(of:)) == .encoded else {
            return nil
        }
        let inner = unsafe string.withUnsafeBytes { unsafe DecodedValue($0, limit: limit) }
        producedBytes = size + inner.size
        guard let document = inner.document, document != string,
            unsafe document.withUnsafeBytes(JSONFilter.resemblesJSON)
        else { return nil }
        return DecodedText(bytes: document, encodings: inner.encodings)
    }

    /// Adds a layer. If it has wrappers, returns the text in which their contents replace them, and
    /// sets `columns` to the places of these contents.
    private mutating func addLayer(_ text: DecodedText, _ columns: inout [Column]) -> DecodedText? {
        var layer = Layer(text: text)
        var hasOwnText = false
        var inner = DecodedText(bytes: [], encodings: text.encodings)
        var places = [Column]()
        var runs = [ValueDecoder.Payload]()
        var copied = 0
        var scanned = 0
        var kryo = DecodedText(bytes: [], encodings: text.encodings.union(.kryo))
        unsafe text.bytes.withUnsafeBytes { bytes in
            for entry in columns {
                let column = entry.range
                let depth = entry.depth
                let payloads =
                    unsafe unwrapped.take() ?? decoder.unwrap(bytes.part(column), depth: depth)
                let gaps = Self.gaps(in: column, between: payloads)
                var root = entry.root
                // A stream within a serialized object is one of its strings, and not a wrapper.
                if let index = root,
                    let (json, notes) = unsafe decoder.transcode(
                        bytes.part(column), after: entry.header)
                {
                    contents[index] = json.bytes
                    annotations[index] = notes
                    root = nil
                    serializers.formUnion(text.encodings.union(json.encodings))
                } else if exceedsTranscodingLimit {
                    root = nil
                } else if let root, payloads.isEmpty {
                    contents[root] =
                        column.count == bytes.count ? text.bytes : Array(text.bytes[column])
                }
                let hasOtherData = gaps.contains { $0.count > Self.maxHeaderBytes }
                let isWrapper = payloads.count == 1 && !hasOtherData && failures.isEmpty
                if root != nil, !isWrapper, unsafe bytes.part(column).isBinary {
                    hasUnknownBinary = hasUnknownBinary || payloads.isEmpty || hasOtherData
                    if unsafe KryoText.exists(in: bytes.part(column)) {
                        if kryo.bytes.isEmpty { kryo.bytes = text.bytes }
                        unsafe KryoText.restore(column, of: bytes, in: &kryo.bytes)
                    }
                }
                // Nothing has been removed from the text outside the columns.
                runs += unsafe decoder.runs(
                    in: bytes, scanned..<column.lowerBound, depth: Self.maxDepth)
                for gap in gaps { runs += unsafe decoder.runs(in: bytes, gap, depth: depth) }
                scanned = column.upperBound
                for payload in payloads {
                    // A second stream of the same column starts a new line.
                    inner.bytes +=
                        copied > column.lowerBound ? [10] : text.bytes[copied..<column.lowerBound]
                    places.append(
                        Column(
                            range: inner.append(payload), root: isWrapper ? root : nil,
                            header: text.bytes[column].prefix(payload.range.lowerBound),
                            depth: payload.marked == nil ? depth - 1 : depth))
                    if let marked = payload.marked {
                        layer.isMarked = true
                        if !marked.isValid { hasUnknownBinary = true }
                    } else if payload.encodings != .base64 {
                        layer.isCompressed = true
                    }
                    if payload.marked?.isComplete != true { hasOwnText = true }
                    producedBytes += payload.content.count
                    copied = column.upperBound
                }
                guard !payloads.isEmpty, hasOtherData else { continue }
                for gap in gaps where unsafe bytes.part(gap).textScore >= minTextScore {
                    inner.bytes += [10] + text.bytes[gap]
                }
            }
            runs += unsafe decoder.runs(in: bytes, scanned..<bytes.count, depth: Self.maxDepth)
        }
        layer.expansions = (kryo.bytes.isEmpty ? [] : [kryo]) + expansions(of: text, runs)
        layer.isSuperseded = layer.isMarked && !hasOwnText && kryo.bytes.isEmpty
        layers.append(layer)
        guard !places.isEmpty else { return nil }
        if copied < text.bytes.count { inner.bytes += text.bytes[copied...] }
        columns = places
        return inner
    }

    /// Adds the layer in which the contents replace the stored columns.
    private mutating func addTranscodedLayer(_ columns: [Range<Int>]) {
        let stored = layers[0].text.bytes
        var text = DecodedText(bytes: [], encodings: serializers)
        var copied = 0
        var binary: [Range<Int>] = []
        for (index, column) in columns.enumerated() {
            guard let content = contents[index] else { continue }
            text.bytes += stored[copied..<column.lowerBound]
            let start = text.bytes.count
            for range in annotations[index]?.binary ?? [] {
                binary.append(start + range.lowerBound..<start + range.upperBound)
            }
            text.bytes += content
            copied = column.upperBound
        }
        text.bytes += stored[copied...]
        // The outer layers have reported what is unreadable, and have used their own budget.
        let outer = exchange(&decoder, with: ValueDecoder(limit: decoder.limit))
        defer { decoder = outer }
        let runs = unsafe text.bytes.withUnsafeBytes {
            unsafe decoder.runs(in: $0, 0..<$0.count, depth: Self.maxDepth)
        }
        var rest = runs[...]
        hasUnreadString = binary.contains { string in
            rest = rest.drop { $0.range.upperBound <= string.lowerBound }
            guard let run = rest.first, run.range == string else { return true }
            return unsafe run.content.withUnsafeBytes { unsafe $0.hasBinaryData }
        }
        layers.append(Layer(text: text, expansions: expansions(of: text, runs), binary: binary))
    }

    /// Returns the parts of a column that its payloads do not cover.
    private static func gaps(in column: Range<Int>, between payloads: [ValueDecoder.Payload])
        -> [Range<Int>]
    {
        var gaps = [Range<Int>]()
        var start = column.lowerBound
        for payload in payloads {
            let end = column.lowerBound + payload.range.lowerBound
            if start < end { gaps.append(start..<end) }
            start = end + payload.range.count
        }
        if start < column.upperBound { gaps.append(start..<column.upperBound) }
        return gaps
    }

    /// Returns a text with its runs replaced, then with the runs within those, and so on.
    private mutating func expansions(of text: DecodedText, _ runs: [ValueDecoder.Payload])
        -> [DecodedText]
    {
        guard !runs.isEmpty else { return [] }
        for run in runs { producedBytes += run.content.count }
        var places = [Range<Int>]()
        var map = SourceMap()
        let bytes = text.bytes.replacing(runs) { output, run in
            let start = output.count
            for byte in run.content {
                if byte == 10 { output += [UInt8].lineFeedSymbol } else { output.append(byte) }
            }
            places.append(start..<output.count)
            // The further lines of a wrapped run remain as empty lines.
            output += text.bytes[run.range].filter { $0 == 10 }
            map.replace(run.range, by: start..<output.count)
        }
        let expanded = DecodedText(
            bytes: bytes, encodings: runs.reduce(text.encodings) { $0.union($1.encodings) },
            maps: text.maps + [map])
        let inner = unsafe bytes.withUnsafeBytes { bytes in
            zip(places, runs).flatMap { unsafe decoder.runs(in: bytes, $0, depth: $1.depth) }
        }
        return [expanded] + expansions(of: expanded, inner)
    }
}

/// A form of a value, and the encodings that were removed to get it.
package struct DecodedText {
    package var bytes: [UInt8]
    package var encodings: GrepEncodings
    /// The steps that led here from the text of a layer, in order.
    var maps: [SourceMap] = []
    /// The lines that a hit shows as their layer has them, in order.
    var originals: [OriginalLine] = []
}

extension DecodedText {
    /// Appends the content of a payload, and returns its place.
    fileprivate mutating func append(_ payload: ValueDecoder.Payload) -> Range<Int> {
        if bytes.isEmpty { bytes = payload.content } else { bytes += payload.content }
        encodings.formUnion(payload.encodings)
        return bytes.count - payload.content.count..<bytes.count
    }

    init(copying text: UnsafeRawBufferPointer) {
        self.init(bytes: unsafe Array(text.assumingMemoryBound(to: UInt8.self)), encodings: [])
    }
}
