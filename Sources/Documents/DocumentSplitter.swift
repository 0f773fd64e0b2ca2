package import GrepvineDistCore

/// An incremental splitter of NDJSON or a JSON array into batches of documents. It finds only the
/// boundaries; the node that writes a document validates it. The result does not depend on how the
/// input is divided among the calls of `append`.
///
/// Lines end with LF or CRLF, the last one may have no end, and blank lines are skipped. An input
/// whose first character is `[` is an array, and a UTF-8 byte order mark is skipped. The splitter
/// holds the batches that have not been taken and at most `maxDocumentSize` bytes of an unfinished
/// document.
package struct DocumentSplitter: Sendable {
    /// A run of consecutive documents.
    package struct Batch: Sendable {
        package var documents = DocumentBuffer()
        /// The errors that the splitter found, such as oversized documents.
        package var rejections = IngestResult()
        /// The offset in the input up to which this batch and the earlier ones cover it.
        package var endOffset: UInt64 = 0
        /// The number of the line that starts at `endOffset`.
        package var nextLine = 1
    }

    private enum State {
        /// Nothing but whitespace has been read since the start or since the end of an array.
        case undecided
        case lines
        /// A line that begins with a bracket, and is either an array or plain text.
        case arrayStart
        case array
    }

    /// A batch is closed when it reaches this size in bytes, or this number of documents.
    package static let batchSize = 256 << 10
    package static let batchCount = 4096

    /// Whether an array has begun.
    package private(set) var hasArray = false
    private let maxDocumentSize: Int
    private let isText: Bool
    private var state: State
    private var current = Batch()
    private var ready: [Batch] = []
    /// The offset of the next byte of input.
    private var offset: UInt64
    private var line: Int
    /// The offset of the unfinished document, and its length including any discarded bytes.
    private var documentOffset: UInt64 = 0
    private var documentLength = 0
    private var element = ArrayElementScanner()
    private var followsComma = false
    /// The bytes that follow the bracket in the state `arrayStart`. `offset` is at the bracket.
    private var opening: [UInt8] = []
    /// Whether all input so far is a part of a byte order mark.
    private var mayHaveByteOrderMark: Bool

    private static let byteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
    private static let maxOpeningLength = 4096

    /// - Parameters:
    ///   - offset: The position of the first byte in a larger input; it must start a line.
    ///   - line: The number of the first line.
    ///   - acceptsArrays: False if the input is known to be NDJSON.
    ///   - isText: Whether every line is a document, even if blank, with all bytes before its end.
    package init(
        maxDocumentSize: Int, offset: UInt64 = 0, line: Int = 1, acceptsArrays: Bool = true,
        isText: Bool = false
    ) {
        self.maxDocumentSize = maxDocumentSize
        self.offset = offset
        self.line = line
        self.isText = isText
        state = acceptsArrays && !isText ? .undecided : .lines
        mayHaveByteOrderMark = offset == 0 && !isText
    }

    package mutating func append(_ input: [UInt8]) {
        unsafe input.withUnsafeBytes { unsafe append($0) }
    }

    package mutating func append(_ input: UnsafeRawBufferPointer) {
        var rest = unsafe input
        while mayHaveByteOrderMark, let byte = unsafe rest.first {
            guard byte == Self.byteOrderMark[Int(offset)] else {
                restorePartialMark()
                break
            }
            unsafe rest = UnsafeRawBufferPointer(rebasing: rest[1...])
            offset += 1
            mayHaveByteOrderMark = offset < Self.byteOrderMark.count
        }
        while unsafe !rest.isEmpty {
            let count =
                switch state {
                case .undecided: unsafe detectFormat(rest)
                case .lines: unsafe readLine(rest)
                case .arrayStart: unsafe readArrayStart(rest[0])
                case .array: unsafe readElement(rest)
                }
            unsafe rest = UnsafeRawBufferPointer(rebasing: rest[count...])
        }
    }

    /// Reads the skipped bytes again as text, because they were not a whole byte order mark.
    private mutating func restorePartialMark() {
        let skipped = Array(Self.byteOrderMark.prefix(Int(offset)))
        offset = 0
        mayHaveByteOrderMark = false
        append(skipped)
    }

    /// Ends the input and closes the last batch.
    package mutating func finish() {
        if mayHaveByteOrderMark { restorePartialMark() }
        if state == .arrayStart { endOpening(atLineEnd: false) }
        if documentLength > 0 { endDocument(endsLine: false) }
        if state == .array {
            reject(IngestError.invalidJSON, "the array has no closing bracket")
        }
        state = .lines
        current.endOffset = offset
        current.nextLine = line
        flush()
    }

    /// Whether the current batch has a complete document or a rejection.
    package var canFlush: Bool { !current.documents.isEmpty || current.rejections.rejected > 0 }

    /// Closes the current batch although it is not full, unless it is empty.
    package mutating func flush() {
        guard canFlush else { return }
        var next = Batch()
        if current.documents.size >= Self.batchSize {
            next.documents.bytes.reserveCapacity(Self.batchSize + Self.batchSize / 16)
        }
        next.documents.bytes += current.documents.bytes[current.documents.size...]
        current.documents.bytes.removeLast(next.documents.bytes.count)
        ready.append(current)
        current = next
    }

    /// The size in bytes of the documents that have not been taken.
    package var heldBytes: Int {
        ready.reduce(current.documents.bytes.count) { $0 + $1.documents.size }
    }

    /// The number of complete documents that have not been taken.
    package var heldCount: Int { ready.reduce(current.documents.count) { $0 + $1.documents.count } }

    package var hasBatch: Bool { !ready.isEmpty }

    /// Removes and returns the oldest closed batch.
    package mutating func nextBatch() -> Batch? { ready.isEmpty ? nil : ready.removeFirst() }

    // Each of the readers returns the number of bytes that it has consumed.

    private mutating func detectFormat(_ input: UnsafeRawBufferPointer) -> Int {
        let byte = unsafe input[0]
        if byte == UInt8(ascii: "[") {
            state = .arrayStart
            followsComma = false
            return 1
        } else if !byte.isJSONWhitespace {
            state = .lines
            return 0
        } else if byte == UInt8(ascii: "\n"), documentOffset == 0 {
            line += 1
        }
        offset += 1
        return 1
    }

    private mutating func readLine(_ input: UnsafeRawBufferPointer) -> Int {
        let end = unsafe input.bytes.lineFeedOffset(from: 0)
        unsafe extendDocument(UnsafeRawBufferPointer(rebasing: input[..<end]))
        guard end < input.count else { return end }
        offset += 1
        endDocument(endsLine: true)
        return end + 1
    }

    private mutating func readArrayStart(_ byte: UInt8) -> Int {
        let endsLine = byte == UInt8(ascii: "\n")
        let startsWithObject = byte == UInt8(ascii: "{") && lastOfOpening == nil
        guard endsLine || startsWithObject || opening.count == Self.maxOpeningLength else {
            opening.append(byte)
            return 1
        }
        endOpening(atLineEnd: endsLine)
        return 0
    }

    private var lastOfOpening: UInt8? { opening.last(where: { !$0.isJSONWhitespace }) }

    /// Reads `opening` again. It is plain text if something follows its closing bracket, or if the
    /// line ends inside an element.
    private mutating func endOpening(atLineEnd: Bool) {
        let text = opening
        let last = lastOfOpening
        opening = []
        var scanner = ArrayElementScanner()
        var end = -1
        repeat {
            let rest = text[(end + 1)...]
            let length = unsafe rest.withUnsafeBytes { unsafe scanner.findEnd(in: $0.bytes) }
            end += length + 1
        } while end < text.count && text[end] == UInt8(ascii: ",")
        var isArray = text.dropFirst(end + 1).allSatisfy { $0.isJSONWhitespace }
        if atLineEnd, end == text.count, let last { isArray = ",{".utf8.contains(last) }
        state = isArray ? .array : .lines
        if isArray {
            offset += 1
            // Blank lines before the first array do not count as elements.
            if !hasArray {
                line = 1
                hasArray = true
            }
        } else {
            append([UInt8(ascii: "[")])
        }
        append(text)
    }

    private mutating func readElement(_ input: UnsafeRawBufferPointer) -> Int {
        let end = unsafe element.findEnd(in: input.bytes)
        unsafe extendDocument(UnsafeRawBufferPointer(rebasing: input[..<end]))
        guard end < input.count else { return end }
        offset += 1
        let isLast = unsafe input[end] == UInt8(ascii: "]")
        if documentLength > 0 || followsComma || !isLast {
            if documentLength == 0 { reject(IngestError.invalidJSON, "an element is missing") }
            endDocument(endsLine: true)
        }
        followsComma = !isLast
        if isLast { state = .undecided }
        return end + 1
    }

    /// Adds bytes to the unfinished document, without any whitespace before its first character.
    private mutating func extendDocument(_ input: UnsafeRawBufferPointer) {
        var start = 0
        if documentLength == 0, isText {
            documentOffset = offset
        } else if documentLength == 0 {
            while start < input.count, unsafe input[start].isJSONWhitespace { start += 1 }
            if start < input.count { documentOffset = offset + UInt64(start) }
        }
        offset += UInt64(input.count)
        // One more byte is kept, for the CR of a line that has the maximum size.
        let kept = min(input.count - start, max(0, maxDocumentSize + 1 - documentLength))
        unsafe current.documents.bytes.append(
            contentsOf: UnsafeRawBufferPointer(rebasing: input[start..<start + kept]))
        documentLength += input.count - start
    }

    private mutating func endDocument(endsLine: Bool) {
        let start = current.documents.size
        var length = documentLength
        if !isText, length <= maxDocumentSize + 1 {
            while length > 0, current.documents.bytes[start + length - 1].isJSONWhitespace {
                length -= 1
            }
        }
        if isText, endsLine, (1...maxDocumentSize + 1).contains(length),
            current.documents.bytes[start + length - 1] == UInt8(ascii: "\r")
        {
            length -= 1
        }
        if length > maxDocumentSize {
            reject(
                IngestError.tooLarge,
                "the document exceeds the limit of \(maxDocumentSize) bytes (max-value-size)")
        } else if length > 0 || isText {
            current.documents.addDocument(length: length, line: line, ordinal: documentOffset)
        }
        let excess = current.documents.bytes.count - current.documents.size
        if excess > 0 { current.documents.bytes.removeLast(excess) }
        documentLength = 0
        if endsLine { line += 1 }
        current.endOffset = offset
        current.nextLine = line
        if current.documents.size >= Self.batchSize || current.documents.count >= Self.batchCount {
            flush()
        }
    }

    private mutating func reject(_ code: String, _ reason: String) {
        current.rejections.reject(IngestError(line: line, code: code, reason: reason))
    }
}

/// The state of the search for the comma or bracket that ends an element of an array.
private struct ArrayElementScanner {
    private var depth = 0
    private var isInString = false
    private var isEscaped = false

    /// Returns the position of the delimiter, or the length of the input if it has none.
    mutating func findEnd(in input: RawSpan) -> Int {
        for index in 0..<input.byteCount {
            let byte = input[index]
            if isInString {
                isInString = isEscaped || byte != UInt8(ascii: "\"")
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                continue
            }
            switch byte {
            case UInt8(ascii: "\""): isInString = true
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: ",") where depth == 0, UInt8(ascii: "]") where depth == 0:
                return index
            case UInt8(ascii: "}"), UInt8(ascii: "]"): depth = max(0, depth - 1)
            default: break
            }
        }
        return input.byteCount
    }
}
