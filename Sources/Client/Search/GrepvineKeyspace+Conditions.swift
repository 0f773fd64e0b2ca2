public import GrepvineDistCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// How a member of a document must compare with a value.
@nonexhaustive public enum GrepComparison: Sendable {
    /// The member has the value. Nil also selects documents without the member.
    case equal
    /// The member has another value, or is missing. Nil selects those that have any value.
    case notEqual
    /// The member is less than the value.
    case less
    /// The member is less than the value, or equal to it.
    case atMost
    /// The member is greater than the value.
    case greater
    /// The member is greater than the value, or equal to it.
    case atLeast
}

extension GrepvineKeyspace {
    /// Returns a query with conditions on the members of JSON documents. Nothing is sent.
    ///
    ///     let cheap = try products.query(where: ("brand", .equal, brand), ("price", .less, 50))
    ///
    /// No name and no value can change the meaning of a condition, so both may be user input.
    ///
    /// - Parameters:
    ///   - base: The query to which the conditions are added. The default selects every value.
    ///   - conditions: The conditions, all of which must hold. A member has its stored name, with
    ///     dots if it is nested, as in `address.city`. A value is encoded like those of the keyspace.
    ///     Numbers and dates are ordered by their values, and strings by their code points.
    /// - Throws: `badValue` if a value cannot be encoded, or `badRequest` if it is an object or an
    ///   array, or has no order and the comparison needs one.
    public func query(
        _ base: GrepQuery = "", where conditions: (String, GrepComparison, any Encodable)...
    ) throws -> GrepQuery {
        let json = JSONCoder(client.configuration)
        let texts = try conditions.map { try MemberCondition($0.0, $0.1, $0.2, json).text }
        var query = base
        let all = (base.filter.jsonPath.map { [$0] } ?? []) + texts
        if !all.isEmpty { query.filter.jsonPath = all.map { "(\($0))" }.joined(separator: " && ") }
        return query
    }
}

/// The comparison of a member with a Swift value, in the syntax of `GrepFilter.jsonPath`.
private struct MemberCondition {
    private let path: String
    private let comparison: GrepComparison
    /// The value as JSON, which is also a literal of a path.
    private let literal: String
    private let isDate: Bool

    init(_ member: String, _ comparison: GrepComparison, _ value: any Encodable, _ json: JSONCoder)
        throws(GrepvineError)
    {
        var path = "$"
        for name in member.utf8.split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        {
            let quoted = try json.encode(String(decoding: name, as: UTF8.self))
            path += "[\(String(decoding: quoted, as: UTF8.self))]"
        }
        self.path = path
        self.comparison = comparison
        let bytes = try json.encode(value)
        literal = String(decoding: bytes, as: UTF8.self)
        isDate = value is Date
        guard bytes.first != UInt8(ascii: "{"), bytes.first != UInt8(ascii: "[") else {
            throw .notApplied(.badRequest, "\(member) cannot be compared with an object or array")
        }
        guard
            [.equal, .notEqual].contains(comparison)
                || !["null", "true", "false"].contains(literal)
        else { throw .notApplied(.badRequest, "\(literal) has no order to compare \(member) by") }
    }

    var text: String {
        // `Codable` omits a member that is nil.
        if literal == "null" {
            return comparison == .equal
                ? "!\(path) || \(path) == null" : "\(path) && \(path) != null"
        }
        if isDate, literal.hasSuffix("Z\""), let dateText { return dateText }
        let sign =
            switch comparison {
            case .equal: "=="
            case .notEqual: "!="
            case .less: "<"
            case .atMost: "<="
            case .greater: ">"
            case .atLeast: ">="
            }
        return "\(path) \(sign) \(literal)"
    }

    /// The condition for an order of dates in ISO 8601. They sort as text, except that `Z` follows
    /// the digits: `05Z` and `05.2Z` are earlier than `05.25Z`. Such truncations are tested apart.
    private var dateText: String? {
        let stem = literal.dropFirst().dropLast(2)
        let seconds = stem.prefix { $0 != "." }
        let digits = stem.dropFirst(seconds.count + 1)
        let nested = digits.dropFirst().reversed().reduce("") { "(\($1)\($0))?" }
        let fraction = digits.first.map { "([.]\($0)\(nested))?" } ?? ""
        let isTruncation = "match(\(path), \"\(seconds)\(fraction)Z\")"
        let isAtMost = "\(path) < \"\(stem)\" || \(isTruncation)"
        let isLater = "\(path) > \"\(stem)\" && !\(isTruncation)"
        return switch comparison {
        case .equal, .notEqual: nil
        case .less: "(\(isAtMost)) && \(path) != \(literal)"
        case .atMost: isAtMost
        case .greater: isLater
        case .atLeast: "\(isLater) || \(path) == \(literal)"
        }
    }
}
