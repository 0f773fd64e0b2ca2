public import GrepvineDistCore

/// Reading and changing parts of a JSON document. The client reads the document to check its tags,
/// and an owner of the key evaluates the path. These calls need a majority of the key's owners.
extension GrepvineKeyspace {
    private var json: JSONCoder { JSONCoder(client.configuration) }

    /// Reads the values at a path of a JSON document, like `JSON.GET`.
    ///
    ///     let status = try await orders.get(7, path: "$.status", as: String.self)?.first
    ///
    /// - Parameters:
    ///   - id: The key without the prefix. Its value must be JSON, with any content type.
    ///   - path: A JSONPath query (RFC 9535), which begins with `$`.
    ///   - type: The type to decode each value as.
    /// - Returns: The selected values, which may be none, or nil if the key does not exist or its
    ///   value has been invalidated.
    /// - Throws: `badRequest` if the path is invalid, `wrongType` if the value is not JSON,
    ///   `tooLarge` if a limit is exceeded, or `badValue` if a selected value cannot be decoded.
    public func get<Part: Decodable>(
        _ id: ID, path: String, as type: Part.Type
    ) async throws -> [Part]? {
        let key = key(for: id)
        let operations = operations.started()
        try Self.validate(path)
        return try await client.observe(.get) {
            var found = try await operations.latestEntry(of: key, rules.tags)?.ifValid
            while let document = found {
                if path == "$", document.form != nil {
                    return [try json.decode(document.entry.value, of: key) as Part]
                }
                let (reply, version) = try await operations.execute(
                    Self.command("json.get", path, in: document), on: key, isReadOnly: true)
                guard reply != .null else { return nil }
                guard case .bytes(let bytes) = reply else { throw GrepvineError.unexpectedResponse }
                if version != document.entry.version {
                    found = try await operations.latestEntry(of: key, rules.tags)?.ifValid
                    guard found?.header == document.header, found?.form == document.form else {
                        continue
                    }
                }
                return try json.decode(bytes, of: key) as [Part]
            }
            return nil
        }
    }

    /// Atomically replaces the values at a path, or adds a member to an object, like `JSON.SET`.
    ///
    /// The other bytes, the tags, the expiry and the content type stay, and the rule of the key's
    /// prefix applies. Only the path `$` creates a key, which then gets the policy's lifetime and tags.
    ///
    /// - Returns: The version of the document.
    /// - Throws: `badValue` if the part cannot be encoded. `badRequest` if the path is invalid or
    ///   has no parent, or the result violates a schema. `wrongType` if the stored value is not
    ///   JSON, and `tooLarge` if the result exceeds a limit.
    @discardableResult
    public func set(_ id: ID, path: String, to part: some Encodable)
        async throws -> GrepvineWriteReceipt
    {
        try await write("json.set", key(for: id), path, try json.encode(part))
    }

    /// Atomically applies a merge patch (RFC 7396) to the values at a path, like `JSON.MERGE`.
    ///
    /// A member that the patch encodes as null is removed. The result and the errors are those of
    /// ``set(_:path:to:)``.
    @discardableResult
    public func merge(
        _ id: ID, path: String = "$", with patch: some Encodable
    ) async throws -> GrepvineWriteReceipt {
        try await write("json.merge", key(for: id), path, try json.encode(patch))
    }

    /// Atomically removes the values at a path, like `JSON.DEL`. The path `$` deletes the key.
    ///
    /// - Returns: The number of removed values; 0 if the key or the path does not exist.
    @discardableResult
    public func delete(_ id: ID, path: String) async throws -> Int {
        let reply =
            try await run("json.del", key(for: id), path, [], as: .update) ?? .integer(0)
        guard case .integer(let count) = reply else {
            throw GrepvineError.unexpectedResponse.indefinite
        }
        return Int(count)
    }

    /// Atomically adds to the numbers at a path, like `JSON.NUMINCRBY`. Integers stay exact.
    ///
    /// - Returns: The sum for each selected value, or nil for one that is not a number.
    /// - Throws: `badRequest` also if the key does not exist or a sum overflows. `badValue`, after
    ///   the change has been applied, if a sum is not a `Number`.
    @discardableResult
    public func increment<Number: Numeric & Codable>(
        _ id: ID, path: String, by amount: Number
    ) async throws -> [Number?] {
        let key = key(for: id)
        let step = try json.encode(amount)
        guard let reply = try await run("json.numincrby", key, path, [step], as: .increment) else {
            throw Self.missingDocument
        }
        do throws(GrepvineError) {
            guard case .byProtocol(.bytes(let bytes), _) = reply else { throw .unexpectedResponse }
            return try json.decode(bytes, of: key)
        } catch {
            throw error.indefinite
        }
    }

    private static var missingDocument: GrepvineError {
        .notApplied(.badRequest, "the key does not exist; nothing was written")
    }

    private static func validate(_ path: String) throws(GrepvineError) {
        guard ["$", "$.", "$["].contains(path.prefix(2)) else {
            throw .notApplied(.badRequest, "a JSON path begins with $. or $[; nothing was sent")
        }
    }

    private static func command(
        _ name: String, _ path: String, _ operands: [[UInt8]] = [], in document: CheckedEntry?
    ) -> AtomicCommand {
        // Deleting the root deletes the key, and not a wrapper's member.
        let form = name == "json.del" && path == "$" ? nil : document?.form
        return AtomicCommand(
            [name.grepvineBytes, TaggedPath.translated(path, for: form).grepvineBytes] + operands)
    }

    /// Changes a valid document. Returns nil if the key has none.
    private func run(
        _ name: String, _ key: GrepvineKey, _ path: String, _ operands: [[UInt8]],
        as operation: ObservedOperation.Name
    ) async throws -> CommandReply? {
        let operations = operations.started()
        try Self.validate(path)
        return try await client.observe(operation) {
            let found = try await operations.latestEntry(of: key, rules.tags)
            // The owner checks the path also if the key does not exist.
            guard found == nil || found?.state == .valid else { return nil }
            let command = Self.command(name, path, operands, in: found)
            return try await operations.execute(command, on: key).reply
        }
    }

    private func write(_ name: String, _ key: GrepvineKey, _ path: String, _ json: [UInt8])
        async throws -> GrepvineWriteReceipt
    {
        let operations = operations.started()
        try Self.validate(path)
        return try await client.observe(.update) {
            let found = try await operations.latestEntry(of: key, rules.tags)
            var command = Self.command(name, path, [json], in: found)
            if found?.state != .valid {
                if path == "$" { return try await create(name, key, json, over: found, operations) }
                guard found == nil else { throw Self.missingDocument }
            } else if path == "$", let found,
                name == "json.set" || json.first != UInt8(ascii: "{")
            {
                // The whole document is replaced, as it is by a patch that is no object.
                command = Self.command(
                    found.form == nil ? name : "json.set", path,
                    [found.header.attached(to: json, .json)], in: nil)
            }
            let (reply, version) = try await operations.execute(command, on: key)
            guard reply == .ok else {
                throw GrepvineError.notApplied(
                    .badRequest, "the parent of \(path) is not an object; nothing was written")
            }
            return GrepvineWriteReceipt(version: version)
        }
    }

    /// Creates a document with a JSON command, to which the rule of its prefix applies. Such a
    /// command has no expiry, so the policy's takes a second request.
    private func create(
        _ name: String, _ key: GrepvineKey, _ json: [UInt8], over invalid: CheckedEntry?,
        _ operations: KeyOperations
    ) async throws -> GrepvineWriteReceipt {
        let generations = try await operations.generationsForWrite(of: rules.tags.keys)
        let record = try rules.record(json, .json, generations, nil)
        if let invalid {
            _ = try await operations.write(
                AtomicCommand("del"), key, .version(invalid.entry.version))
        }
        let command = Self.command(name, "$", [record.bytes], in: nil)
        let version = try await operations.execute(command, on: key).version
        guard record.expiration != .never else { return GrepvineWriteReceipt(version: version) }
        do {
            return try await operations.write(key, as: .update) {
                .expire(key, record.expiration, $0)
            }
        } catch let failure as GrepvineError {
            throw failure.withoutVersion.indefinite
        }
    }
}
