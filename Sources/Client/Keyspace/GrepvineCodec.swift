public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// The conversion between the values of a keyspace and stored bytes, for a type that is not stored
/// as JSON. For a Protocol Buffers message:
///
///     let codec = GrepvineCodec<Order>(
///         encode: { try $0.serializedBytes() }, decode: { try Order(serializedBytes: $0) })
///     let orders = client.keyspace("orders:", id: UUID.self, codec: codec)
public struct GrepvineCodec<Value: Sendable>: Sendable {
    var contentType: GrepvineContentType
    /// Whether `decode` accepts any bytes, including the internal format of a collection.
    fileprivate var isRaw = false
    /// Whether a value is stored as it is, even if it has a `TagHeader`.
    fileprivate(set) var isVerbatim = false
    let encode: @Sendable (Value) throws(GrepvineError) -> [UInt8]
    let decode: @Sendable ([UInt8], _ key: GrepvineKey) throws(GrepvineError) -> Value

    func value(of entry: StoredEntry, at key: GrepvineKey) throws(GrepvineError) -> Value {
        guard isRaw || !entry.contentType.isCollection else { throw .collection(at: key) }
        return try decode(entry.value, key)
    }
}

extension GrepvineCodec {
    /// Creates a codec. An error of either function reaches the caller as `badValue`.
    ///
    /// - Parameters:
    ///   - contentType: The content type to store with each value.
    ///   - encode: Returns the bytes of a value.
    ///   - decode: Returns the value that has these bytes.
    public init(
        contentType: GrepvineContentType = .bytes,
        encode: @escaping @Sendable (Value) throws -> [UInt8],
        decode: @escaping @Sendable ([UInt8]) throws -> Value
    ) {
        self.contentType = contentType
        self.encode = { value throws(GrepvineError) in
            do {
                return try encode(value)
            } catch {
                throw .notApplied(.badValue, "cannot encode \(Value.self): \(error)")
            }
        }
        self.decode = { bytes, key throws(GrepvineError) in
            do {
                return try decode(bytes)
            } catch {
                throw .notApplied(
                    .badValue, "cannot decode the value of \(key) as \(Value.self): \(error)")
            }
        }
    }
}

extension GrepvineCodec<[UInt8]> {
    static let bytes = Self(
        contentType: .bytes, isRaw: true, encode: { $0 }, decode: { bytes, _ in bytes })
    static let verbatim = Self(
        contentType: .bytes, isRaw: true, isVerbatim: true, encode: { $0 },
        decode: { bytes, _ in bytes })
}

extension GrepvineCodec<Data> {
    fileprivate static let data = Self(
        contentType: .bytes, isRaw: true, encode: { Array($0) }, decode: { bytes, _ in Data(bytes) }
    )
}

extension GrepvineCodec<String> {
    static let text = Self(
        contentType: .text, encode: { Array($0.utf8) },
        decode: { bytes, key throws(GrepvineError) in
            if let text = String(validating: bytes, as: UTF8.self) { return text }
            throw .notApplied(.badValue, "the value of \(key) is not valid UTF-8")
        })
}

extension GrepvineCodec where Value: Codable {
    /// Selects the codec at run time, so that generic code gets the same one as concrete code.
    init(_ configuration: GrepvineClientConfiguration) {
        let raw: Any? =
            switch Value.self {
            case is String.Type: GrepvineCodec<String>.text
            case is [UInt8].Type: GrepvineCodec<[UInt8]>.bytes
            case is Data.Type: GrepvineCodec<Data>.data
            default: nil
            }
        let json = JSONCoder(configuration)
        self =
            raw as? Self
            ?? Self(
                contentType: .json,
                encode: { value throws(GrepvineError) in try json.encode(value) },
                decode: { bytes, key throws(GrepvineError) in try json.decode(bytes, of: key) })
    }
}

/// The JSON encoder and decoder of a configuration, with the client's errors.
struct JSONCoder: Sendable {
    private let makeEncoder: @Sendable () -> JSONEncoder
    private let makeDecoder: @Sendable () -> JSONDecoder

    init(_ configuration: GrepvineClientConfiguration) {
        makeEncoder = configuration.jsonEncoder
        makeDecoder = configuration.jsonDecoder
    }

    func encode(_ value: some Encodable) throws(GrepvineError) -> [UInt8] {
        do {
            return Array(try makeEncoder().encode(value))
        } catch {
            throw .notApplied(.badValue, "cannot encode \(type(of: value)) as JSON: \(error)")
        }
    }

    func decode<Value: Decodable>(_ bytes: [UInt8], of key: GrepvineKey) throws(GrepvineError)
        -> Value
    {
        do {
            return try makeDecoder().decode(Value.self, from: Data(bytes))
        } catch {
            throw .notApplied(
                .badValue, "cannot decode the value of \(key) as \(Value.self): \(error)")
        }
    }
}

extension GrepvineClientConfiguration {
    /// Creates the default JSON encoder, which sorts object keys and does not escape slashes, so
    /// that a grep finds URLs and paths.
    ///
    /// Dates of the years 1 to 9999 are written in ISO 8601, in UTC, with the digits that are
    /// needed to decode an equal `Date`: `2026-01-02T03:04:05.75Z`. Other dates are an error.
    static let defaultJSONEncoder: @Sendable () -> JSONEncoder = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.dateEncodingStrategy = .custom { try JSONDate($0).encode(to: $1) }
        return encoder
    }

    /// Creates the default JSON decoder, which reads dates in ISO 8601 with any offset from UTC and
    /// any number of fractional digits.
    static let defaultJSONDecoder: @Sendable () -> JSONDecoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom { try JSONDate(from: $0).date }
        return decoder
    }
}

extension GrepvineTime {
    /// Creates a time from a `Date`, rounded to the nearest millisecond. A date out of range
    /// becomes the earliest or latest time, and NaN the latest.
    public init(_ date: Date) {
        let milliseconds = (date.timeIntervalSince1970 * 1000).rounded()
        self.init(milliseconds: Int64(exactly: milliseconds) ?? (milliseconds < 0 ? .min : .max))
    }

    /// This time as a `Date`.
    public var date: Date { Date(timeIntervalSince1970: Double(milliseconds) / 1000) }
}
