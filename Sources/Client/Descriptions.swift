public import GrepvineDistCore

// The text that public values print as. It is meant for people and may change. It never contains
// credentials or stored values, except for the lines of a grep hit.

extension GrepvineFailure.Code: CustomStringConvertible {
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

extension GrepvineExpiration: CustomStringConvertible {
    /// The case and its time, such as `after 60.0 seconds`.
    public var description: String {
        switch self {
        case .never: "never"
        case .keep: "keep"
        case .at(let time): "at \(time)"
        case .after(let time): "after \(time.clamped)"
        }
    }
}

extension GrepvineTimeToLive: CustomStringConvertible {
    /// `absent`, `unlimited`, or the remaining time.
    public var description: String {
        switch self {
        case .absent: "absent"
        case .unlimited: "unlimited"
        case .remaining(let time): "\(time.clamped)"
        }
    }
}

extension GrepvineCondition: CustomStringConvertible {
    /// `absent`, `present`, or the version.
    public var description: String {
        switch self {
        case .absent: "absent"
        case .present: "present"
        case .version(let version): "version \(version)"
        }
    }
}

extension GrepvineEntry: CustomStringConvertible {
    /// The content type, size, version and expiry, without the value.
    public var description: String {
        "\(contentType), \(counted(value.count, "byte")), " + metadata(version, expiry)
            + (mayBeStale ? ", may be stale" : "")
    }
}

extension GrepvineDecodedEntry: CustomStringConvertible {
    /// The type, version and expiry, without the value.
    public var description: String { "\(Value.self), " + metadata(version, expiry) }
}

extension GrepvineWriteReceipt: CustomStringConvertible {
    /// The version and the number of acknowledgements.
    public var description: String {
        "version \(version), acknowledged by \(acks) of \(counted(owners, "owner"))"
            + (existed ? "" : ", the key did not exist")
    }
}

extension GrepvineLease: CustomStringConvertible {
    /// The name and the fencing token.
    public var description: String { "lease \(name), token \(token)" }
}

extension GrepvineMember: CustomStringConvertible {
    /// The name, address and state, such as `n1 at 10.0.0.1:7946, alive`.
    public var description: String { "\(name) at \(address), \(liveness)" }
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

extension GrepEvent: CustomStringConvertible {
    /// The description of the hit or the summary.
    public var description: String {
        switch self {
        case .hit(let hit): hit.description
        case .summary(let summary): summary.description
        }
    }
}

extension GrepStream: CustomStringConvertible {
    /// The description of the query.
    public var description: String { query.description }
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

extension GrepvineClient: CustomStringConvertible, CustomReflectable {
    /// The description of the configuration.
    public var description: String { configuration.description }
    /// A mirror of only the configuration. The connections belong to the client's thread, and their
    /// buffers may hold secrets.
    public var customMirror: Mirror { Mirror(self, children: ["configuration": configuration]) }
}

extension GrepvineSession: CustomStringConvertible, CustomReflectable {
    /// The word `session` and the description of the client.
    public var description: String { "session of \(client)" }
    /// A mirror without children, because other tasks may be changing the session.
    public var customMirror: Mirror { Mirror(self, children: []) }
}

extension GrepvineNamespace: CustomStringConvertible {
    /// The type of the values and the prefix, such as `User in "users:"`.
    public var description: String { "\(Value.self) in \(prefix.debugDescription)" }
}

private func counted(_ count: Int, _ noun: String) -> String {
    "\(count) \(noun)\(count == 1 ? "" : "s")"
}

private func metadata(_ version: GrepvineVersion, _ expiry: GrepvineTime?) -> String {
    "version \(version)" + (expiry.map { ", expires \($0)" } ?? "")
}
