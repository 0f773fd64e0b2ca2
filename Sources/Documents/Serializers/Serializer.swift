/// A serialisation format whose values can be read as JSON documents, without executing anything.
/// docs/reference/serializers.md defines the mapping.
package enum Serializer: Hashable, Sendable {
    case messagePack
    case pickle
    /// PHP's `serialize`, its session format, or igbinary.
    case php
    case marshal
    /// Java's `ObjectOutputStream`.
    case java
    /// JSON behind a library's header.
    case json

    /// Returns false if `transcode` is certain not to recognise `bytes`. Takes constant time.
    package static func mayHaveWritten(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe SerializedLayout(of: bytes) != nil
    }

    /// The words that `transcode` writes of its own, apart from hexadecimal digits and base64.
    package static let generatedWords = [
        "null", "true", "false", "NaN", "Infinity", "Circular", "items", "value", "state",
    ]

    /// Returns whether `bytes` may be serialised, in a format that stores its strings unchanged.
    package static func hasVerbatimStrings(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let layout = unsafe SerializedLayout(of: bytes) else { return false }
        switch layout.format {
        case .messagePack, .php, .marshal: return true
        case .pickle: return unsafe bytes[layout.start] == 0x80 && bytes[layout.start + 1] >= 3
        case .java, .json: return false
        }
    }

    /// Converts one complete value, which may follow a cache library's header, to at most `limit`
    /// bytes of JSON. The caller removes compression and base64.
    ///
    /// - Parameter header: The bytes before the compressed stream that held the value, if any.
    package static func transcode(
        _ bytes: UnsafeRawBufferPointer, after header: ArraySlice<UInt8> = [], limit: Int
    ) -> Transcoding {
        let transcoder = Transcoder()
        defer { withExtendedLifetime(transcoder) {} }
        do {
            let serializer = try unsafe transcoder.read(bytes, after: header)
            let json = try unsafe Array(transcoder.write(limit: limit))
            return .document(json, serializer, transcoder.annotations)
        } catch {
            return error == .oversized ? .oversized : .unrecognized
        }
    }
}

/// The result of converting a serialised value to JSON.
package enum Transcoding: Hashable, Sendable {
    /// The bytes are not exactly one value of a known format.
    case unrecognized
    /// The value exceeds a limit on depth, work or output.
    case oversized
    /// Compact JSON in valid UTF-8.
    case document([UInt8], Serializer, JSONAnnotations = JSONAnnotations())
}

package enum TranscodingError: Error { case malformed, oversized }

/// The strings in the JSON of a serialised value that stand for something else.
package struct JSONAnnotations: Hashable, Sendable {
    /// A `"[Circular]"`.
    package struct Reference: Hashable, Sendable {
        /// The offset of the opening quote.
        package let offset: Int
        /// The place at which the value is written; nil if that is within a member's name.
        package let target: Range<Int>?
    }

    /// The ascending ranges of the base64 that stands for bytes other than UTF-8.
    package var binary: [Range<Int>] = []
    /// The offsets of the strings in which objects have encoded themselves.
    package var opaque: [Int] = []
    package var references: [Reference] = []

    package init() {}

    package var isEmpty: Bool { binary.isEmpty && opaque.isEmpty && references.isEmpty }
}
