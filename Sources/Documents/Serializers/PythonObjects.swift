import GrepvineDistCore

/// Represents the objects of a pickle without calling their constructors. An object of an unknown
/// class is an alias of its arguments, until it receives items or a state.
struct PythonObjects {
    typealias ID = ValueGraph.ID

    /// The latest `uuid.UUID`. No other object is created between a UUID and its state.
    private var uuid: ID?

    /// Adds the result of calling the class or function `name`.
    mutating func add(_ name: String?, _ arguments: [ID], to graph: inout ValueGraph)
        throws(TranscodingError) -> ID
    {
        // Arguments can be shared by any number of calls.
        try graph.charge(8 * arguments.count + (arguments.first.map { graph[$0].bytes.count } ?? 0))
        var (name, arguments) = (name, arguments)
        if name == "copy_reg._reconstructor" || name == "copyreg._reconstructor" {
            // Protocols 0 and 1 pass the class, its built-in base, and the value of the base.
            let content = try graph[arguments.element(at: 2)]
            if graph.text(arguments[1])?.hasSuffix(".object") != true {
                return try graph.add(content)
            }
            (name, arguments) = (graph.text(arguments[0]), [])
        }
        if let name, let value = try? Self.standardValue(name, arguments, in: graph) {
            return try graph.add(value)
        }
        let content =
            try arguments.count == 1
            ? arguments[0] : graph.add(arguments.isEmpty ? .map([]) : .array(arguments))
        let object = try graph.add(.alias(content))
        if name == "uuid.UUID" { uuid = object }
        return object
    }

    /// Replaces an object with its state. A collection keeps its items instead.
    func setState(_ state: ID, of object: ID, in graph: inout ValueGraph) throws(TranscodingError) {
        guard graph[object].kind == .alias else { return }
        let parts = graph[state].items
        // Pydantic puts the attributes beside its own bookkeeping.
        var value = ValueGraph.Value.alias(graph.member("__dict__", of: state) ?? state)
        if object == uuid, let digits = graph.member("int", of: state).flatMap(graph.text),
            let number = UInt128(digits)
        {
            let bytes = (0..<16).map { UInt8(truncatingIfNeeded: number >> (120 - 8 * $0)) }
            let groups = [0..<4, 4..<6, 6..<8, 8..<10, 10..<16].map { Array(bytes[$0]).hexadecimal }
            value = .text(groups.joined(separator: "-"))
        } else if graph[state].kind == .array, parts.count == 2, graph[parts[1]].kind == .map,
            graph[parts[0]].kind == .map || graph.text(parts[0]) == "null"
        {
            // With `__slots__`, the state is a pair of the dictionary and the slots.
            value = .map(graph[parts[0]].items + graph[parts[1]].items)
        }
        try graph.replace(object, with: value)
    }

    /// Returns the value of a well-known call. Throws for other calls and unexpected arguments.
    private static func standardValue(_ name: String, _ arguments: [ID], in graph: ValueGraph)
        throws(TranscodingError) -> ValueGraph.Value
    {
        func text(_ index: Int) throws(TranscodingError) -> String {
            try required(graph.text(arguments.element(at: index)))
        }
        func integer(_ index: Int) throws(TranscodingError) -> Int {
            try required(graph.smallInteger(arguments.element(at: index)))
        }
        switch name {
        case "_codecs.encode":  // Before protocol 3, bytes are written as Latin-1 text.
            let text = String(decoding: try graph[required(arguments.first)].bytes, as: UTF8.self)
            return .string(text.unicodeScalars.map { UInt8(truncatingIfNeeded: $0.value) }[...])
        case "__builtin__.bytes", "__builtin__.bytearray", "builtins.bytearray":
            return arguments.first.map { graph[$0] } ?? .text("")
        case "__builtin__.getattr", "builtins.getattr": return try .text(text(0) + "." + text(1))
        case "collections.defaultdict": return .map([])
        case "collections.deque": return .array(arguments.first.map { graph[$0].items } ?? [])
        case "decimal.Decimal": return try .number(text(0))
        case "datetime.timedelta":
            let (seconds, microseconds) = try (integer(0) * 86_400 + integer(1), integer(2))
            return microseconds == 0
                ? .integer(seconds) : .float((Double(seconds) * 1e6 + Double(microseconds)) / 1e6)
        case "datetime.timezone": return try .text(ISO8601.offset(seconds: integer(0)))
        case "pytz._UTC": return .text("Z")
        case "pytz._p": return try .text(ISO8601.offset(seconds: integer(1)))
        case "zoneinfo.ZoneInfo._unpickle": return try .text(text(0) == "UTC" ? "Z" : text(0))
        case "datetime.date", "datetime.time", "datetime.datetime":
            let local = try localTime(name, graph[required(arguments.first)].bytes)
            guard let zone = try? text(1) else { return .text(local) }
            let isOffset = zone == "Z" || zone.contains(":" as Character)
            return .text(local + (isOffset ? zone : "[\(zone)]"))
        default: throw .malformed
        }
    }

    /// Formats the packed fields of a date, a time or both. The top bit of the month or hour is the
    /// attribute `fold`.
    private static func localTime(_ name: String, _ bytes: ArraySlice<UInt8>)
        throws(TranscodingError) -> String
    {
        var fields = SerializedInput(bytes)
        var parts: [String] = []
        if name != "datetime.time" {
            try parts.append(
                ISO8601.date(fields.bigEndian(2), fields.bigEndian(1) & 127, fields.bigEndian(1)))
        }
        if name != "datetime.date" {
            try parts.append(
                ISO8601.time(
                    fields.bigEndian(1) & 127, fields.bigEndian(1), fields.bigEndian(1),
                    microseconds: fields.bigEndian(3)))
        }
        try fields.finish()
        return parts.joined(separator: "T")
    }
}
