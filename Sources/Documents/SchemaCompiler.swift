import GrepvineDistCore

/// Compiles the text of a schema. A keyword is either supported with its standard meaning or
/// refused, so that a schema never accepts more than its author expects.
struct SchemaCompiler {
    /// The names that lead from the root of the text to a value.
    private typealias Path = [[UInt8]]

    /// A subschema, with the parts that can be resolved only when the whole text has been read.
    private struct Draft {
        let path: Path
        var node = SchemaNode(acceptsAll: true)
        /// The target of `$ref`.
        var reference: Path?
        /// The subschemas of `anyOf` or `allOf`, and later the target of `$ref`.
        var branches: [Int] = []
        /// The JSON text of `default`.
        var defaultValue: [UInt8]?
        /// The members of `properties`, each with the name as it is written.
        var quotedNames: [(property: Int, name: [UInt8])] = []
    }

    /// The keywords that do not affect validation.
    private static let annotations: Set = [
        "$comment", "title", "description", "examples", "deprecated", "readOnly", "writeOnly",
        "contentEncoding", "contentMediaType",
    ]
    /// The keywords that leave the check of a value to other subschemas.
    private static let delegating: Set = ["$ref", "anyOf", "allOf"]
    /// The keywords that may stand beside those. Draft 7 ignores any other beside `$ref`, whereas
    /// later drafts apply it.
    private static let passive = annotations.union([
        "$schema", "$id", "$defs", "definitions", "default", "format",
    ])
    /// The drafts in which all supported keywords mean the same.
    private static let dialects = ["draft/2020-12", "draft/2019-09", "draft-07", "draft-06"]
    /// The limit on the subschemas that one value is tried against.
    private static let maxAlternatives = 128
    /// The limit on named members of one object, which are tracked in a `UInt128`.
    private static let maxProperties = 128
    /// The limit on the defaults of one object in bytes, which bounds the growth of a document.
    private static let maxDefaultsSize = 1024
    /// The limit on a chain of defaults, each of which gets a member from the next.
    private static let maxDefaultsDepth = 32

    private var reader: JSONReader
    /// Each subschema follows those inside it, so the root is the last.
    private var drafts: [Draft] = []
    /// The subschemas whose `$id` gives the references inside them another base.
    private var resources: [Path] = []
    private var namesFormat = false

    /// Returns the subschemas of the text that `reader` is at; the last is the root.
    static func compile(_ reader: JSONReader) throws(SchemaViolation)
        -> (nodes: [SchemaNode.Shared], namesFormat: Bool)
    {
        var compiler = SchemaCompiler(reader: reader)
        _ = try compiler.readSchema(at: [])
        try compiler.resolveReferences()
        let nodes = try compiler.nodesWithDefaults()
        try compiler.checkConstants(in: nodes)
        return (nodes, compiler.namesFormat)
    }

    private init(reader: JSONReader) { self.reader = reader }

    /// Reads the next value as a schema, and returns its position.
    private mutating func readSchema(at path: Path) throws(SchemaViolation) -> Int {
        var draft = Draft(path: path)
        switch reader.nextValue() {
        case .bool(let value): draft.node = SchemaNode(acceptsAll: value)
        case .object:
            var seen: Set<[UInt8]> = []
            var checks: [String] = []
            while reader.nextMember() {
                let name = reader.string
                guard seen.insert(name).inserted else { throw .duplicate(name) }
                let keyword = String(decoding: name, as: UTF8.self)
                if !Self.passive.contains(keyword) { checks.append(keyword) }
                do { try read(keyword, at: path + [name], into: &draft) } catch {
                    throw error.inside(name)
                }
            }
            if let keyword = checks.first(where: Self.delegating.contains),
                let other = checks.first(where: { $0 != keyword })
            {
                throw Self.problem("the keyword is not supported beside \(keyword)")
                    .inside(other.utf8)
            }
            if draft.node.truncates, draft.node.maxLength == .max {
                throw Self.problem("the keyword needs maxLength").inside("x-truncate".utf8)
            }
        default: throw Self.expected("a schema, which is an object, true or false")
        }
        drafts.append(draft)
        return drafts.count - 1
    }

    private mutating func read(_ keyword: String, at path: Path, into draft: inout Draft)
        throws(SchemaViolation)
    {
        switch keyword {
        case "type": draft.node.types = try readTypes()
        case "properties": try readProperties(at: path, into: &draft)
        case "required": try readRequired(into: &draft.node)
        case "additionalProperties": draft.node.additionalProperties = try readSchema(at: path)
        case "items": draft.node.items = try readSchema(at: path)
        case "const": draft.node.allow([try readConstant()])
        case "enum":
            guard case .array(let values) = try readConstant() else {
                throw Self.expected("an array")
            }
            draft.node.allow(values)
        case "minLength": draft.node.minLength = try readCount()
        case "maxLength": draft.node.maxLength = try readCount()
        case "minItems": draft.node.minItems = try readCount()
        case "maxItems": draft.node.maxItems = try readCount()
        case "minimum": draft.node.minimum = try readBound()
        case "maximum": draft.node.maximum = try readBound()
        case "exclusiveMinimum": draft.node.exclusiveMinimum = try readBound()
        case "exclusiveMaximum": draft.node.exclusiveMaximum = try readBound()
        case "default":
            let start = reader.offset
            _ = try readConstant()
            draft.defaultValue = reader.compacted(start..<reader.offset)
        case "x-trim": draft.node.trims = try readFlag()
        case "x-truncate": draft.node.truncates = try readFlag()
        case "x-drop-unknown": draft.node.dropsUnknown = try readFlag()
        case "$ref": draft.reference = try readReference()
        case "anyOf": draft.branches = try readBranches(at: path)
        case "allOf":
            // Generators wrap `$ref` in this way, to give it a description or a default.
            draft.branches = try readBranches(at: path)
            guard draft.branches.count == 1 else {
                throw Self.problem("the keyword is supported only with a single schema")
            }
        case "$defs", "definitions": try readDefinitions(at: path)
        case "$schema": try readDialect()
        case "$id":
            let value = reader.skipValue()
            let isAnchor = reader.bytes[value].starts(with: "\"#".utf8)
            if !draft.path.isEmpty, !isAnchor { resources.append(draft.path) }
        case "format":
            namesFormat = true
            reader.skipValue()
        case _ where Self.annotations.contains(keyword): reader.skipValue()
        default: throw Self.problem("the keyword \"\(keyword.prefix(64))\" is not supported")
        }
    }

    private mutating func readProperties(at path: Path, into draft: inout Draft)
        throws(SchemaViolation)
    {
        guard reader.nextValue() == .object else { throw Self.expected("an object") }
        while reader.nextMember() {
            let name = reader.string
            let index = try Self.indexOfProperty(name, in: &draft.node)
            guard draft.node.properties[index].schema == nil else { throw .duplicate(name) }
            draft.quotedNames.append((property: index, name: Array(reader.token)))
            do { draft.node.properties[index].schema = try readSchema(at: path + [name]) } catch {
                throw error.inside(name)
            }
        }
    }

    private mutating func readRequired(into node: inout SchemaNode) throws(SchemaViolation) {
        let invalid = Self.expected("an array of distinct strings")
        guard reader.nextValue() == .array else { throw invalid }
        while reader.nextElement() {
            guard reader.nextValue() == .string else { throw invalid }
            let index = try Self.indexOfProperty(reader.string, in: &node)
            guard !node.properties[index].isRequired else { throw invalid }
            node.properties[index].isRequired = true
        }
    }

    /// Returns the position of a named member, and adds the member if it is new.
    private static func indexOfProperty(_ name: [UInt8], in node: inout SchemaNode)
        throws(SchemaViolation) -> Int
    {
        if let index = node.properties.firstIndex(where: { $0.name == name }) { return index }
        guard node.properties.count < maxProperties else {
            throw problem("an object has at most \(maxProperties) properties")
        }
        node.properties.append(SchemaNode.Property(name: name))
        return node.properties.count - 1
    }

    private mutating func readBranches(at path: Path) throws(SchemaViolation) -> [Int] {
        let invalid = Self.expected("an array of one or more schemas")
        guard reader.nextValue() == .array else { throw invalid }
        var branches: [Int] = []
        while reader.nextElement() {
            let name = Array(String(branches.count).utf8)
            do { branches.append(try readSchema(at: path + [name])) } catch {
                throw error.inside(name)
            }
        }
        guard !branches.isEmpty else { throw invalid }
        return branches
    }

    private mutating func readDefinitions(at path: Path) throws(SchemaViolation) {
        guard reader.nextValue() == .object else { throw Self.expected("an object") }
        var seen: Set<[UInt8]> = []
        while reader.nextMember() {
            let name = reader.string
            guard seen.insert(name).inserted else { throw .duplicate(name) }
            do { _ = try readSchema(at: path + [name]) } catch { throw error.inside(name) }
        }
    }

    /// Reads a JSON Pointer in the fragment of a URI (RFC 6901 §6).
    private mutating func readReference() throws(SchemaViolation) -> Path {
        let invalid = Self.expected("a reference within the schema, such as #/$defs/Name")
        guard reader.nextValue() == .string else { throw invalid }
        var rest = reader.string[...]
        guard rest.popFirst() == UInt8(ascii: "#") else { throw invalid }
        var pointer: [UInt8] = []
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                pointer.append(byte)
                continue
            }
            let digits = String(decoding: rest.prefix(2), as: UTF8.self)
            guard let escaped = [UInt8](hexadecimal: digits), escaped.count == 1 else {
                throw invalid
            }
            pointer += escaped
            rest = rest.dropFirst(2)
        }
        let names = pointer.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        guard names[0].isEmpty else { throw invalid }
        return names.dropFirst().map { escaped in
            var name: [UInt8] = []
            var previous: UInt8 = 0
            for byte in escaped {
                if previous != UInt8(ascii: "~") {
                    name.append(byte)
                } else if byte == UInt8(ascii: "1") {
                    name[name.count - 1] = UInt8(ascii: "/")
                }
                previous = byte
            }
            return name
        }
    }

    private mutating func readDialect() throws(SchemaViolation) {
        let name = reader.nextValue() == .string ? reader.string : []
        for dialect in Self.dialects {
            for scheme in ["http", "https"] {
                let address = Array("\(scheme)://json-schema.org/\(dialect)/schema".utf8)
                if name == address || name == address + [UInt8(ascii: "#")] { return }
            }
        }
        throw Self.expected("the URI of draft 2020-12, 2019-09, 7 or 6")
    }

    private mutating func readTypes() throws(SchemaViolation) -> SchemaNode.Types {
        typealias Types = SchemaNode.Types
        let value = try readConstant()
        let names = if case .array(let names) = value { names } else { [value] }
        let bits = names.compactMap { name in
            Types.names.firstIndex { name == .string(Array($0.utf8)) }
        }
        guard !names.isEmpty, Set(bits).count == names.count else {
            throw Self.expected("\(Types.all.description), or an array of distinct names")
        }
        return Types(rawValue: bits.reduce(0) { $0 | 1 << $1 })
    }

    private mutating func readConstant() throws(SchemaViolation) -> SchemaConstant {
        try SchemaConstant(reader.nextValue(), from: &reader)
    }

    private mutating func readCount() throws(SchemaViolation) -> Int {
        guard reader.nextValue() == .number, let count = JSONNumber(reader.token).count else {
            throw Self.expected("an integer that is not negative")
        }
        return count
    }

    private mutating func readBound() throws(SchemaViolation) -> SchemaNode.Bound {
        guard reader.nextValue() == .number else { throw Self.expected("a number") }
        return SchemaNode.Bound(
            value: JSONNumber(reader.token), text: String(decoding: reader.token, as: UTF8.self))
    }

    private mutating func readFlag() throws(SchemaViolation) -> Bool {
        guard case .bool(let flag) = reader.nextValue() else {
            throw Self.expected("true or false")
        }
        return flag
    }

    private static func expected(_ value: String) -> SchemaViolation {
        problem("expected \(value)")
    }

    private static func problem(_ text: String) -> SchemaViolation {
        SchemaViolation(.schema, text)
    }

    private static func locate(_ violation: SchemaViolation, at path: Path) -> SchemaViolation {
        path.reversed().reduce(violation) { $0.inside($1) }
    }
}

/// The steps that need all subschemas, because a reference can lead to any of them.
extension SchemaCompiler {
    /// Replaces each chain of references and alternatives by the subschemas at its ends, so that
    /// the validator recurses only as deeply as the document is nested.
    private mutating func resolveReferences() throws(SchemaViolation) {
        let positions = Dictionary(uniqueKeysWithValues: zip(drafts.map(\.path), drafts.indices))
        for (index, draft) in drafts.enumerated() {
            guard let reference = draft.reference else { continue }
            let place = draft.path + [Array("$ref".utf8)]
            guard !resources.contains(where: { draft.path.starts(with: $0) }) else {
                let problem = Self.problem("the keyword is not supported below a nested $id")
                throw Self.locate(problem, at: place)
            }
            guard let target = positions[reference] else {
                throw Self.locate(Self.problem("the reference leads to no schema"), at: place)
            }
            drafts[index].branches = [target]
        }
        for index in drafts.indices where !drafts[index].branches.isEmpty {
            let ends = reachable(from: index) { drafts[$0].branches }
                .filter { drafts[$0].branches.isEmpty }
            guard (1...Self.maxAlternatives).contains(ends.count) else {
                let text =
                    ends.isEmpty
                    ? "the schema refers only to itself"
                    : "a value has at most \(Self.maxAlternatives) alternatives"
                throw Self.locate(Self.problem(text), at: drafts[index].path)
            }
            drafts[index].node.alternatives = ends
            let types = SchemaNode.Types(ends.map { drafts[$0].node.types })
            drafts[index].node.types = types
        }
    }

    /// Returns `start` and each subschema that `next` leads to, in depth-first order.
    private func reachable(from start: Int, by next: (Int) -> [Int]) -> [Int] {
        var isSeen = [Bool](repeating: false, count: drafts.count)
        var found: [Int] = []
        var stack = [start]
        while let index = stack.popLast() {
            guard !isSeen[index] else { continue }
            isSeen[index] = true
            found.append(index)
            stack += next(index).reversed()
        }
        return found
    }

    /// Normalises each default under its own schema. That can add other defaults, so the step is
    /// repeated until none changes.
    private func nodesWithDefaults() throws(SchemaViolation) -> [SchemaNode.Shared] {
        var nodes = drafts.map { SchemaNode.Shared($0.node) }
        for _ in 0...Self.maxDefaultsDepth {
            var hasChanged = false
            for (index, draft) in drafts.enumerated() where !draft.quotedNames.isEmpty {
                var node = nodes[index].node
                for (property, name) in draft.quotedNames {
                    guard let child = node.properties[property].schema,
                        let value = try normalizedDefault(of: child, in: nodes)
                    else { continue }
                    let member = name + [UInt8(ascii: ":")] + value
                    if node.properties[property].defaultMember != member { hasChanged = true }
                    node.properties[property].defaultMember = member
                }
                let size = node.properties.reduce(0) { $0 + ($1.defaultMember?.count ?? 0) }
                guard size <= Self.maxDefaultsSize else {
                    let text =
                        "the defaults are \(size) bytes, the limit is \(Self.maxDefaultsSize)"
                    throw Self.locate(Self.problem(text).inside("properties".utf8), at: draft.path)
                }
                nodes[index] = SchemaNode.Shared(node)
            }
            if !hasChanged { return nodes }
        }
        throw Self.problem("defaults add further defaults more than \(Self.maxDefaultsDepth) times")
    }

    private func normalizedDefault(of index: Int, in nodes: [SchemaNode.Shared])
        throws(SchemaViolation) -> [UInt8]?
    {
        guard let value = drafts[index].defaultValue else { return nil }
        do {
            return try SchemaValidator.apply(index, of: nodes, to: value, in: value.indices)
                ?? value
        } catch {
            // Pydantic writes this default for `name: str = None`, which may only be absent.
            if value.elementsEqual("null".utf8) { return nil }
            throw Self.locate(error.inside("default".utf8), at: drafts[index].path)
        }
    }

    /// Refuses constants for a container that can change, because they are compared before that.
    private func checkConstants(in nodes: [SchemaNode.Shared]) throws(SchemaViolation) {
        for index in nodes.indices where nodes[index].node.constants != nil {
            let node = nodes[index].node
            let inner = reachable(from: index) { nodes[$0].node.subschemas }.map { nodes[$0].node }
            let changesStrings = inner.dropFirst().contains { $0.trims || $0.truncates }
            let isRecursive = inner.contains { $0.subschemas.contains(index) }
            guard
                inner.contains(where: \.changesMembers) || changesStrings
                    || isRecursive && (node.trims || node.truncates)
            else { continue }
            let text = "enum and const cannot apply to a value whose members are normalised"
            throw Self.locate(Self.problem(text), at: drafts[index].path)
        }
    }
}
