package import GrepvineDistCore

/// An incremental splitter of JSON, lines of text or a table into batches of documents. In JSON it
/// finds only the boundaries; the node that writes a document validates it. The documents do not
/// depend on how the input is divided among the calls of `append`.
///
/// Lines end with LF or CRLF, the last one may have no end, and blank lines are skipped. An input
/// whose first character is `[` is an array, and an object may have several lines. A byte order
/// mark names the encoding, and a `BinaryFormat` is refused. The splitter holds the batches that
/// have not been taken and at most `maxDocumentSize` bytes of an unfinished document.
package struct DocumentSplitter: Sendable {
    package enum Syntax: Hashable, Sendable {
        /// A sequence of objects, or arrays of them.
        case json
        /// A sequence of objects.
        case jsonSequence
        /// An object on each line, so that any line can begin a part of the input.
        case jsonLines
        /// Lines of which each is a document, even if blank, with all bytes before its end.
        case text
        case table(TableOptions)
    }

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
        /// An object that continues after its first line.
        case multiline
    }

    /// A batch is closed when it reaches this size in bytes, or this number of documents.
    package static let batchSize = 256 << 10
    package static let batchCount = 4096

    /// Whether an array has begun.
    package private(set) var hasArray = false
    /// Whether a document outside an array has had several lines.
    package private(set) var hasMultilineDocument = false
    /// The reason why the rest of the input cannot be read. It discards all batches that have not
    /// been taken, and can arise in every mutating call.
    package private(set) var failure: InputError?
    private let maxDocumentSize: Int
    private let isText: Bool
    private let isDryRun: Bool
    private var state: State
    private var current = Batch()
    private var ready: [Batch] = []
    /// The start of the input, while it is too short to tell a binary format; otherwise nil.
    private var head: [UInt8]?
    /// The converter to UTF-8; nil once it would change nothing.
    private var decoder: TextDecoder?
    private var table: TableReader?
    private var isFinished = false
    /// The offset of the next byte of input, and that of the start of its line.
    private var offset: UInt64
    private var lineOffset: UInt64
    /// The number of the line in which the unfinished document begins.
    private var line: Int
    /// The offset of the unfinished document, and its length including any discarded bytes.
    private var documentOffset: UInt64 = 0
    private var documentLength = 0
    private var element = ArrayElementScanner()
    private var followsComma = false
    /// The bytes that follow the bracket in the state `arrayStart`. `offset` is at the bracket.
    private var opening: [UInt8] = []
    /// Whether a line that leaves an object open is continued by the next one.
    private var joinsLines: Bool
    /// Whether a line has been a whole document, so that the input seems to be NDJSON.
    private var hasSingleLineDocument = false
    private var multiline: MultilineScanner?

    private static let maxOpeningLength = 4096

    /// - Parameters:
    ///   - offset: The position of the first byte in a larger input; it must start a line.
    ///   - line: The number of the first line.
    ///   - isDryRun: Whether the input is only checked, and yields no batches.
    package init(
        maxDocumentSize: Int, syntax: Syntax = .json, offset: UInt64 = 0, line: Int = 1,
        isDryRun: Bool = false
    ) {
        self.maxDocumentSize = maxDocumentSize
        self.offset = offset
        self.line = line
        self.isDryRun = isDryRun
        lineOffset = offset
        isText = syntax == .text
        state = syntax == .json ? .undecided : .lines
        joinsLines = syntax == .json || syntax == .jsonSequence
        if offset == 0 {
            head = []
            decoder = TextDecoder()
        }
        if case .table(let options) = syntax {
            table = TableReader(options, maxRowSize: maxDocumentSize, isDryRun: isDryRun)
        }
    }

    package mutating func append(_ input: [UInt8]) {
        unsafe input.withUnsafeBytes { unsafe append($0) }
    }

    package mutating func append(_ input: UnsafeRawBufferPointer) {
        guard failure == nil else { return }
        guard decoder != nil else { return unsafe split(input) }
        decode(unsafe Array(input), isLast: false)
    }

    /// Ends the input. The last batch is closed once the earlier ones have been taken.
    package mutating func finish() {
        if failure == nil, decoder != nil { decode([], isLast: true) }
        guard failure == nil else { return }
        isFinished = true
        guard table == nil else {
            table?.finish()
            if ready.isEmpty { convertRows() }
            return
        }
        if state == .arrayStart { endOpening(atLineEnd: false) }
        if state == .multiline { endMultiline() }
        if documentLength > 0 { endDocument(endsLine: false) }
        if state == .array {
            reject(IngestError.invalidJSON, "the array has no closing bracket")
        }
        state = .lines
        current.endOffset = offset
        current.nextLine = line
        flush()
    }

    /// Checks the start of the input, and converts the input to UTF-8.
    private mutating func decode(_ input: [UInt8], isLast: Bool) {
        var bytes = input
        if let start = head {
            bytes = start + input
            let hasLine = input.contains(UInt8(ascii: "\n"))
            head = hasLine || isLast || bytes.count >= BinaryFormat.headSize ? nil : bytes
            guard head == nil else { return }
            do { try BinaryFormat.refuse(head: bytes) } catch { return fail(error) }
            // The offsets are those of the file if its bytes need no conversion.
            if ByteOrderMark(startOf: bytes) == .utf8 {
                offset = UInt64(ByteOrderMark.utf8.bytes.count)
                lineOffset = offset
            }
        }
        let text: ArraySlice<UInt8>
        do {
            text = try decoder?.decode(bytes[...], isLast: isLast) ?? []
        } catch {
            return fail(InputError(error.reason))
        }
        if decoder?.passesInputUnchanged == true { decoder = nil }
        unsafe text.withUnsafeBytes { unsafe split($0) }
    }

    private mutating func split(_ text: [UInt8]) {
        unsafe text.withUnsafeBytes { unsafe split($0) }
    }

    private mutating func split(_ text: UnsafeRawBufferPointer) {
        guard table == nil else {
            unsafe table?.append(text)
            if ready.isEmpty { convertRows() }
            return
        }
        var rest = unsafe text
        while unsafe !rest.isEmpty {
            let count =
                switch state {
                case .undecided: unsafe detectFormat(rest)
                case .lines: unsafe readLine(rest)
                case .arrayStart: unsafe readArrayStart(rest[0])
                case .array: unsafe readElement(rest)
                case .multiline: unsafe readMultiline(rest)
                }
            unsafe rest = UnsafeRawBufferPointer(rebasing: rest[count...])
        }
    }

    private mutating func fail(_ error: InputError) {
        failure = error
        current = Batch()
        ready = []
        table = nil
    }

    /// Converts rows of a table until a batch is full, and returns whether one is. The other rows
    /// wait, because their objects repeat the header and can be far larger than the input.
    @discardableResult
    package mutating func convertRows() -> Bool {
        let count = ready.count
        while ready.count == count {
            let row: TableReader.Row?
            do {
                row = try table?.next(appendingTo: &current.documents.bytes)
            } catch {
                fail(error)
                return false
            }
            switch row {
            case nil:
                if isFinished { flush() }
                return false
            case .rejected(let error)?: current.rejections.reject(error)
            case .document(let first, let start)?:
                line = first
                documentOffset = UInt64(start)
                addDocument(length: current.documents.bytes.count - current.documents.size)
            }
            endBatchIfFull(offset: UInt64(table?.offset ?? 0), line: table?.line ?? line)
        }
        return true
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
        if !isDryRun { ready.append(current) }
        current = next
    }

    /// The size in bytes of the documents and rows that have not been taken.
    package var heldBytes: Int {
        ready.reduce(current.documents.bytes.count + (table?.heldBytes ?? 0)) {
            $0 + $1.documents.size
        }
    }

    /// The number of complete documents that have not been taken.
    package var heldCount: Int { ready.reduce(current.documents.count) { $0 + $1.documents.count } }

    package var hasBatch: Bool { !ready.isEmpty }

    /// Removes and returns the oldest closed batch.
    package mutating func nextBatch() -> Batch? {
        if table != nil, ready.count == 1 { convertRows() }
        return ready.isEmpty ? nil : ready.removeFirst()
    }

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
        if byte == UInt8(ascii: "\n") { lineOffset = offset }
        return 1
    }

    private mutating func readLine(_ input: UnsafeRawBufferPointer) -> Int {
        let end = unsafe input.bytes.lineFeedOffset(from: 0)
        unsafe extendDocument(UnsafeRawBufferPointer(rebasing: input[..<end]))
        guard end < input.count else { return end }
        if joinsLines, beginMultiline() {
            unsafe extendDocument(UnsafeRawBufferPointer(rebasing: input[end...end]))
            return end + 1
        }
        if documentLength > 0 { hasSingleLineDocument = true }
        offset += 1
        lineOffset = offset
        endDocument(endsLine: true)
        return end + 1
    }

    /// Returns whether the line that has just ended leaves an object or array open.
    private mutating func beginMultiline() -> Bool {
        guard documentLength > 0, documentLength <= maxDocumentSize else { return false }
        let start = current.documents.size
        var end = start + documentLength
        while current.documents.bytes[end - 1].isJSONWhitespace { end -= 1 }
        let last = current.documents.bytes[end - 1]
        // The usual line of NDJSON is not scanned.
        if last == UInt8(ascii: "}"), hasSingleLineDocument, !hasMultilineDocument { return false }
        guard
            current.documents.bytes[start] == UInt8(ascii: "{") || last == UInt8(ascii: "{")
                || last == UInt8(ascii: "[")
        else { return false }
        multiline = MultilineScanner(
            firstLine: current.documents.bytes[start..<end],
            indentation: Int(documentOffset - lineOffset))
        if multiline != nil { state = .multiline }
        return multiline != nil
    }

    private mutating func readMultiline(_ input: UnsafeRawBufferPointer) -> Int {
        guard var scanner = multiline else { preconditionFailure("no object is open") }
        let (count, outcome) = unsafe scanner.scan(input.bytes)
        multiline = scanner
        unsafe extendDocument(UnsafeRawBufferPointer(rebasing: input[..<count]))
        switch outcome {
        case .open: break
        case .closed:
            endMultiline()
            lineOffset = offset
        case .interrupted where scanner.resemblesNDJSON && documentLength <= maxDocumentSize:
            splitIntoLines()
        case .interrupted:
            endMultiline()
            lineOffset = offset - UInt64(scanner.indentation)
        }
        return count
    }

    private mutating func endMultiline() {
        guard let scanner = multiline else { preconditionFailure("no object is open") }
        if scanner.hasSecondLine { hasMultilineDocument = true }
        multiline = nil
        state = .lines
        addTrimmedDocument(endsLine: false)
        line += scanner.lineCount
        endBatchIfFull(offset: offset, line: line)
    }

    /// Reads the unfinished document again as NDJSON, whose first line is truncated.
    private mutating func splitIntoLines() {
        let text = Array(current.documents.bytes[current.documents.size...])
        current.documents.bytes.removeLast(text.count)
        offset = documentOffset
        documentLength = 0
        multiline = nil
        state = .lines
        joinsLines = false
        split(text)
        joinsLines = true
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
            split([UInt8(ascii: "[")])
        }
        split(text)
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
        addTrimmedDocument(endsLine: endsLine)
        if endsLine { line += 1 }
        endBatchIfFull(offset: offset, line: line)
    }

    /// Adds the unfinished document without the whitespace or line end after it.
    private mutating func addTrimmedDocument(endsLine: Bool) {
        let start = current.documents.size
        var length = documentLength
        if !isText, length <= maxDocumentSize + 1 {
            // Files that were concatenated each keep their byte order mark.
            if length >= 3, current.documents.bytes[start] == 0xef,
                current.documents.bytes[start...].starts(with: ByteOrderMark.utf8.bytes)
            {
                current.documents.bytes.removeSubrange(start..<start + 3)
                length -= 3
            }
            while length > 0, current.documents.bytes[start + length - 1].isJSONWhitespace {
                length -= 1
            }
        }
        if isText, endsLine, (1...maxDocumentSize + 1).contains(length),
            current.documents.bytes[start + length - 1] == UInt8(ascii: "\r")
        {
            length -= 1
        }
        addDocument(length: length)
    }

    /// Adds the first bytes of the unfinished document, and drops the others.
    private mutating func addDocument(length: Int) {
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
    }

    /// Notes the position after a document, and closes the batch if it is full.
    private mutating func endBatchIfFull(offset: UInt64, line: Int) {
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
