/// The way in which a class of the JDK is read, where its fields would not read naturally. The
/// layouts are those of the JDK's page "Serialized Form".
enum JavaForm {
    typealias Value = ValueGraph.Value

    /// The data that one class has written for an object.
    struct ClassData {
        /// A map of its fields.
        let fields: Value
        /// An array of the objects that follow the fields.
        let objects: Value
        /// The first block of primitive values among those objects.
        let block: Value
    }

    /// One field holds the whole value.
    case field(StaticString)
    /// The objects are elements or alternating keys and values, apart from a few at either end.
    case collection(ValueGraph.Kind, leading: Int = 0, trailing: Int = 0)
    /// The fields are the only element, or the only key and value.
    case singleton(ValueGraph.Kind)
    /// A subclass whose fields add nothing to the collection.
    case view
    case immutableCollection, vector, stringBuilder
    case bigInteger, bigDecimal, uuid
    case date, timestamp, time

    init?(ofClass name: UnsafeRawBufferPointer) {
        guard unsafe name.begins("java.") else { return nil }
        let name = unsafe String(decoding: name.dropFirst(5), as: UTF8.self)
        let isView =
            name.hasPrefix("util.Collections$Unmodifiable")
            || name.hasPrefix("util.Collections$Synchronized")
        guard let form = Self.forms[name] ?? (isView ? .view : nil) else { return nil }
        self = form
    }

    private static let forms: [String: JavaForm] = {
        let groups: [(form: JavaForm, package: String, classes: String)] = [
            (.field("value"), "lang.", "Boolean Byte Character Short Integer Long Float Double"),
            (.field("value"), "util.concurrent.atomic.Atomic", "Integer Long Reference"),
            (.field("string"), "net.", "URI"),
            (.field("a"), "util.", "Arrays$ArrayList"),
            (.field("al"), "util.concurrent.", "CopyOnWriteArraySet"),
            (.field("elements"), "util.", "EnumSet$SerializationProxy"),
            (.field("c"), "util.Collections$", "UnmodifiableCollection SynchronizedCollection"),
            (.field("m"), "util.Collections$", "UnmodifiableMap SynchronizedMap"),
            (.collection(.array), "util.", "ArrayList LinkedList ArrayDeque PriorityQueue HashSet"),
            (.collection(.array), "util.", "Collections$EmptyList Collections$EmptySet"),
            (.collection(.array), "util.concurrent.", "CopyOnWriteArrayList"),
            (.collection(.array, leading: 1), "util.", "TreeSet"),
            (.collection(.array, trailing: 1), "util.concurrent.ConcurrentLinked", "Queue Deque"),
            (.collection(.map), "util.", "HashMap Hashtable TreeMap EnumMap IdentityHashMap"),
            (.collection(.map), "util.", "Collections$EmptyMap"),
            (.collection(.map, trailing: 1), "util.concurrent.", "ConcurrentSkipListMap"),
            (.collection(.map, trailing: 2), "util.concurrent.", "ConcurrentHashMap"),
            (.singleton(.array), "util.Collections$Singleton", "List Set"),
            (.singleton(.map), "util.Collections$Singleton", "Map"),
            (.view, "util.", "LinkedHashMap"),
            (.immutableCollection, "util.", "CollSer"),
            (.vector, "util.", "Vector"),
            (.stringBuilder, "lang.", "StringBuilder"),
            (.bigInteger, "math.", "BigInteger"),
            (.bigDecimal, "math.", "BigDecimal"),
            (.uuid, "util.", "UUID"),
            (.date, "util.", "Date"),
            (.timestamp, "sql.", "Timestamp"),
            (.time, "time.", "Ser"),
        ]
        return Dictionary(
            uniqueKeysWithValues: groups.flatMap { group in
                group.classes.split(separator: " ").map { (group.package + $0, group.form) }
            })
    }()

    /// Returns the value of an object. Throws if the data does not have the class's layout.
    ///
    /// - Parameter inherited: The value that a superclass has given the object.
    func value(of data: ClassData, extending inherited: Value?, in graph: inout ValueGraph)
        throws(TranscodingError) -> Value
    {
        func field(_ name: StaticString) throws(TranscodingError) -> ValueGraph.ID {
            try required(graph.member(name, of: data.fields))
        }
        func integer(_ name: StaticString) throws(TranscodingError) -> Int {
            let value = graph[try field(name)]
            return try required(value.kind == .integer ? value.start : nil)
        }
        var block = unsafe SerializedInput(graph.bytes(of: data.block))
        switch self {
        case .field(let name): return .alias(try field(name))
        case .collection(let kind, let leading, let trailing):
            return try Self.collection(kind, data.objects, leading, trailing, in: &graph)
        case .singleton(let kind):
            let height = graph.stack.count
            try graph.pushItems(of: data.fields.dropFirst(1), step: 2)
            return try graph.container(kind, above: height)
        case .view: return inherited ?? data.fields
        case .immutableCollection:
            let kind: ValueGraph.Kind = try integer("tag") & 0xff == 3 ? .map : .array
            return try Self.collection(kind, data.objects, 0, 0, in: &graph)
        case .vector:
            let elements = try graph[field("elementData")]
            let count = try integer("elementCount")
            guard elements.kind == .array, count >= 0 else { throw .malformed }
            return try Self.collection(.array, elements, 0, elements.count - count, in: &graph)
        case .stringBuilder:
            // The array of characters is longer than the text, and is filled with NUL.
            let characters = try graph.copyBytes(of: graph[graph.item(0, of: data.objects)])
            let units = String(decoding: characters, as: UTF8.self).utf16
            return try graph.string(
                String(decoding: units.prefix(block.bigEndian(4)), as: UTF16.self))
        case .bigInteger:
            let isNegative = try integer("signum") < 0
            let bytes = try graph.copyBytes(of: graph[field("magnitude")])
            let start = graph.text.count
            for byte in bytes.reversed() { graph.text.append(byte) }
            let magnitude = try graph.generated(since: start)
            return try graph.integer(magnitude: magnitude, isNegative: isNegative)
        case .bigDecimal:
            return try Self.decimal(graph[field("intVal")], scale: integer("scale"), in: &graph)
        case .uuid:
            let high = try integer("mostSigBits")
            let low = try integer("leastSigBits")
            return try graph.uuid(
                UInt128(UInt(bitPattern: high)) << 64 | UInt128(UInt(bitPattern: low)))
        case .date:
            let (seconds, rest) = try block.signed(8).quotientAndRemainder(dividingBy: 1000)
            return try graph.timestamp(
                seconds: rest < 0 ? seconds - 1 : seconds,
                nanoseconds: (rest < 0 ? rest + 1000 : rest) * 1_000_000)
                ?? .string(data.block.range, as: .binary)
        case .timestamp:
            // The superclass has the whole seconds.
            var date = try required(inherited)
            let nanoseconds = try integer("nanos")
            guard date.kind == .string, date.count >= 20 else { return date }
            let start = graph.text.count
            date.count = 19
            try graph.appendText(of: date)
            graph.text.appendFraction(nanoseconds: nanoseconds)
            graph.text.append(ascii: "Z")
            return try graph.generated(since: start)
        case .time:
            return try Self.time(&block, in: &graph) ?? .string(data.block.range, as: .binary)
        }
    }

    private static func collection(
        _ kind: ValueGraph.Kind, _ objects: Value, _ leading: Int, _ trailing: Int,
        in graph: inout ValueGraph
    ) throws(TranscodingError) -> Value {
        var items = objects.dropFirst(leading)
        guard (0...items.count).contains(trailing) else { throw .malformed }
        items.count -= trailing
        let height = graph.stack.count
        try graph.pushItems(of: items)
        return try graph.container(kind, above: height)
    }

    /// Returns `unscaled` divided by ten to the power of `scale`.
    private static func decimal(_ unscaled: Value, scale: Int, in graph: inout ValueGraph)
        throws(TranscodingError) -> Value
    {
        guard unscaled.kind == .positive || unscaled.kind == .negative, Int32(exactly: scale) != nil
        else { throw .malformed }
        try graph.charge(unscaled.count * unscaled.count / 8)
        var buffer = ScratchArray<UInt8>()
        buffer.append(decimalOf: try graph.copyBytes(of: unscaled))
        var digits = unsafe String(decoding: buffer.elements, as: UTF8.self)
        if (1...64).contains(scale) {
            digits = String(repeating: "0", count: max(0, scale + 1 - buffer.count)) + digits
            digits = "\(digits.dropLast(scale)).\(digits.suffix(scale))"
        } else if scale != 0 {
            digits += "e\(-scale)"
        }
        return try graph.string((unscaled.kind == .negative ? "-" : "") + digits, as: .number)
    }
}

/// The classes of `java.time`, which share one external form that begins with a type.
extension JavaForm {
    /// Returns nil for an unknown type, and outside the years 0 to 9999.
    private static func time(_ input: inout SerializedInput, in graph: inout ValueGraph)
        throws(TranscodingError) -> Value?
    {
        let type = try input.byte()
        let start = graph.text.count
        switch type {
        case 1:  // Duration
            let seconds = try input.signed(8)
            let nanoseconds = try input.signed(4)
            return nanoseconds == 0
                ? .integer(seconds) : .double((Double(seconds) * 1e9 + Double(nanoseconds)) / 1e9)
        case 2:  // Instant
            return try graph.timestamp(seconds: input.signed(8), nanoseconds: input.signed(4))
        case 3, 5, 6, 10:  // LocalDate, LocalDateTime, ZonedDateTime, OffsetDateTime
            let year = try input.signed(4)
            guard (0...9999).contains(year) else { return nil }
            try graph.text.appendDate(year, input.bigEndian(1), input.bigEndian(1))
            if type == 3 { break }
            graph.text.append(ascii: "T")
            try appendLocalTime(&input, to: &graph.text)
            if type != 5 { try appendOffset(&input, to: &graph.text) }
            if type == 6, try input.byte() == 7 {
                graph.text.append(ascii: "[")
                try appendRegion(&input, to: &graph.text)
                graph.text.append(ascii: "]")
            }
        case 4, 9:  // LocalTime, OffsetTime
            try appendLocalTime(&input, to: &graph.text)
            if type == 9 { try appendOffset(&input, to: &graph.text) }
        case 7: try appendRegion(&input, to: &graph.text)
        case 8: try appendOffset(&input, to: &graph.text)
        case 11: return try .integer(input.signed(4))  // Year
        case 12:  // YearMonth
            try graph.text.append(decimal: input.signed(4), minDigits: 4)
            try graph.text.appendField(input.bigEndian(1), after: "-")
        case 13:  // MonthDay
            graph.text.append(ascii: "-")
            for _ in 0..<2 { try graph.text.appendField(input.bigEndian(1), after: "-") }
        case 14:  // Period
            return try graph.string("P\(input.signed(4))Y\(input.signed(4))M\(input.signed(4))D")
        default: return nil
        }
        return try graph.generated(since: start)
    }

    /// The last field that is not zero is complemented, unless the time has nanoseconds.
    private static func appendLocalTime(
        _ input: inout SerializedInput, to text: inout ScratchArray<UInt8>
    ) throws(TranscodingError) {
        let hour = try input.signed(1)
        let minute = try hour < 0 ? ~0 : input.signed(1)
        let second = try minute < 0 ? ~0 : input.signed(1)
        let nanoseconds = try second < 0 ? 0 : input.signed(4)
        text.appendTime(
            max(hour, ~hour), max(minute, ~minute), max(second, ~second), nanoseconds: nanoseconds)
    }

    /// An offset is a number of quarter hours, or 127 and a number of seconds.
    private static func appendOffset(
        _ input: inout SerializedInput, to text: inout ScratchArray<UInt8>
    ) throws(TranscodingError) {
        let quarters = try input.signed(1)
        text.appendOffset(seconds: try quarters == 127 ? input.signed(4) : quarters * 900)
    }

    private static func appendRegion(
        _ input: inout SerializedInput, to text: inout ScratchArray<UInt8>
    ) throws(TranscodingError) {
        for _ in try 0..<input.bigEndian(2) { text.append(try input.byte()) }
    }
}
