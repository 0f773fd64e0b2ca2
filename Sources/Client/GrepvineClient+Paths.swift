public import GrepvineDistCore

/// Reading and changing parts of a JSON document. An owner of the key evaluates the path, so the
/// rest of the document is not sent to the client.
extension GrepvineClient {
    /// Reads the values at a path of a JSON document at QUORUM, like `JSON.GET`.
    ///
    ///     let status = try await client.get("order:7", path: "$.status", as: String.self)?.first
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes. Its value must be JSON, with any content type.
    ///   - path: A JSONPath query (RFC 9535), which begins with `$`.
    ///   - type: The type to decode each value as.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The selected values, which may be none, or nil if the key does not exist.
    /// - Throws: `badRequest` if the path is invalid, `wrongType` if the value is not JSON,
    ///   `tooLarge` if a limit is exceeded, or `badValue` if a selected value cannot be decoded.
    public func get<Value: Decodable>(
        _ key: some GrepvineKeyConvertible, path: String, as type: Value.Type,
        timeout: Duration? = nil
    ) async throws -> [Value]? {
        switch try await run("json.get", key, path, as: .get, timeout).reply {
        case .null: return nil
        case .bytes(let json): return try decodeJSON(json, of: key.grepvineKey, as: [Value].self)
        default: throw GrepvineFailure.unexpectedResponse
        }
    }

    /// Atomically replaces the values at a path, or adds a member to an object, like `JSON.SET`.
    ///
    /// The other bytes, the expiry and the content type stay, and the rule of the key's prefix
    /// applies. Only the path `$` creates a key. A majority of the key's owners must be reachable.
    /// The other parameters are those of `get(_:path:as:timeout:)`.
    ///
    /// - Returns: The version of the document, for `GrepvineSession.record(_:of:)`.
    /// - Throws: `badValue` if the value cannot be encoded. `badRequest` if the path is invalid or
    ///   has no parent, or the result violates a schema. `wrongType` if the stored value is not
    ///   JSON, and `tooLarge` if the result exceeds a limit.
    ///   If a failure's `isDefinite` is false, the change may have been applied.
    @discardableResult
    public func set(
        _ key: some GrepvineKeyConvertible, path: String, json value: some Encodable,
        timeout: Duration? = nil
    ) async throws -> GrepvineVersion {
        try await write("json.set", key, path, try encodeJSON(value), timeout)
    }

    /// Atomically applies a merge patch (RFC 7396) to the values at a path, like `JSON.MERGE`.
    ///
    /// A member that the patch encodes as null is removed. The other parameters, the result, the
    /// guarantees and the failures are those of `set(_:path:json:timeout:)`.
    @discardableResult
    public func merge(
        _ key: some GrepvineKeyConvertible, path: String = "$", json patch: some Encodable,
        timeout: Duration? = nil
    ) async throws -> GrepvineVersion {
        try await write("json.merge", key, path, try encodeJSON(patch), timeout)
    }

    /// Atomically removes the values at a path, like `JSON.DEL`. The path `$` deletes the key.
    ///
    /// The parameters, guarantees and failures are those of `set(_:path:json:timeout:)`.
    ///
    /// - Returns: The number of removed values; 0 if the key or the path does not exist.
    @discardableResult
    public func delete(_ key: some GrepvineKeyConvertible, path: String, timeout: Duration? = nil)
        async throws -> Int
    {
        let reply = try await run("json.del", key, path, as: .update, timeout).reply
        guard case .integer(let count) = reply else {
            throw GrepvineFailure.unexpectedResponse.indefinite
        }
        return Int(count)
    }

    /// Atomically adds to the numbers at a path, like `JSON.NUMINCRBY`. Integers stay exact.
    ///
    /// The other parameters and the guarantees are those of `set(_:path:json:timeout:)`.
    ///
    /// - Returns: The sum for each selected value, or nil for one that is not a number.
    /// - Throws: `badRequest` also if the key does not exist or a sum overflows. `badValue`, after
    ///   the change has been applied, if a sum is not a `Number`.
    @discardableResult
    public func increment<Number: Numeric & Codable>(
        _ key: some GrepvineKeyConvertible, path: String, by amount: Number,
        timeout: Duration? = nil
    ) async throws -> [Number?] {
        let step = try encodeJSON(amount)
        let (reply, _) = try await run("json.numincrby", key, path, [step], as: .increment, timeout)
        do throws(GrepvineFailure) {
            guard case .byProtocol(.bytes(let json), _) = reply else { throw .unexpectedResponse }
            return try decodeJSON(json, of: key.grepvineKey, as: [Number?].self)
        } catch {
            throw error.indefinite
        }
    }

    private func write(
        _ name: String, _ key: some GrepvineKeyConvertible, _ path: String, _ json: [UInt8],
        _ timeout: Duration?
    ) async throws -> GrepvineVersion {
        let (reply, version) = try await run(name, key, path, [json], as: .update, timeout)
        guard reply == .ok else {
            throw GrepvineFailure(
                .badRequest, "the parent of \(path) is not an object; nothing was written")
        }
        return version
    }

    private func run(
        _ name: String, _ key: some GrepvineKeyConvertible, _ path: String,
        _ operands: [[UInt8]] = [], as operation: ObservedOperation.Name, _ timeout: Duration?
    ) async throws -> (reply: CommandReply, version: GrepvineVersion) {
        guard ["$", "$.", "$["].contains(path.prefix(2)) else {
            throw GrepvineFailure(.badRequest, "a JSON path begins with $. or $[; nothing was sent")
        }
        let command = AtomicCommand([Array(name.utf8), Array(path.utf8)] + operands)
        return try await observe(operation) {
            try await execute(command, on: key, timeout, isReadOnly: operation == .get)
        }
    }
}
