package import GrepvineDistCore

/// A structured log event. The node creates it; the runtime adds the time and writes it. User keys
/// and values may appear only at debug level.
package struct LogEvent: Hashable, Sendable {
    package struct Field: Hashable, Sendable {
        package var name: String
        package var value: LogValue
    }

    package var level: GrepvineLogEvent.Level
    /// A stable event name such as `member-joined`. Variable data belongs in `fields`.
    package var name: String
    /// The event's fields, in output order.
    package var fields: [Field]

    /// - Parameter hint: Advice for the operator, which becomes the last field.
    package init(
        _ level: GrepvineLogEvent.Level, _ name: String,
        _ fields: KeyValuePairs<String, LogValue> = [:], hint: String? = nil
    ) {
        self.level = level
        self.name = name
        self.fields = fields.map { Field(name: $0.key, value: $0.value) }
        add("hint", hint.map(LogValue.text))
    }

    /// Appends a field, unless its value is nil.
    mutating func add(_ name: String, _ value: LogValue?) {
        if let value { fields.append(Field(name: name, value: value)) }
    }
}

/// The value of a log event's field.
package enum LogValue: Hashable, Sendable {
    case text(String)
    case integer(Int64)
    case flag(Bool)
    /// Written in milliseconds.
    case duration(Duration)

    /// A text value from the description of `value`.
    package static func of(_ value: some CustomStringConvertible) -> LogValue {
        .text(value.description)
    }

    package static func count(_ value: some BinaryInteger) -> LogValue {
        .integer(Int64(clamping: value))
    }
}

extension LogValue: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral,
    ExpressibleByBooleanLiteral
{
    package init(stringLiteral text: String) { self = .text(text) }
    package init(integerLiteral number: Int64) { self = .integer(number) }
    package init(booleanLiteral value: Bool) { self = .flag(value) }
}
