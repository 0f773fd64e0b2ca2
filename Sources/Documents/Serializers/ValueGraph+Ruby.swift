/// The three ways in which Marshal writes an object, with the classes that have a simpler form.
extension ValueGraph {
    private static let julianDayOfEpoch = 2_440_588

    /// Returns an object or struct, given its alternating names and values.
    mutating func rubyObject(_ className: String, variables: [ID]) throws(TranscodingError) -> Value
    {
        var items = variables
        for index in stride(from: 0, to: items.count, by: 2) {
            let name = self[items[index]].bytes
            if name.first == UInt8(ascii: "@") { items[index] = try add(.string(name.dropFirst())) }
        }
        switch className {
        case "ActiveSupport::Cache::Entry":
            let entry = try add(.map(items))
            // A compressed entry is only a header. The caller finds the document in its stream.
            guard member("compressed", of: entry).flatMap(text) != "true" else { throw .malformed }
            return .alias(member("value", of: entry) ?? entry)
        case "Set" where items.count == 2:
            let pairs = self[items[1]].items
            return .array(stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] })
        default: return .map(items)
        }
    }

    /// Returns an object, given the result of its `marshal_dump`.
    func rubyObject(_ className: String, state: ID) -> Value {
        let items = self[state].items
        switch className {
        case "ActiveSupport::TimeWithZone": return .alias(items.first ?? state)
        case "Date", "DateTime":
            // The period, and the Julian day, seconds and nanoseconds in UTC.
            let fields = items.prefix(4).compactMap(smallInteger)
            guard fields.count == 4, fields[0] == 0,
                let text = ISO8601.timestamp(
                    seconds: (fields[1] - Self.julianDayOfEpoch) * 86_400 + fields[2],
                    microseconds: UInt64(clamping: fields[3] / 1000))
            else { return .alias(state) }
            return .text(className == "Date" ? String(text.prefix(10)) : text)
        default: return .alias(state)
        }
    }

    /// Returns an object, given the result of its `_dump`.
    static func rubyObject(_ className: String, dump: ArraySlice<UInt8>) throws(TranscodingError)
        -> Value
    {
        var input = SerializedInput(dump)
        switch className {
        case "BigDecimal":
            _ = try input.bytes(until: ":")
            let text = String(decoding: input.rest, as: UTF8.self)
            // Ruby writes 19.99 as 0.1999e2. A double preserves 15 digits, and prints them plainly.
            guard text.utf8.count <= 19, let number = Double(text), number.isNormal else {
                return try .number(text)
            }
            return .float(number)
        case "Time" where dump.count == 8:
            // Two words of bit fields, in UTC.
            let (high, low) = try (input.littleEndian(4), input.littleEndian(4))
            let date = ISO8601.date(
                1900 + (high >> 14 & 0xffff), 1 + (high >> 10 & 15), high >> 5 & 31)
            let time = ISO8601.time(
                high & 31, low >> 26, low >> 20 & 63, microseconds: low & 0xfffff)
            return .text("\(date)T\(time)Z")
        default: return .string(dump)
        }
    }
}
