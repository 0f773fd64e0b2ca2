import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports
import GrepvineSearch
import GrepvineTransport

/// The commands that read or write a single key.
extension Command {
    package static let get = Command(
        "get", arguments: "KEY", summary: "Print the value of a key.",
        details: [
            "Prints the exact bytes of the value. On a terminal, control characters are escaped and"
                + " a final newline is added. Exit code 1 means that the key does not"
                + " exist, and 3 that --decode could not read all of the value."
        ]
    ) { invocation in
        let level = invocation.values[.consistency]
        let version = try invocation.values.version(.atLeast)
        let entry = try await invocation.cluster.use {
            try await KeyOperations($0, consistency: level).entry(
                of: invocation.key, atLeast: version)
        }
        guard var entry else { return invocation.reportNotFound() }
        let encodings: GrepEncodings =
            invocation.values[.decode] ? entry.removeEncodings(at: SystemClock.wall()) : []
        let output = invocation.console.output
        if invocation.values[.json] {
            output.write(
                bytes: EntryFormatter.json(entry, of: invocation.key, encodings: encodings))
        } else {
            output.write(bytes: entry.value)
            if output.isTerminal, entry.value.last != .lineFeed { output.write("\n") }
        }
        guard encodings.isUnreadable else { return .success }
        invocation.console.warn("incomplete: \(invocation.key) is unreadable (\(encodings))")
        return .partial
    }

    package static let set = Command(
        "set", arguments: "KEY VALUE|@FILE|-", summary: "Set the value of a key.",
        details: [
            "The value is the argument itself, the contents of FILE for @FILE, or"
                + " standard input for -. Write @@ for a value that begins with a literal @."
        ]
    ) { invocation in
        let values = invocation.values
        let value = try ValueArgumentReader.bytes(invocation.arguments[1], invocation.console)
        if values[.contentType] == .json, let mark = ByteOrderMark(startOf: value) {
            throw CommandError(
                "the value begins with a byte order mark of \(mark.rawValue), which JSON does not"
                    + " allow; nothing was written; without --type json it is stored as it is")
        }
        if values[.contentType] == .json, try !JSONFilter("$").matches(value.span.bytes) {
            throw CommandError("the value is not valid JSON; nothing was written")
        }
        let expiration = values[.ttl].map(GrepvineExpiration.after) ?? .never
        let version = try values.version(.retrying)
        if version != nil, expiration != .never {
            throw CommandError(
                "--retrying cannot be used with --ttl, because the expiry time would"
                    + " differ; send a new write instead")
        }
        let receipt = try await invocation.cluster.allowingValueSize(value.count).use {
            try await $0.allKeys(writing: values[.contentType])
                .with(consistency: values[.consistency])
                .set(invocation.key, value, expiration: expiration, retrying: version)
        }
        let report = JSONWriter.line { json in
            json.member("version", "\(receipt.version)")
            json.member("acks", receipt.acks)
            json.member("owners", receipt.owners)
        }
        invocation.print("stored\n", json: report)
        return .success
    }

    package static let ttl = Command(
        "ttl", arguments: "KEY", summary: "Print the time to live of a key in seconds, or `never`.",
        details: [
            "Exit code 1 means that the key does not exist."
        ]
    ) { invocation in
        let level = invocation.values[.consistency]
        let found = try await invocation.cluster.use {
            try await KeyOperations($0, consistency: level).timedEntry(of: invocation.key)
        }
        guard let (entry, now) = found else { return invocation.reportNotFound() }
        let time = StoredValue(entry).expiry.map { EntryFormatter.seconds(max(.zero, $0 - now)) }
        invocation.console.output.write((time ?? "never") + "\n")
        return .success
    }

    package static let expire = Command(
        "expire", arguments: "KEY DURATION|never", summary: "Set or remove the expiry of a key.",
        details: [
            "Exit code 1 means that the key does not exist."
        ]
    ) { invocation in
        let level = invocation.values[.consistency]
        let argument = invocation.arguments[1]
        let time = argument.text.flatMap(DurationFormat.parse)
        guard time != nil || argument == "never" else {
            let limit = DurationFormat.text(DurationFormat.maxDuration)
            throw CommandError(
                "invalid duration `\(argument)`: expected `never`, or a number with the unit"
                    + " ms, s, m, h or d, at most "
                    + limit)
        }
        let receipt = try await invocation.cluster.use {
            try await $0.allKeys.with(consistency: level)
                .setExpiration(of: invocation.key, to: time.map { .after($0) } ?? .never)
        }
        return receipt != nil ? .success : invocation.reportNotFound()
    }
}

extension ResolvedSettings {
    func version(_ flag: Flag<String?>) throws(CommandError) -> GrepvineVersion? {
        guard let text = self[flag] else { return nil }
        guard let version = GrepvineVersion(text) else {
            throw CommandError(
                "--\(flag.flag): invalid version `\(text)`; use a version exactly as grepvine"
                    + " printed it")
        }
        return version
    }
}

extension Invocation {
    /// Reports on standard error that the key does not exist, and returns exit code 1.
    fileprivate func reportNotFound() -> ExitCode {
        console.warn("key not found: \(key)")
        return .negative
    }
}

/// Reads the value argument of `set`: a literal, `@FILE`, or `-` for standard input.
enum ValueArgumentReader {
    static func bytes(_ argument: RawArgument, _ console: Console) throws(CommandError) -> [UInt8] {
        if argument == "-" { return try console.readFile(argument, Record.maxValueSize) }
        guard argument.hasPrefix("@") else { return argument.bytes }
        let rest = argument.dropFirst(1)
        return rest.hasPrefix("@") ? rest.bytes : try console.readFile(rest, Record.maxValueSize)
    }
}

/// Formats entries and their time to live for `get` and `ttl`.
enum EntryFormatter {
    /// Returns the entry as one line of JSON. A key or value that is not UTF-8 is encoded in
    /// Base64.
    static func json(_ entry: StoredEntry, of key: GrepvineKey, encodings: GrepEncodings = [])
        -> [UInt8]
    {
        JSONWriter.record { json in
            json.member("key", data: key.bytes)
            json.member("value", data: entry.value)
            json.member("type", entry.contentType.recordName)
            json.member("version", "\(entry.version)")
            json.member("expiry", entry.expiry?.milliseconds)
            json.member("may_be_stale", entry.mayBeStale)
            if !encodings.isEmpty { json.member("encodings", encodings.names) }
        }
    }

    /// Formats a duration in seconds with exactly three decimals, the precision of expiry times.
    static func seconds(_ time: Duration) -> String {
        time.wholeMilliseconds.fixedPoint(decimals: 3)
    }
}
