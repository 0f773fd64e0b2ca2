package import GrepvineDistCore
import GrepvineDocuments

/// The fast path of `DecodedValue`, for a string that is one serialized value in at most one
/// wrapper. It reads the value in place, and is reused for the next (docs/design/documents.md).
///
/// The stored bytes must stay valid as long as the value is used.
@safe package final class SerializedValue {
    private let transcoder = Transcoder()
    private(set) var stored = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
    /// The serialized bytes: those of the wrapper's payload, or else the stored ones.
    private(set) var content = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
    /// The wrapper and the serializer.
    package private(set) var encodings: GrepEncodings = []
    /// The payloads of the wrappers and their decoder; nil if the stored bytes look serialized.
    private var unwrapped: (payloads: [ValueDecoder.Payload], decoder: ValueDecoder)?

    package init() {}

    /// Reads a string. Returns false if it is anything else.
    package func read(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe stored = bytes
        unsafe content = bytes
        if unwrapped != nil { unwrapped = nil }
        encodings = []
        var header: ArraySlice<UInt8> = []
        if unsafe !Serializer.mayHaveWritten(bytes) {
            guard let payload = unwrap() else { return false }
            // The array does not change while `unwrapped` holds it.
            unsafe content = payload.content.withUnsafeBytes { unsafe $0 }
            header = unsafe ArraySlice(bytes[..<payload.range.lowerBound])
            encodings = payload.encodings
        }
        guard let serializer = unsafe try? transcoder.read(content, after: header) else {
            return false
        }
        encodings.formUnion(GrepEncodings(serializer))
        return true
    }

    /// Whether a string of the value may be a compressed stream or base64.
    var mayHaveEncodedStrings: Bool {
        unsafe StreamHeader.exists(in: content)
            || Base64Run.first(in: content, from: 0, hasStream: { _ in true }) != nil
    }

    /// Returns the only wrapper of the stored bytes, if there is nothing else to decode beside it.
    @inline(never)
    private func unwrap() -> ValueDecoder.Payload? {
        var decoder = ValueDecoder(limit: DecodedValue.maxBytes)
        let payloads = unsafe decoder.unwrap(stored, depth: DecodedValue.maxDepth)
        unwrapped = (payloads, decoder)
        guard payloads.count == 1, decoder.failures.isEmpty else { return nil }
        let range = payloads[0].range
        for gap in unsafe [0..<range.lowerBound, range.upperBound..<stored.count] {
            guard gap.count <= DecodedValue.maxHeaderBytes,
                unsafe Base64Run.first(in: stored.part(gap), from: 0, hasStream: { _ in true })
                    == nil
            else { return nil }
        }
        return payloads[0]
    }

    /// The number of bytes that decompression has produced.
    package var decodedBytes: Int { unwrapped?.decoder.work ?? 0 }

    var isWrapped: Bool { unwrapped != nil }

    /// Returns all forms of the string that was read last, without decompressing it again.
    package func decoded() -> DecodedValue {
        let decoder = unwrapped?.decoder ?? ValueDecoder(limit: DecodedValue.maxBytes)
        return unsafe DecodedValue(
            stored, [0..<stored.count], decoder, unwrapped: unwrapped?.payloads)
    }

    /// Returns the JSON that some paths need, until the next call; nil if it exceeds a limit.
    func json(reachedBy paths: PathPrefixes?) -> UnsafeRawBufferPointer? {
        unsafe try? transcoder.write(paths, limit: DecodedValue.maxBytes)
    }

    /// Returns the whole document, until the next call; nil if it exceeds a limit.
    package func wholeJSON() -> UnsafeRawBufferPointer? { unsafe json(reachedBy: nil) }

    /// The kind of the last `json`.
    var kind: DocumentKind { .serialized(transcoder.annotations) }

    /// Whether `DecodedValue` has the document too.
    var isWithinLimits: Bool { transcoder.fits(within: DecodedValue.maxBytes) }

    /// See `Transcoder.containsString`.
    func containsString(where test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        unsafe transcoder.containsString(where: test)
    }
}
