import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

/// The commands that read and change parts of a string that is JSON, with the replies of RedisJSON
/// (docs/design/data-types.md).
enum JSONCommands {
    private typealias Context = AtomicCommand.Context

    static let singleKey: [CommandDefinition] = [
        .reads(
            "json.get", -2, "json", "Returns the values at paths of a JSON document.",
            traits: [.returnsValue, .clientRequest], work: .search, get),
        .writes(
            "json.set", -4, "json", "Sets the values at a path of a JSON document.",
            traits: .clientRequest, work: .rewrite, set),
        .writes(
            "json.del", -2, "json", "Deletes the values at a path of a JSON document.",
            traits: [.removes, .clientRequest], work: .rewrite, delete),
        .writes(
            "json.merge", 4, "json", "Applies a merge patch to the values at a path.",
            traits: .clientRequest, work: .rewrite, merge),
        .writes(
            "json.numincrby", 4, "json", "Adds to the numbers at a JSON path.",
            traits: .clientRequest, work: .rewrite, increment),
    ]

    static let multiKey: [CommandDefinition] = [
        .multiKey(
            "json.mget", -3, (1, -2, 1), "json", "Returns the values at a path of several keys.",
            write: false, traits: .returnsValue, getMany)
    ]

    /// The limits on the paths of one JSON.GET, each of which scans the document.
    private static let maxPaths = 256
    private static let maxScannedBytes = 64 << 20

    /// Implements `JSON.GET key [INDENT TEXT] [NEWLINE TEXT] [SPACE TEXT] [PATH …]`.
    private static let get: AtomicCommand.Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let document = try AtomicCommand.stringValue(value)?.bytes
        let limit = min(maxPaths, maxScannedBytes / max(1, document?.count ?? 0))
        var layout = JSONExcerpt.Layout()
        var texts = [[UInt8]]()
        var reader = OptionReader(arguments, from: 1)
        while let option = try reader.next() {
            switch option {
            case "INDENT": layout.indent = try reader.bytes()
            case "NEWLINE": layout.newline = try reader.bytes()
            case "SPACE": layout.space = try reader.bytes()
            case "NOESCAPE": break
            default: texts.append(try arguments.copy(reader.index - 1))
            }
        }
        guard texts.count <= limit else {
            throw .error("ERR \(texts.count) paths, the limit for this document is \(limit)")
        }
        let paths = try (texts.isEmpty ? [JSONPathArgument.root] : texts).map {
            (text) throws(CommandFailure) in try JSONPathArgument(text, context)
        }
        guard let document else { return .null }
        let text: [UInt8]?
        do throws(SchemaViolation) { text = try excerpt(of: document, at: paths, layout) } catch {
            throw CommandFailure(stored: error)
        }
        guard let text else { throw .error("ERR Path does not exist") }
        return .bytes(text)
    }

    private static let getMany: TransactionContext.Handler = {
        (transaction, arguments) throws(CommandFailure) in
        let path = try JSONPathArgument(
            try arguments.copy(arguments.count - 1), transaction.context)
        let keys = arguments.copies(from: 1).dropLast()
        let limit = transaction.context.maxReplySize
        try transaction.prepare(keys.map { GrepvineKey($0) })
        var replies = [CommandReply](repeating: .null, count: keys.count)
        var size = 0
        for (index, key) in keys.enumerated() {
            guard let value = try transaction.stored(key), !value.contentType.isCollection else {
                continue
            }
            guard transaction.meter.spend(value.bytes.count / 16) else {
                throw .error("ERR the command takes too long; name fewer keys")
            }
            do throws(SchemaViolation) {
                let text = try excerpt(of: value.bytes, at: [path], JSONExcerpt.Layout())
                if let text {
                    replies[index] = .bytes(text)
                    size += text.count
                }
            } catch {
                guard error.kind == .invalidJSON else { throw CommandFailure(error) }
            }
            guard size <= limit else { throw CommandReply.tooLarge(limit) }
        }
        return .array(replies)
    }

    /// Returns the reply of JSON.GET, which for several paths is an object with a member for each.
    /// Returns nil if all are legacy paths and one selects nothing.
    private static func excerpt(
        of document: [UInt8], at paths: [JSONPathArgument], _ layout: JSONExcerpt.Layout
    ) throws(SchemaViolation) -> [UInt8]? {
        let isLegacy = paths.allSatisfy(\.isLegacy)
        var excerpt = JSONExcerpt(of: document)
        var seen = Set<[UInt8]>()
        for path in paths where seen.insert(Array(path.text.utf8)).inserted {
            if paths.count > 1 {
                let name = JSONWriter.quoted(path.text)
                try excerpt.append("\(seen.count == 1 ? "{" : ",")\(name):".utf8)
            }
            let values = try path.query.select(from: document, sharingWorkAmong: paths.count)
            if isLegacy {
                guard let first = values.first else { return nil }
                try excerpt.append(first)
            } else {
                try excerpt.append(array: values)
            }
        }
        if paths.count > 1 { try excerpt.append("}".utf8) }
        try excerpt.format(layout)
        return excerpt.text
    }

    /// Implements `JSON.SET key PATH VALUE [NX | XX]`.
    private static let set: AtomicCommand.Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let condition = arguments.count > 3 ? try arguments.option(3) : nil
        guard arguments.count <= 4, [nil, "NX", "XX"].contains(condition) else { throw .syntax }
        let query = try JSONPathArgument(try arguments.copy(1), context).query
        let new = try validated(try arguments.copy(2))
        let found = try select(query, in: value)
        guard condition != (found.isEmpty ? "XX" : "NX") else { return .null }
        guard !found.isEmpty, !query.isRoot else { return try add(new, at: query, &value, context) }
        try replace(found.map { ($0.indices, new) }, in: &value, context)
        return .ok
    }

    private static let merge: AtomicCommand.Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let query = try JSONPathArgument(try arguments.copy(1), context).query
        let text = try arguments.copy(2)
        let found = try select(query, in: value)
        let patch: JSONEditor.Edit
        do throws(SchemaViolation) { patch = .merge(try MergePatch(text)) } catch {
            throw CommandFailure(error)
        }
        guard !found.isEmpty else {
            let new = try apply([(0, patch)], to: Array("null".utf8), context).text
            return try add(new, at: query, &value, context)
        }
        try edit(&value, found.map { ($0.startIndex, patch) }, context)
        return .ok
    }

    private static let delete: AtomicCommand.Handler = {
        (value, arguments, context) throws(CommandFailure) in
        guard arguments.count <= 2 else { throw .wrongArity }
        let path = try JSONPathArgument(
            arguments.copies(from: 1).first ?? JSONPathArgument.root, context)
        let found = try select(path.query, in: value)
        guard path.query.isRoot else {
            return .count(try edit(&value, found.map { ($0.startIndex, .remove) }, context))
        }
        value = nil
        return .count(found.count)
    }

    private static let increment: AtomicCommand.Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let path = try JSONPathArgument(try arguments.copy(1), context)
        let operand = try validated(try arguments.copy(2)).filter { $0 > UInt8(ascii: " ") }
        guard let step = JSONSummand(operand[...]) else { throw .error("ERR bad input number") }
        guard value != nil else {
            throw .error("ERR could not perform this operation on a key that doesn't exist")
        }
        let found = try select(path.query, in: value)
        var sums: [Int: (text: String, reply: CommandReply)] = [:]
        for number in found where sums[number.startIndex] == nil {
            sums[number.startIndex] = try JSONSummand(number)?.adding(step)
        }
        let results = found.map { sums[$0.startIndex] }
        let array = "[" + results.map { $0?.text ?? "null" }.joined(separator: ",") + "]"
        guard let text = path.isLegacy ? results.compactMap({ $0?.text }).last : array else {
            throw .error("ERR Path does not exist or does not contains a number")
        }
        let new = zip(found, results).compactMap { old, sum in
            sum.map { (old.indices, Array($0.text.utf8)) }
        }
        try replace(new, in: &value, context)
        return .byProtocol(resp2: .text(text), resp3: .array(results.map { $0?.reply ?? .null }))
    }

    private static func validated(_ json: [UInt8]) throws(CommandFailure) -> [UInt8] {
        do { return try DocumentSchema.acceptingAll.apply(to: json) ?? json } catch {
            throw CommandFailure(error)
        }
    }

    /// Returns the values at a path, of which a missing key has none.
    private static func select(_ query: any JSONLocator, in value: StoredValue?)
        throws(CommandFailure) -> [ArraySlice<UInt8>]
    {
        guard let document = try AtomicCommand.stringValue(value)?.bytes else { return [] }
        do { return try query.select(from: document) } catch { throw CommandFailure(stored: error) }
    }

    /// Stores a whole document, or adds the member that a path names to an existing object.
    private static func add(
        _ new: [UInt8], at query: any JSONLocator, _ value: inout StoredValue?, _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        guard !query.isRoot else {
            try store(new, in: &value, context)
            return .ok
        }
        guard value != nil else { throw .error("ERR new objects must be created at the root") }
        guard query.isSingular else { throw .error("ERR wrong static path") }
        guard let (parent, name) = query.parentAndName else {
            throw .error("ERR array index out of range")
        }
        guard let object = try select(parent, in: value).last, object.first == UInt8(ascii: "{")
        else { return .null }
        try edit(&value, [(object.startIndex, .insert(name: name, value: new))], context)
        return .ok
    }

    /// Edits the values that start at some offsets, and returns the number of edits made.
    @discardableResult
    private static func edit(
        _ value: inout StoredValue?, _ edits: [(Int, JSONEditor.Edit)], _ context: Context
    ) throws(CommandFailure) -> Int {
        guard let document = value?.bytes, !edits.isEmpty else { return 0 }
        let (text, count) = try apply(edits, to: document, context)
        try store(text, in: &value, context)
        return count
    }

    private static func replace(
        _ values: [(Range<Int>, [UInt8])], in value: inout StoredValue?, _ context: Context
    ) throws(CommandFailure) {
        guard let document = value?.bytes, !values.isEmpty else { return }
        // A path accepts deeper nesting and more strings than an edit does. The check of the result
        // covers all of the document but the replaced values.
        func checkDocument() throws(CommandFailure) { _ = try apply([], to: document, context) }
        let suspect: (UInt8) -> Bool = { $0 >= 0x80 || "[{\\".utf8.contains($0) }
        if values.contains(where: { document[$0.0].contains(where: suspect) }) {
            try checkDocument()
        }
        let text: [UInt8]
        do {
            text = try JSONEditor.replace(values, in: document, maxSize: context.maxValueSize)
        } catch {
            throw CommandFailure(error)
        }
        do { try store(text, in: &value, context) } catch {
            try checkDocument()
            throw error
        }
    }

    private static func apply(
        _ edits: [(Int, JSONEditor.Edit)], to document: [UInt8], _ context: Context
    ) throws(CommandFailure) -> (text: [UInt8], count: Int) {
        do { return try JSONEditor.apply(edits, to: document, maxSize: context.maxValueSize) } catch
        { throw CommandFailure(stored: error) }
    }

    /// Stores a document under the rule of its prefix. Every schema also limits the depth.
    private static func store(_ text: [UInt8], in value: inout StoredValue?, _ context: Context)
        throws(CommandFailure)
    {
        let schema = context.rules.schema(for: context.key) ?? .acceptingAll
        let expiry = context.rules.ttl(for: context.key).map { context.now + $0 }
        var new = value ?? StoredValue([], .json, expiry: expiry)
        do { new.bytes = try schema.apply(to: text) ?? text } catch { throw CommandFailure(error) }
        value = new
    }
}

extension CommandFailure {
    /// The error for an argument or a result. The code of the violation follows `ERR`.
    fileprivate init(_ violation: SchemaViolation) {
        let code: CommandReply.ErrorCode =
            switch violation.kind {
            case .invalidJSON: .invalidJSON
            case .schema: .schemaViolation
            case .tooLarge: .tooLarge
            }
        self = .error("ERR \(violation.code): \(violation.reason)", code)
    }

    /// The error from reading the stored value, which has the wrong type if it is not JSON.
    fileprivate init(stored violation: SchemaViolation) {
        let text = "WRONGTYPE the value is not a JSON document: \(violation.reason)"
        self = violation.kind == .invalidJSON ? .error(text, .wrongType) : Self(violation)
    }
}
