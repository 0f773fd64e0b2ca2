public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// Reading and writing `Codable` values as JSON.
extension Client {
    /// Reads a key and decodes its value as JSON, using the configuration's `jsonDecoder`.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - type: The type to decode.
    ///   - consistency: The consistency level, or nil for the configuration's `readConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The decoded value, or nil if the key does not exist or has expired.
    /// - Throws: `badValue` if the value cannot be decoded as `type`, or any failure of
    ///   `get(_:consistency:atLeast:timeout:)`.
    public func get<Value: Decodable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> Value? {
        let key = key.grepvineKey
        guard let entry = try await get(key, consistency: consistency, timeout: timeout)
        else { return nil }
        do {
            return try configuration.jsonDecoder().decode(type, from: Data(entry.value))
        } catch {
            throw Failure(.badValue, "cannot decode the value of \(key) as \(type): \(error)")
        }
    }

    /// Encodes a value as JSON and writes it with content type `json`.
    ///
    /// The configuration's `jsonEncoder` is used. By default it sorts object keys, so equal values
    /// produce equal bytes. The other parameters are those of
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
        let bytes: [UInt8]
        do {
            bytes = Array(try configuration.jsonEncoder().encode(value))
        } catch {
            throw Failure(.badValue, "cannot encode \(Swift.type(of: value)) as JSON: \(error)")
        }
        return try await set(
            key, bytes, contentType: .json, expiration: expiration, consistency: consistency,
            retrying: version, timeout: timeout)
    }
}

extension ClientConfiguration {
    /// Creates the default JSON encoder, which sorts object keys and encodes dates as numbers. It
    /// does not escape slashes, so that a grep finds URLs and paths.
    public static let defaultJSONEncoder: @Sendable () -> JSONEncoder = {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return encoder
    }
}

extension WallTime {
    /// The current time according to this machine's wall clock.
    public static var now: GrepvineTime { WallTime(Date()) }

    /// Creates a time from a `Date`, rounded to the nearest millisecond.
    public init(_ date: Date) {
        self.init(milliseconds: Int64((date.timeIntervalSince1970 * 1000).rounded()))
    }

    /// This time as a `Date`.
    public var date: Date { Date(timeIntervalSince1970: Double(milliseconds) / 1000) }
}
