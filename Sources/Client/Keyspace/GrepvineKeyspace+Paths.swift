public import GrepvineDistCore

/// Reading and changing parts of a JSON document. An owner of the key evaluates the path, so the
/// rest of the document is not sent to the client. These calls need a majority of the key's owners.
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
        // The reply to a path has no stamp, so the whole value is read where that matters.
        if !rules.tags.isEmpty || KeyOperations.isComputing {
            guard try await operations.currentEntry(of: key, rules.tags) != nil else { return nil }
        }
        switch try await run("json.get", key, path, as: .get).reply {
        case .null: return nil
        case .bytes(let bytes): return try json.decode(bytes, of: key) as [Part]
        default: throw GrepvineError.unexpectedResponse
        }
    }

    /// Atomically replaces the values at a path, or adds a member to an object, like `JSON.SET`.
    ///
    /// The other bytes, the expiry and the content type stay, and the rule of the key's prefix
    /// applies. Only the path `$` creates a key.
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
        let reply = try await run("json.del", key(for: id), path, as: .update).reply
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
        let (reply, _) = try await run("json.numincrby", key, path, [step], as: .increment)
        do throws(GrepvineError) {
            guard case .byProtocol(.bytes(let bytes), _) = reply else { throw .unexpectedResponse }
            return try json.decode(bytes, of: key)
        } catch {
            throw error.indefinite
        }
    }

    private func write(_ name: String, _ key: GrepvineKey, _ path: String, _ json: [UInt8])
        async throws -> GrepvineWriteReceipt
    {
        let (reply, version) = try await run(name, key, path, [json], as: .update)
        guard reply == .ok else {
            throw GrepvineError.notApplied(
                .badRequest, "the parent of \(path) is not an object; nothing was written")
        }
        return GrepvineWriteReceipt(version: version)
    }

    private func run(
        _ name: String, _ key: GrepvineKey, _ path: String, _ operands: [[UInt8]] = [],
        as operation: ObservedOperation.Name
    ) async throws -> (reply: CommandReply, version: GrepvineVersion) {
        guard ["$", "$.", "$["].contains(path.prefix(2)) else {
            throw GrepvineError.notApplied(
                .badRequest, "a JSON path begins with $. or $[; nothing was sent")
        }
        let command = AtomicCommand([name.grepvineBytes, path.grepvineBytes] + operands)
        return try await client.observe(operation) {
            try await operations.execute(command, on: key, isReadOnly: operation == .get)
        }
    }
}
