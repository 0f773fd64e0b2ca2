/// Represents the objects of a pickle without calling their constructors. An object of an unknown
/// class is an alias of its arguments, until it receives items or a state. The alias's `count` is
/// the class.
struct PythonObjects {
    typealias ID = ValueGraph.ID
    private typealias Value = ValueGraph.Value

    /// The objects that have attributes beside their items or arguments. They are joined at the
    /// end, when nothing is appended any more.
    private var attachments: [(attributes: ID, object: ID)] = []

    /// Adds the result of calling a class or function.
    mutating func call(_ callee: ID, with tuple: ID, in graph: inout ValueGraph)
        throws(TranscodingError) -> ID
    {
        var callee = callee
        var arguments = graph[tuple]
        guard arguments.kind == .array else { throw .malformed }
        var content = arguments.count == 1 ? graph[slot: arguments.start] : tuple
        let name = graph[callee]
        if graph.spells(name, "copy_reg._reconstructor")
            || graph.spells(name, "copyreg._reconstructor")
        {
            // Protocols 0 and 1 pass the class, its built-in base, and the value of the base.
            callee = try graph.item(0, of: arguments)
            content = try graph.item(2, of: arguments)
            if graph[content].kind == .null { arguments.count = 0 }
        } else if name.kind == .name {
            do {
                if let value = try Self.standardValue(name, arguments, in: &graph) {
                    return try graph.add(value)
                }
            } catch {
                // Unexpected arguments are shown as they are.
                if error == .oversized { throw error }
            }
        }
        if arguments.count == 0 { content = try graph.add(Value(kind: .map)) }
        return try graph.add(Value(kind: .alias, start: content, count: callee))
    }

    /// Prepares an object for its first items.
    mutating func makeCollection(_ object: ID, of kind: ValueGraph.Kind, in graph: inout ValueGraph)
        throws(TranscodingError)
    {
        if Self.hasData(graph[object], in: graph) {
            attachments.append((graph[object].start, object))
        }
        graph[object] = try graph.container(kind, above: graph.stack.count)
    }

    /// Replaces an object with its state, or adds the state to the data that it has.
    mutating func setState(_ state: ID, of object: ID, in graph: inout ValueGraph)
        throws(TranscodingError)
    {
        let attributes = try Self.attributes(in: state, &graph)
        let value = graph[object]
        guard value.kind == .alias, !Self.hasData(value, in: graph) else {
            try graph.charge(64)
            return attachments.append((attributes, object))
        }
        graph[object].start = attributes
        if graph.spells(graph[value.count], "uuid.UUID"),
            let id = graph.member("int", of: graph[attributes]),
            let number = Self.integer128(graph[id], in: graph)
        {
            graph[object] = try graph.uuid(number)
        }
    }

    func finish(in graph: inout ValueGraph) throws(TranscodingError) {
        for (attributes, object) in attachments {
            let members = graph[attributes]
            let height = graph.stack.count
            if members.kind != .map {
                try graph.push(graph.string("state"))
                graph.stack.append(attributes)
            } else if members.count > 2 || graph.member("_sa_adapter", of: members) == nil {
                // SQLAlchemy's lists have only that link to their owner, and remain arrays.
                try graph.pushItems(of: members)
            }
            graph[object] = try graph.object(of: graph[object], withAttributesAbove: height)
            // The attributes may refer to the object, which was no container when they did.
            _ = graph.share(object)
        }
    }

    /// Returns whether an object's arguments are more than classes and empty values.
    private static func hasData(_ object: Value, in graph: borrowing ValueGraph) -> Bool {
        func isData(_ argument: Value) -> Bool {
            let value = argument.kind == .alias ? graph[argument.start] : argument
            return value.kind != .name && value.kind != .null
                && !(value.isContainer && value.count == 0)
        }
        let content = graph[object.start]
        // Django passes the names of the application and the model.
        guard isData(content),
            !graph.spells(graph[object.count], "django.db.models.base.model_unpickle")
        else { return false }
        return content.kind != .array || content.count > 8
            || content.range.contains { isData(graph[graph[slot: $0]]) }
    }

    /// Returns a state with all attributes in one map, if it has them in several.
    private static func attributes(in state: ID, _ graph: inout ValueGraph)
        throws(TranscodingError) -> ID
    {
        let value = graph[state]
        let height = graph.stack.count
        if graph.member("__dict__", of: value) != nil {
            // Pydantic has a map for each kind of attribute, and the names of those that were set.
            try graph.charge(8 * value.count)
            for slot in stride(from: value.start, to: value.range.upperBound, by: 2) {
                let name = graph[graph[slot: slot]]
                let member = graph[graph[slot: slot + 1]]
                if graph.begins(name, with: "__") {
                    if member.kind == .map { try graph.pushItems(of: member) }
                    guard member.kind != .map, member.kind != .null,
                        !graph.spells(name, "__pydantic_fields_set__"),
                        !graph.spells(name, "__fields_set__")
                    else { continue }
                }
                graph.stack.append(graph[slot: slot])
                graph.stack.append(graph[slot: slot + 1])
            }
        } else if value.kind == .array, value.count == 2,
            case (let dictionary, let slots) = (
                graph[graph[slot: value.start]], graph[graph[slot: value.start + 1]]
            ), slots.kind == .map, dictionary.kind == .map || dictionary.kind == .null
        {
            // With `__slots__`, the state is a pair of the dictionary and the slots.
            if dictionary.kind == .map { try graph.pushItems(of: dictionary) }
            try graph.pushItems(of: slots)
        } else {
            return state
        }
        return try graph.add(graph.container(.map, above: height))
    }

    private static func integer128(_ value: Value, in graph: borrowing ValueGraph) -> UInt128? {
        if value.kind == .integer { return UInt128(exactly: value.start) }
        guard value.kind == .number || value.kind == .positive, value.count < 40 else { return nil }
        let bytes = unsafe graph.bytes(of: value)
        if value.kind == .number { return UInt128(unsafe String(decoding: bytes, as: UTF8.self)) }
        guard unsafe bytes.dropFirst(16).allSatisfy({ $0 == 0 }) else { return nil }
        return unsafe bytes.prefix(16).reversed().reduce(0) { $0 << 8 | UInt128($1) }
    }
}

/// The classes of the standard library, and the time zones of other libraries.
extension PythonObjects {
    /// Returns the value of a well-known call, or nil. Throws for unexpected arguments.
    private static func standardValue(_ name: Value, _ arguments: Value, in graph: inout ValueGraph)
        throws(TranscodingError) -> Value?
    {
        func argument(_ index: Int) throws(TranscodingError) -> Value {
            graph[try graph.item(index, of: arguments)]
        }
        func integer(_ index: Int) throws(TranscodingError) -> Int {
            try required(graph.smallInteger(graph.item(index, of: arguments)))
        }
        @inline(__always)
        func calls(_ known: StaticString) -> Bool { graph.spells(name, known) }

        if calls("datetime.datetime") || calls("datetime.date") || calls("datetime.time") {
            return try time(
                arguments, hasDate: !calls("datetime.time"), hasTime: !calls("datetime.date"),
                in: &graph)
        } else if calls("datetime.timedelta") {
            let seconds = try integer(0) * 86_400 + integer(1)
            let microseconds = try integer(2)
            return microseconds == 0
                ? .integer(seconds) : .double((Double(seconds) * 1e6 + Double(microseconds)) / 1e6)
        } else if calls("datetime.timezone") || calls("pydantic_core._pydantic_core.TzInfo") {
            return try offset(seconds: integer(0), in: &graph)
        } else if calls("pytz._UTC") {
            return try offset(seconds: 0, in: &graph)
        } else if calls("pytz._p") {
            return try offset(seconds: integer(1), in: &graph)
        } else if calls("pytz.FixedOffset") {
            return try offset(seconds: 60 * integer(0), in: &graph)
        } else if calls("zoneinfo.ZoneInfo._unpickle") {
            let key = try argument(0)
            guard key.isText else { throw .malformed }
            return try graph.spells(key, "UTC") ? offset(seconds: 0, in: &graph) : key
        } else if calls("decimal.Decimal") {
            return try graph.number(argument(0))
        } else if calls("collections.defaultdict") {
            return try graph.container(.map, above: graph.stack.count)
        } else if calls("collections.deque") {
            let height = graph.stack.count
            if arguments.count > 0 { try graph.pushItems(of: argument(0)) }
            return try graph.container(.array, above: height)
        } else if calls("builtins.getattr") || calls("__builtin__.getattr") {
            return try graph.qualifiedName(argument(0), argument(1))
        } else if calls("builtins.bytearray") || calls("__builtin__.bytearray")
            || calls("__builtin__.bytes")
        {
            guard arguments.count > 0 else { return .string(0..<0) }
            return try argument(0).isText ? argument(0) : nil
        } else if calls("_codecs.encode") {
            // Before protocol 3, bytes are written as Latin-1 text.
            let text = String(decoding: try graph.copyBytes(of: argument(0)), as: UTF8.self)
            let start = graph.text.count
            for scalar in text.unicodeScalars {
                graph.text.append(UInt8(truncatingIfNeeded: scalar.value))
            }
            return try graph.generated(since: start)
        }
        return nil
    }

    private static func offset(seconds: Int, in graph: inout ValueGraph) throws(TranscodingError)
        -> Value
    {
        let start = graph.text.count
        graph.text.appendOffset(seconds: seconds)
        return try graph.generated(since: start)
    }

    /// Formats the packed fields of a date, a time or both, and the time zone. The top bit of the
    /// month or hour is the attribute `fold`.
    private static func time(
        _ arguments: Value, hasDate: Bool, hasTime: Bool, in graph: inout ValueGraph
    ) throws(TranscodingError) -> Value {
        let packed = graph[try graph.item(0, of: arguments)]
        guard packed.isText else { throw .malformed }
        var fields = unsafe SerializedInput(graph.bytes(of: packed))
        let date = try fields.bigEndian(hasDate ? 4 : 0)
        let time = try fields.bigEndian(hasTime ? 6 : 0)
        try fields.finish()
        let start = graph.text.count
        if hasDate { graph.text.appendDate(date >> 16, date >> 8 & 127, date & 255) }
        if hasDate, hasTime { graph.text.append(ascii: "T") }
        if hasTime {
            graph.text.appendTime(
                time >> 40 & 127, time >> 32 & 255, time >> 24 & 255,
                nanoseconds: (time & 0xff_ffff) * 1000)
        }
        if arguments.count > 1 { try appendZone(graph.item(1, of: arguments), in: &graph) }
        return try graph.generated(since: start)
    }

    /// Appends the offset of a `tzinfo`, or else its name or class in brackets.
    private static func appendZone(_ id: ID, in graph: inout ValueGraph) throws(TranscodingError) {
        var name = graph[id]
        if name.kind == .null { return }
        if name.kind == .alias {
            let content = graph[name.start]
            let className = graph[name.count]
            if graph.spells(className, "dateutil.tz.tz.tzutc") {
                return graph.text.appendOffset(seconds: 0)
            }
            // Depending on its version, dateutil has the offset in the state or as an argument.
            if graph.spells(className, "dateutil.tz.tz.tzoffset"),
                let offset = graph.member("_offset", of: content)
                    ?? (try? graph.item(1, of: content)),
                let seconds = graph.smallInteger(offset)
            {
                return graph.text.appendOffset(seconds: seconds)
            }
            name = content.kind == .string ? content : className
            for slot in content.kind == .array ? content.range.prefix(2).reversed() : []
            where graph[graph[slot: slot]].kind == .string { name = graph[graph[slot: slot]] }
        }
        let first = unsafe name.isText ? graph.bytes(of: name).first : nil
        let isOffset =
            first == UInt8(ascii: "+") || first == UInt8(ascii: "-")
            || first == UInt8(ascii: "Z") && name.count == 1
        if !isOffset { graph.text.append(ascii: "[") }
        try graph.appendText(of: name)
        if !isOffset { graph.text.append(ascii: "]") }
    }
}
