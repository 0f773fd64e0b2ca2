// The declarations of Foundation that the client uses, for macos-check.sh. Nothing here runs.

public protocol LocalizedError: Error {
    var errorDescription: String? { get }
}

public struct Data: RandomAccessCollection, Codable, Hashable, Sendable {
    public init(_ bytes: some Sequence<UInt8>) {}
    public var startIndex: Int { 0 }
    public var endIndex: Int { 0 }
    public subscript(index: Int) -> UInt8 { 0 }
}

public struct UUID: Codable, Hashable, Sendable {
    public init?(uuidString: String) {}
    public var uuidString: String { "" }
}

public struct Date: Codable, Comparable, Hashable, Sendable {
    public enum Format { case iso8601 }

    public static let distantPast = Date(timeIntervalSince1970: 0)
    public static func < (left: Date, right: Date) -> Bool { false }
    public init(timeIntervalSince1970: Double) {}
    public init(timeIntervalSinceReferenceDate: Double) {}
    public init(_ text: String, strategy: Format) throws {}
    public var timeIntervalSince1970: Double { 0 }
    public var timeIntervalSinceReferenceDate: Double { 0 }
    public func formatted(_ format: Format) -> String { "" }
}

open class JSONEncoder {
    public enum OutputFormatting { case sortedKeys, withoutEscapingSlashes }
    public enum DateEncodingStrategy { case custom(@Sendable (Date, any Encoder) throws -> Void) }

    public var outputFormatting: [OutputFormatting] = []
    public var dateEncodingStrategy: DateEncodingStrategy?
    public init() {}
    public func encode(_ value: some Encodable) throws -> Data { fatalError() }
}

open class JSONDecoder {
    public enum DateDecodingStrategy { case custom(@Sendable (any Decoder) throws -> Date) }

    public var dateDecodingStrategy: DateDecodingStrategy?
    public init() {}
    public func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value {
        fatalError()
    }
}
