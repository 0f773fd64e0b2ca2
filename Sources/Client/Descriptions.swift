public import GrepvineDistCore

// The text that public values print as. It is meant for people and may change. It never contains
// credentials, and only replies, messages and the results of a grep show stored data.

extension GrepvineError.Code: CustomStringConvertible {
    /// The raw value, such as `timed-out`.
    public var description: String { rawValue }
}

extension GrepvineContentType: CustomStringConvertible {
    /// The name of the type: `bytes`, `text`, `json`, or that of a Redis collection.
    public var description: String {
        switch unchunked {
        case .bytes: "bytes"
        case .text: "text"
        case .json: "json"
        case .hash: "hash"
        case .list: "list"
        case .set: "set"
        case .sortedSet: "zset"
        case .stream: "stream"
        default: "type \(rawValue)"
        }
    }
}

extension GrepvineTime: CustomStringConvertible {
    /// The time in UTC, such as `2026-01-02T03:04:05.678Z`. Outside the years 1970 to 9999 it is
    /// the number of milliseconds.
    public var description: String {
        (0..<253_402_300_800_000).contains(milliseconds) ? rfc3339 : "\(milliseconds) ms"
    }
}

extension GrepvineEntry: CustomStringConvertible {
    /// The content type, version and expiry, without the value.
    public var description: String {
        "\(contentType), version \(version)" + (expiry.map { ", expires \($0)" } ?? "")
            + (mayBeStale ? ", may be stale" : "")
    }
}

extension GrepvineWriteReceipt: CustomStringConvertible {
    /// The version and, unless the write was conditional, the number of acknowledgements.
    public var description: String {
        "version \(version)" + (owners > 0 ? ", acknowledged by \(acks) of \(owners)" : "")
    }
}

extension GrepvineReply: CustomStringConvertible {
    /// The reply like a Swift literal, such as `["lamps", 3, nil]`.
    public var description: String {
        switch self {
        case .null: "nil"
        case .integer(let number): "\(number)"
        case .double(let number): "\(number)"
        case .string(let bytes): quoted(bytes)
        case .array(let replies): "\(replies)"
        case .failure(let error): "\(error)"
        }
    }
}

extension GrepvineMessage: CustomStringConvertible {
    /// The channel and the payload, such as `news: "hello"`.
    public var description: String { "\(channel): \(quoted(payload))" }
}

extension GrepvineChange: CustomStringConvertible {
    /// The kind, key and version, without the value.
    public var description: String { "\(kind) \(key), version \(version)" }
}

extension GrepCount: CustomStringConvertible {
    /// The group and its count, such as `"declined": 7`.
    public var description: String { "\(quoted(value)): \(count)" }
}

extension GrepQuery: CustomStringConvertible {
    /// The pattern and the key prefix, such as `grep "error" in "logs/"`.
    public var description: String {
        let scope =
            keyPrefix.isEmpty ? "" : " in \(GrepvineKey(keyPrefix).description.debugDescription)"
        return switch target {
        case .values: "grep \(pattern.debugDescription)\(scope)"
        case .rawValues: "grep --raw \(pattern.debugDescription)\(scope)"
        case .keys: "grep --keys \(pattern.debugDescription)\(scope)"
        case .unreadableValues: "grep --unreadable\(scope)"
        case .unrecognizedValues: "grep --unrecognized\(scope)"
        }
    }
}

extension GrepHit.Line: CustomStringConvertible {
    /// The line as grep prints it: `7:text` for a match, and `7-text` for context.
    public var description: String { "\(number)\(isMatch ? ":" : "-")\(text)" }
}

extension GrepHit: CustomStringConvertible {
    /// The lines as grep prints them, each after the key; only the key if the hit has no lines.
    public var description: String {
        guard !lines.isEmpty else { return key.description }
        return lines.map { "\(key)\($0.isMatch ? ":" : "-")\($0)" }.joined(separator: "\n")
    }
}

extension GrepSummary: CustomStringConvertible {
    /// Whether the results are complete, and whether there are more pages.
    public var description: String {
        (isComplete ? "complete" : "incomplete: \(gapDescription)")
            + (limitReached ? ", more hits follow" : "")
    }
}

extension GrepvineClientConfiguration: CustomStringConvertible {
    /// The client's name, its nodes, and how it authenticates, without any secret.
    public var description: String {
        var parts = ["\(name) with seeds " + seeds.map(\.description).joined(separator: " ")]
        if case .proxy(let address) = routing { parts = ["\(name) through \(address)"] }
        if let cluster { parts.append("cluster \(cluster)") }
        if tls != nil { parts.append("TLS") }
        if let credentials { parts.append(credentials.description) }
        return parts.joined(separator: ", ")
    }
}

extension GrepvineClient: CustomReflectable {
    /// A mirror of only the configuration. The connections belong to the client's thread, and their
    /// buffers may hold secrets.
    public var customMirror: Mirror { Mirror(self, children: ["configuration": configuration]) }
}

extension GrepvineSession: CustomReflectable {
    /// A mirror without children, because other tasks may be changing the session.
    public var customMirror: Mirror { Mirror(self, children: []) }
}

extension GrepvineKeyspace: CustomStringConvertible {
    /// The type of the values and the prefix, such as `User in "users:"`.
    public var description: String { "\(Value.self) in \(quoted(prefix))" }
}

/// Returns bytes as a string literal, or their number if they are not UTF-8.
private func quoted(_ bytes: [UInt8]) -> String {
    String(validating: bytes, as: UTF8.self)?.debugDescription ?? "<\(bytes.count.counted("byte"))>"
}
