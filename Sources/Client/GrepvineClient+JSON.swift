public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// Reading and writing `Codable` values as JSON.
extension GrepvineClient {
    /// Reads a key and decodes its value as JSON, using the configuration's `jsonDecoder`.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - type: The type to decode.
    ///   - consistency: The consistency level, or nil for the configuration's `readConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The decoded value, or nil if the key does not exist or has expired.
    /// - Throws: `badValue` if the value cannot be decoded as `type`, `wrongType` if it is a
    ///   collection, or any failure of `get(_:consistency:atLeast:timeout:)`.
    public func get<Value: Decodable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> Value? {
        try await entry(key, as: type, consistency: consistency, timeout: timeout)?.value
    }

    /// Reads a key and decodes its value as JSON, and also returns its version and expiry.
    ///
    /// The parameters and failures are those of `get(_:as:consistency:timeout:)`.
    public func entry<Value: Decodable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineDecodedEntry<Value>? {
        let key = key.grepvineKey
        guard let entry = try await get(key, consistency: consistency, timeout: timeout)
        else { return nil }
        return GrepvineDecodedEntry(
            value: try decodeJSON(entry, of: key, as: type), version: entry.version,
            expiry: entry.expiry)
    }

    /// Reads several keys concurrently and decodes their values as JSON.
    ///
    /// The other parameters are those of `get(_:consistency:timeout:)`.
    ///
    /// - Returns: The values by key. Missing and expired keys are omitted.
    /// - Throws: `badValue` if any value cannot be decoded, or the first failure of any read.
    public func get<Value: Decodable>(
        _ keys: some Sequence<some GrepvineKeyConvertible>, as type: Value.Type,
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> [GrepvineKey: Value] {
        try decodeJSON(try await get(keys, consistency: consistency, timeout: timeout), as: type)
    }

    /// Encodes a value as JSON and writes it with content type `json`.
    ///
    /// The configuration's `jsonEncoder` is used. Equal values can have different bytes, for
    /// example if they contain a `Set`. The other parameters are those of
    /// `set(_:_:contentType:expiration:consistency:retrying:timeout:)`.
    ///
    /// - Returns: A receipt with the version of the write and the number of acknowledgements.
    /// - Throws: `badValue` if the value cannot be encoded, or any failure of a write.
    @discardableResult
    public func set(
        _ key: some GrepvineKeyConvertible, json value: some Encodable,
        expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, retrying version: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await set(
            key, try encodeJSON(value), contentType: .json, expiration: expiration,
            consistency: consistency, retrying: version, timeout: timeout)
    }

    /// Encodes a value as JSON and atomically writes it if the key meets a condition.
    ///
    /// The other parameters are those of `set(_:_:if:contentType:expiration:timeout:)`.
    ///
    /// - Returns: The version of the new value, or nil if the condition did not hold.
    /// - Throws: `badValue` if the value cannot be encoded, or any failure of a conditional write.
    public func set(
        _ key: some GrepvineKeyConvertible, json value: some Encodable,
        if condition: GrepvineCondition, expiration: GrepvineExpiration = .never,
        timeout: Duration? = nil
    ) async throws -> GrepvineVersion? {
        try await set(
            key, try encodeJSON(value), if: condition, contentType: .json, expiration: expiration,
            timeout: timeout)
    }

    /// Encodes several values as JSON and writes them concurrently.
    ///
    /// The other parameters are those of `set(_:contentType:expiration:consistency:timeout:)`.
    ///
    /// - Returns: A receipt or a failure for each key.
    /// - Throws: `badValue`, before anything is sent, if any value cannot be encoded.
    public func set(
        json values: [some GrepvineKeyConvertible & Hashable: some Encodable],
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        try await set(
            try values.mapValues { try encodeJSON($0) }, contentType: .json, expiration: expiration,
            consistency: consistency, timeout: timeout)
    }

    /// Atomically replaces a JSON value with the result of a closure, using compare-and-set.
    ///
    /// `transform` receives the decoded value, or nil if the key does not exist, and returns the
    /// new value, or nil to delete the key. It may run several times. The new value has the content
    /// type `json`. The other parameters are those of
    /// `update(_:contentType:expiration:maxAttempts:timeout:_:)`.
    ///
    /// - Returns: The version of the new value or of the deletion.
    /// - Throws: The error thrown by `transform`, `badValue` if a value cannot be decoded or
    ///   encoded, or any failure of an update.
    @discardableResult
    public func update<Value: Codable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .keep, maxAttempts: Int = 100, timeout: Duration? = nil,
        _ transform: (Value?) throws -> Value?
    ) async throws -> GrepvineVersion {
        let key = key.grepvineKey
        return try await update(
            key, contentType: .json, expiration: expiration, maxAttempts: maxAttempts,
            timeout: timeout
        ) { entry in
            let old = try entry.map { try decodeJSON($0, of: key, as: type) }
            return try transform(old).map { try encodeJSON($0) }
        }
    }

    func encodeJSON(_ value: some Encodable) throws(GrepvineFailure) -> [UInt8] {
        do {
            return Array(try configuration.jsonEncoder().encode(value))
        } catch {
            throw GrepvineFailure(.badValue, "cannot encode \(type(of: value)) as JSON: \(error)")
        }
    }

    func decodeJSON<Value: Decodable>(_ entries: [GrepvineKey: GrepvineEntry], as type: Value.Type)
        throws
        -> [GrepvineKey: Value]
    {
        Dictionary(
            uniqueKeysWithValues: try entries.map { key, entry in
                (key, try decodeJSON(entry, of: key, as: type))
            })
    }

    func decodeJSON<Value: Decodable>(
        _ entry: GrepvineEntry, of key: GrepvineKey, as type: Value.Type
    )
        throws(GrepvineFailure) -> Value
    {
        guard !entry.contentType.isCollection else { throw .collection(at: key) }
        return try decodeJSON(entry.value, of: key, as: type)
    }

    func decodeJSON<Value: Decodable>(
        _ bytes: [UInt8], of key: GrepvineKey, as type: Value.Type
    ) throws(GrepvineFailure) -> Value {
        do {
            return try configuration.jsonDecoder().decode(type, from: Data(bytes))
        } catch {
            throw GrepvineFailure(
                .badValue, "cannot decode the value of \(key) as \(type): \(error)")
        }
    }
}

/// A value that was decoded from JSON, with its version and expiry.
public struct GrepvineDecodedEntry<Value> {
    /// The decoded value.
    public var value: Value
    /// The version of the write that produced the value, for a conditional write.
    public var version: GrepvineVersion
    /// The time at which the key expires, or nil if it does not expire.
    public var expiry: GrepvineTime?
}

extension GrepvineDecodedEntry: Sendable where Value: Sendable {}
extension GrepvineDecodedEntry: Equatable where Value: Equatable {}

extension GrepvineClientConfiguration {
    /// Creates the default JSON encoder, which sorts object keys and does not escape slashes, so
    /// that a grep finds URLs and paths.
    ///
    /// Dates of the years 1 to 9999 are written in ISO 8601, in UTC, with the digits that are
    /// needed to decode an equal `Date`: `2026-01-02T03:04:05.75Z`. Other dates are an error.
    public static let defaultJSONEncoder: @Sendable () -> JSONEncoder = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.dateEncodingStrategy = .custom { try JSONDate($0).encode(to: $1) }
        return encoder
    }

    /// Creates the default JSON decoder, which reads dates in ISO 8601 with any offset from UTC and
    /// any number of fractional digits.
    public static let defaultJSONDecoder: @Sendable () -> JSONDecoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom { try JSONDate(from: $0).date }
        return decoder
    }
}

extension GrepvineTime {
    /// The current time according to this machine's wall clock.
    public static var now: GrepvineTime { GrepvineTime(Date()) }

    /// Creates a time from a `Date`, rounded to the nearest millisecond. A date out of range
    /// becomes the earliest or latest time, and NaN the latest.
    public init(_ date: Date) {
        let milliseconds = (date.timeIntervalSince1970 * 1000).rounded()
        self.init(milliseconds: Int64(exactly: milliseconds) ?? (milliseconds < 0 ? .min : .max))
    }

    /// This time as a `Date`.
    public var date: Date { Date(timeIntervalSince1970: Double(milliseconds) / 1000) }
}
