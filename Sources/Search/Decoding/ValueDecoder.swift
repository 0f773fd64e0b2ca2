import GrepvineCompression
import GrepvineDistCore
import GrepvineDocuments

/// Removes single layers of encoding from one value, within a budget for all of them.
struct ValueDecoder {
    /// The content of a stream, a run of base64 or marked text, and the range that encodes it.
    struct Payload {
        var range: Range<Int>
        var content: [UInt8]
        var encodings: GrepEncodings
        /// For a run of base64, the number of layers that may be removed from its content.
        var depth = 0
        /// The text, if the encoding is a byte order mark.
        var marked: MarkedText?
    }

    /// The reasons why a part of the value could not be decoded.
    private(set) var failures: GrepEncodings = []
    /// The number of bytes that may still be produced.
    private var budget: Int
    /// The number of bytes that decompressors have produced, including failed attempts.
    private(set) var work = 0
    /// The number of bytes that may still be read by decompressors, which bounds failed attempts.
    private var inputBudget: Int

    /// The most bytes that decompression may produce, and again transcoding.
    let limit: Int
    private var transcodedBytes = 0
    /// Whether a serialized value has exceeded a limit, after which nothing is transcoded.
    private(set) var exceedsTranscodingLimit = false

    /// The cost of starting a decompressor, as a number of input bytes.
    private static let attemptCost = 1024

    init(limit: Int) {
        self.limit = limit
        budget = limit
        inputBudget = 4 * limit
    }

    /// Returns the JSON of a value that a serializer has written, or nil for any other value.
    mutating func transcode(_ bytes: UnsafeRawBufferPointer, after header: ArraySlice<UInt8>)
        -> (json: DecodedText, annotations: JSONAnnotations)?
    {
        guard unsafe Serializer.mayHaveWritten(bytes), !exceedsTranscodingLimit else { return nil }
        switch unsafe Serializer.transcode(bytes, after: header, limit: limit - transcodedBytes) {
        case .unrecognized: return nil
        case .oversized:
            exceedsTranscodingLimit = true
            work += limit
            return nil
        case .document(let json, let serializer, let annotations):
            transcodedBytes += json.count
            work += json.count
            return (DecodedText(bytes: json, encodings: GrepEncodings(serializer)), annotations)
        }
    }

    /// Returns what a wrapper holds: its streams, or its content if it is base64 or marked text.
    ///
    /// - Parameter depth: The number of layers that may still be removed. A mark is not counted.
    mutating func unwrap(_ bytes: UnsafeRawBufferPointer, depth: Int) -> [Payload] {
        if let text = unsafe MarkedText(bytes) {
            // A library's header before a stream may begin like UTF-16.
            if text.encoding == .utf16,
                unsafe !text.isValid || text.bytes.withUnsafeBytes({ unsafe $0.isBinary }),
                case let payloads = unsafe streams(in: bytes, depth: depth), !payloads.isEmpty
            {
                return payloads
            }
            return [
                Payload(
                    range: 0..<bytes.count, content: text.bytes, encodings: text.encoding,
                    marked: text)
            ]
        }
        if let run = unsafe Base64Run.leading(
            bytes, hasStream: { unsafe hasStream($0, in: bytes) }),
            case (let content, let range) = unsafe run.decode(in: bytes), range.lowerBound == 0,
            unsafe bytes[range.upperBound...].allSatisfy({ $0 == 10 || $0 == 13 })
        {
            return allows(depth)
                ? [Payload(range: 0..<bytes.count, content: content, encodings: .base64)] : []
        }
        return unsafe streams(in: bytes, depth: depth)
    }

    /// Decompresses the streams in some bytes. Adjacent streams form one payload, as in gzip.
    private mutating func streams(in bytes: UnsafeRawBufferPointer, depth: Int) -> [Payload] {
        if let header = unsafe StreamHeader.lz4Block(in: bytes),
            let payload = unsafe decompress(header, in: bytes)
        {
            return allows(depth) ? [payload] : []
        }
        var payloads: [Payload] = []
        var window = 0..<StreamHeader.window
        while let header = unsafe StreamHeader.first(in: bytes, window) {
            guard let payload = unsafe decompress(header, in: bytes) else {
                window = min(header.offset + 1, window.upperBound)..<window.upperBound
                continue
            }
            guard allows(depth) else { break }
            window = payload.range.upperBound..<payload.range.upperBound + StreamHeader.window
            if payloads.last?.range.upperBound == header.offset, var last = payloads.popLast() {
                last.range = last.range.lowerBound..<payload.range.upperBound
                last.content += payload.content
                last.encodings.formUnion(payload.encodings)
                payloads.append(last)
            } else {
                payloads.append(payload)
            }
        }
        return payloads
    }

    /// Decodes the runs of base64 within the lines in `range`, and the streams that they hold.
    mutating func runs(in bytes: UnsafeRawBufferPointer, _ range: Range<Int>, depth: Int)
        -> [Payload]
    {
        let bytes = unsafe bytes.part(0..<range.upperBound)
        var payloads: [Payload] = []
        while let run = unsafe Base64Run.first(
            in: bytes, from: payloads.last?.range.upperBound ?? range.lowerBound,
            hasStream: { unsafe hasStream($0, in: bytes) }), allows(depth)
        {
            var (content, range) = unsafe run.decode(in: bytes)
            var encodings = GrepEncodings.base64
            for depth in (0..<depth).reversed() {
                let inner = unsafe content.withUnsafeBytes { unsafe streams(in: $0, depth: depth) }
                if inner.isEmpty { break }
                for payload in inner { encodings.formUnion(payload.encodings) }
                content = content.replacing(inner) { $0 += $1.content }
            }
            if let text = unsafe content.withUnsafeBytes({ unsafe MarkedText($0) }) {
                content = text.isComplete ? text.bytes : text.bytes + content
                encodings.formUnion(text.encoding)
            }
            payloads.append(
                Payload(range: range, content: content, encodings: encodings, depth: depth - 1))
        }
        return payloads
    }

    /// Returns whether the header in a run begins a stream, and is not there by chance.
    private mutating func hasStream(_ run: Base64Run, in bytes: UnsafeRawBufferPointer) -> Bool {
        var trial = self
        trial.budget = Self.trialBytes
        trial.failures = []
        let payloads = unsafe run.decode(in: bytes).content.withUnsafeBytes {
            unsafe trial.streams(in: $0, depth: 1)
        }
        work = trial.work
        inputBudget = trial.inputBudget - (Self.trialBytes - trial.budget)
        return !payloads.isEmpty || !trial.failures.isEmpty
    }

    private static let trialBytes = 64 << 10

    private mutating func allows(_ depth: Int) -> Bool {
        if depth == 0 { failures.insert(.oversized) }
        return depth > 0
    }

    private mutating func decompress(_ header: StreamHeader, in bytes: UnsafeRawBufferPointer)
        -> Payload?
    {
        guard let format = header.format, inputBudget > 0, budget > 0 else {
            failures.insert(header.format == nil ? header.encoding : .oversized)
            return nil
        }
        let stream = unsafe DecompressedStream(
            bytes.part(header.offset..<bytes.count), format, limit: budget)
        budget -= stream.output.count
        work += stream.output.count
        inputBudget -= stream.consumed + Self.attemptCost
        if stream.end != .complete {
            guard unsafe stream.end == .limitReached || header.isConfirmed(by: stream, in: bytes)
            else { return nil }
            failures.insert(stream.end == .limitReached ? .oversized : .damaged)
            if stream.output.isEmpty { return nil }
        }
        let range = header.offset - header.skipped..<header.offset + max(1, stream.consumed)
        return Payload(range: range, content: stream.output, encodings: header.encoding)
    }
}

extension [UInt8] {
    /// Returns a copy in which `append` writes each payload's content in place of its range.
    func replacing(
        _ payloads: [ValueDecoder.Payload], by append: (inout [UInt8], ValueDecoder.Payload) -> Void
    )
        -> [UInt8]
    {
        var output = [UInt8]()
        var copied = 0
        for payload in payloads {
            output += self[copied..<payload.range.lowerBound]
            append(&output, payload)
            copied = payload.range.upperBound
        }
        output += self[copied...]
        return output
    }
}

extension GrepEncodings {
    /// Creates the encoding of a serialized value.
    init(_ serializer: Serializer) {
        switch serializer {
        case .messagePack: self = .messagePack
        case .pickle: self = .pickle
        case .php: self = .php
        case .marshal: self = .marshal
        case .java: self = .java
        case .json: self = .header
        }
    }
}
