/// A serialisation format whose values can be read as JSON documents, without executing anything.
/// docs/reference/serializers.md defines the mapping.
package enum Serializer: Hashable, Sendable {
    case messagePack
    case pickle
    /// PHP's `serialize`, its session format, or igbinary.
    case php
    case marshal

    /// Back references may expand a value to this many bytes, plus `maxExpansion` times its size.
    private static let baseOutputLimit = 1 << 20
    private static let maxExpansion = 64

    /// Returns false if `transcode` is certain not to recognise `bytes`. Takes constant time.
    package static func mayHaveWritten(_ bytes: UnsafeRawBufferPointer) -> Bool {
        unsafe SerializedLayout(of: bytes) != nil
    }

    /// The words that `transcode` writes of its own, apart from hexadecimal digits and base64.
    package static let generatedWords = ["null", "true", "false", "NaN", "Infinity", "Circular"]

    /// Returns whether `bytes` may be serialised, in a format that stores its strings unchanged.
    package static func hasVerbatimStrings(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let layout = unsafe SerializedLayout(of: bytes) else { return false }
        switch layout.format {
        case .messagePack, .php, .igbinary, .marshal: return true
        case .pickle:
            return (3...5).contains { unsafe bytes[layout.start...].starts(with: [0x80, $0]) }
        case .json: return false
        }
    }

    /// Converts one complete value, which may follow a cache library's header, to at most `limit`
    /// bytes of JSON. The caller removes compression and base64.
    ///
    /// - Parameter header: The bytes before the compressed stream that held the value, if any.
    package static func transcode(
        _ bytes: UnsafeRawBufferPointer, after header: ArraySlice<UInt8> = [], limit: Int
    ) -> Transcoding {
        guard let layout = unsafe SerializedLayout(of: bytes) else { return .unrecognized }
        let payload = unsafe [UInt8](bytes.assumingMemoryBound(to: UInt8.self))[layout.start...]
        let limit = min(limit, baseOutputLimit + maxExpansion * payload.count)
        switch layout.format {
        case .messagePack: return MessagePackReader.transcode(payload, as: .messagePack, limit)
        case .pickle: return PickleReader.transcode(payload, as: .pickle, limit)
        case .php: return PHPReader.transcode(payload, as: .php, limit)
        case .igbinary: return IgbinaryReader.transcode(payload, as: .php, limit)
        case .marshal where unsafe header == [1] || layout.start == 1 && bytes[0] == 0:
            return RailsEntryReader.transcode(payload, as: .marshal, limit)
        case .marshal: return MarshalReader.transcode(payload, as: .marshal, limit)
        case .json: return JSONPayloadReader.transcode(payload, as: nil, limit)
        }
    }
}

/// The result of converting a serialised value to JSON.
package enum Transcoding: Hashable, Sendable {
    /// The bytes are not exactly one value of a known format.
    case unrecognized
    /// The value exceeds a limit on depth, work or output.
    case oversized
    /// Compact JSON in valid UTF-8. The serializer is nil for JSON behind a library's header.
    /// `binary` has the ascending ranges of the base64 that stands for bytes other than UTF-8.
    case document([UInt8], Serializer?, binary: [Range<Int>] = [])
}

enum TranscodingError: Error { case malformed, oversized }

/// A parser of one format.
protocol ValueGraphReader {
    init(_ bytes: ArraySlice<UInt8>)
    var graph: ValueGraph { get }
    /// Adds the whole input to `graph`, and returns the root.
    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID
}

extension ValueGraphReader {
    fileprivate static func transcode(
        _ bytes: ArraySlice<UInt8>, as serializer: Serializer?, _ limit: Int
    ) -> Transcoding {
        var reader = Self(bytes)
        do {
            let root = try reader.readDocument()
            let (json, binary) = try ValueGraphWriter.json(of: root, in: reader.graph, limit: limit)
            return .document(json, serializer, binary: binary)
        } catch {
            return error == .oversized ? .oversized : .unrecognized
        }
    }
}
