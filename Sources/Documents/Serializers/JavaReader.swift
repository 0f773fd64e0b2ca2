/// Reads one object of Java's serialisation (Java Object Serialization Specification, chapter 6).
/// Comments name the type codes as `ObjectStreamConstants` does.
///
/// The targets of back references are the handles. A class stands in them as its name.
struct JavaReader: ValueGraphReader, ~Copyable {
    private typealias ID = ValueGraph.ID
    private typealias Value = ValueGraph.Value

    private struct ClassDescriptor {
        let name: ID
        let form: JavaForm?
        let flags: UInt8
        let fields: [(type: Unicode.Scalar, name: ID)]
        /// The serialisable superclasses as positions in `classes`, the most general first.
        let ancestors: [Int]

        var hasWriteMethod: Bool { flags & 1 != 0 }
        var isExternalizable: Bool { flags & 4 != 0 }
        /// Without this flag, only the class knows where its external data ends.
        var hasBlockData: Bool { flags & 8 != 0 }
    }

    private static let firstHandle = 0x7e_0000

    var graph = ValueGraph()
    private var input: SerializedInput
    private var classes: [ClassDescriptor] = []
    /// The position in `classes` of each complete descriptor, by its name.
    private var positions: [ID: Int] = [:]

    init(_ bytes: UnsafeRawBufferPointer) { input = unsafe SerializedInput(bytes) }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        guard try input.bigEndian(4) == 0xaced_0005 else { throw .malformed }
        let root = try readValue(depth: 0)
        try input.finish()
        return root
    }

    private mutating func readValue(depth: Int) throws(TranscodingError) -> ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let type = try input.code()
        switch type {
        case "p": return try graph.add(.null)  // TC_NULL
        case "q": return try graph.shareTarget(input.bigEndian(4) - Self.firstHandle)
        case "r", "}": return try readNewClass(isProxy: type == "}", depth: depth + 1)
        case "t", "|":  // TC_STRING, TC_LONGSTRING
            let id = try graph.add(readString(lengthSize: type == "t" ? 2 : 8))
            graph.targets.append(id)
            return id
        case "s", "u", "v", "~": break
        default: throw .malformed
        }
        let position = try required(readClass(depth: depth))
        let id = try graph.addPlaceholder()
        graph.targets.append(id)
        let value: Value =
            switch type {
            case "s": try readObject(ofClass: position, depth: depth + 1)
            case "u": try readArray(ofClass: position, depth: depth + 1)
            case "v": .alias(classes[position].name)  // TC_CLASS
            default: .alias(try readValue(depth: depth + 1))  // TC_ENUM
            }
        graph[id] = value
        return id
    }

    /// Reads a descriptor or a reference to one, and returns its position; nil for `null`.
    private mutating func readClass(depth: Int) throws(TranscodingError) -> Int? {
        guard "pqr}".utf8.contains(try required(input.next)) else { throw .malformed }
        let id = try readValue(depth: depth)
        return graph[id].kind == .null ? nil : try required(positions[id])
    }

    /// Reads the content of TC_CLASSDESC or TC_PROXYCLASSDESC, and returns the class's name.
    private mutating func readNewClass(isProxy: Bool, depth: Int) throws(TranscodingError) -> ID {
        let name = try graph.add(isProxy ? .string(0..<0) : readString(lengthSize: 2))
        graph.targets.append(name)
        var flags: UInt8 = 0
        var fields: [(type: Unicode.Scalar, name: ID)] = []
        if isProxy {
            for _ in try 0..<input.bigEndian(4) { _ = try readString(lengthSize: 2) }
        } else {
            _ = try input.bytes(8)  // The serialVersionUID.
            flags = try input.byte()
            for _ in try 0..<input.bigEndian(2) {
                let type = try input.code()
                fields.append((type, try graph.add(readString(lengthSize: 2))))
                if type == "L" || type == "[" { _ = try readValue(depth: depth) }  // Its class.
            }
        }
        let height = graph.stack.count
        _ = try pushAnnotation(keepsBlocks: false, depth: depth)
        graph.stack.truncate(to: height)
        let ancestors = try readClass(depth: depth).map { classes[$0].ancestors + [$0] } ?? []
        guard ancestors.count <= ValueGraph.maxDepth else { throw .oversized }
        try graph.charge(128 + 8 * ancestors.count)
        positions[name] = classes.count
        classes.append(
            ClassDescriptor(
                name: name, form: unsafe JavaForm(ofClass: graph.bytes(of: graph[name])),
                flags: flags, fields: fields, ancestors: ancestors))
        return name
    }

    /// Reads the data of each class of an object. A class of the JDK may give the object a simpler
    /// form, to which the fields of the other classes are added.
    private mutating func readObject(ofClass position: Int, depth: Int) throws(TranscodingError)
        -> Value
    {
        let height = graph.stack.count
        var content: Value?
        let isExternalizable = classes[position].isExternalizable
        guard !isExternalizable || classes[position].hasBlockData else { throw .malformed }
        for position in (isExternalizable ? [] : classes[position].ancestors) + [position] {
            let descriptor = classes[position]
            let start = graph.stack.count
            try graph.charge(8 + 16 * descriptor.fields.count)
            // A `writeObject` method need not write the fields. That shows if the first is no object.
            let omitsFields =
                descriptor.hasWriteMethod
                && "L[".unicodeScalars.contains { $0 == descriptor.fields.first?.type }
                && "wxz".utf8.contains { $0 == input.next }
            for field in descriptor.fields where !omitsFields {
                graph.stack.append(graph.share(field.name))
                try pushField(ofType: field.type, depth: depth)
            }
            let end = graph.stack.count
            var block = 0..<0
            if descriptor.hasWriteMethod || isExternalizable {
                block = try pushAnnotation(keepsBlocks: descriptor.form == nil, depth: depth)
            }
            if let form = descriptor.form {
                let objects = try graph.container(.array, above: end)
                let fields = try graph.container(.map, above: start)
                let data = JavaForm.ClassData(
                    fields: fields, objects: objects, block: .string(block))
                content = try form.value(of: data, extending: content, in: &graph)
            } else if graph.stack.count > end {
                let data = try graph.container(.array, above: end)
                // An object that consists of one block is those bytes, which no step can enter.
                if isExternalizable, data.count == 1,
                    graph[graph[slot: data.start]].kind == .binary
                {
                    return graph[graph[slot: data.start]]
                }
                try graph.pushMember("data", data, besideMembersAbove: height)
            }
        }
        guard let content else { return try graph.container(.map, above: height) }
        return try graph.object(of: content, withAttributesAbove: height)
    }

    /// Pushes what a class has written on its own, up to TC_ENDBLOCKDATA. Returns the position of
    /// the first block of primitive values.
    private mutating func pushAnnotation(keepsBlocks: Bool, depth: Int) throws(TranscodingError)
        -> Range<Int>
    {
        var first: Range<Int>?
        while case let type = Unicode.Scalar(try required(input.next)), type != "x" {
            guard type == "w" || type == "z" else {  // TC_BLOCKDATA, TC_BLOCKDATALONG
                try pushField(ofType: "L", depth: depth)
                continue
            }
            _ = try input.byte()
            let block = try input.bytes(input.bigEndian(type == "w" ? 1 : 4))
            first = first ?? block
            if keepsBlocks { try graph.push(.string(block, as: .binary)) }
        }
        _ = try input.byte()
        return first ?? 0..<0
    }

    private mutating func readArray(ofClass position: Int, depth: Int) throws(TranscodingError)
        -> Value
    {
        var name = unsafe SerializedInput(graph.bytes(of: graph[classes[position].name]))
        try name.expect("[")
        let type = try name.code()
        let count = try input.bigEndian(4)
        let height = graph.stack.count
        guard count <= input.remaining else { throw .malformed }
        if type == "B" { return try .string(input.bytes(count)) }
        if type == "C" { return try readCharacters(count) }
        for _ in 0..<count { try pushField(ofType: type, depth: depth) }
        return try graph.container(.array, above: height)
    }

    private mutating func pushField(ofType type: Unicode.Scalar, depth: Int)
        throws(TranscodingError)
    {
        switch type {
        case "L", "[":
            let id = try readValue(depth: depth)
            graph.stack.append(id)
        case "Z": try graph.push(.bool(input.byte() != 0))
        case "B": try graph.push(.integer(input.signed(1)))
        case "S": try graph.push(.integer(input.signed(2)))
        case "I": try graph.push(.integer(input.signed(4)))
        case "J": try graph.push(.integer(input.signed(8)))
        case "F": try graph.push(graph.float(bitPattern: input.bigEndian(4)))
        case "D": try graph.push(.double(bitPattern: input.bigEndian(8)))
        case "C": try graph.push(readCharacters(1))
        default: throw .malformed
        }
    }

    private mutating func readCharacters(_ count: Int) throws(TranscodingError) -> Value {
        var units: [UInt16] = []
        for _ in 0..<count { units.append(UInt16(try input.bigEndian(2))) }
        return try graph.string(String(decoding: units, as: UTF16.self))
    }

    /// Reads modified UTF-8, which has two bytes for NUL, and three for each surrogate.
    private mutating func readString(lengthSize: Int) throws(TranscodingError) -> Value {
        let string = Value.string(try input.bytes(input.bigEndian(lengthSize)))
        let bytes = unsafe graph.bytes(of: string)
        guard unsafe bytes.contains(where: { $0 == 0xc0 || $0 == 0xed }) else { return string }
        var rest = unsafe SerializedInput(bytes)
        var units = [UInt16]()
        while let first = try? rest.byte() {
            let continuations = first < 0x80 ? 0 : first < 0xe0 ? 1 : 2
            var unit = UInt16(first & (continuations == 0 ? 0x7f : 0x3f >> continuations))
            for _ in 0..<continuations { unit = unit << 6 | UInt16(try rest.byte() & 0x3f) }
            units.append(unit)
        }
        return try graph.string(String(decoding: units, as: UTF16.self))
    }
}
