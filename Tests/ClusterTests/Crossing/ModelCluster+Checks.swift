import GrepvineReports
import GrepvineTransport
import Testing

extension ModelCluster {
    /// One match of a search for `ModelValue.pattern`.
    struct Hit {
        let key: String
        let line: Int?
        let label: String
    }

    /// Compares the cluster with the model in every way that a client can read it.
    func checkEverything() async throws {
        try await checkGrep(atQuorum: true)
        compare(try listOverHTTP().map(\.key), from: "GET /v1/keys") { _ in true }
        for value in values { try checkOverHTTP(value) }
        for node in nodes {
            for value in values { try checkContents(of: value, through: node) }
        }
        try await awaitSync()
        try await checkKeys()
        try await checkRedisKeys()
        try await checkStatistics()
        try await checkGrep()
    }

    /// Checks the elements, length, type and expiry of one key.
    func checkContents(of value: ModelValue, through node: Int = 0) throws {
        let key = value.key
        let length = value.elements.count * value.elementLength
        let replies = try send(
            [value.readCommand, value.lengthCommand, ["TYPE", key], ["TTL", key]], to: node)
        if let difference = value.difference(from: replies[0]) { fail(key, difference) }
        if replies[1] != .integer(Int64(length)) {
            fail(key, "\(value.lengthCommand[0]) is \(replies[1]), expected \(length)")
        }
        if replies[2] != .simple(value.exists ? value.kind.type.rawValue : "none") {
            fail(key, "TYPE is \(replies[2])")
        }
        let ttl: ClosedRange<Int64> = value.hasExpiry ? 1...86400 : (-1)...(-1)
        if !(value.exists ? ttl : (-2)...(-2)).contains(replies[3].integer ?? 0) {
            fail(key, "TTL is \(replies[3])")
        }
    }

    /// Checks that `grepvine keys` with `flags` lists exactly the keys that `selects` accepts.
    func checkKeys(_ flags: [String] = [], selects: (String) -> Bool = { _ in true }) async throws {
        let listed = try await tool(["keys"] + flags, exitCodes: [0, 1])
        compare(listed, from: "keys \(flags)", selects: selects)
    }

    private func checkRedisKeys() async throws {
        compare(try send([["KEYS", "*"]])[0].strings, from: "KEYS") { _ in true }
        var cursor = "0"
        var scanned = Set<String>()
        repeat {
            let page = try send([["SCAN", cursor, "COUNT", "1000"]])[0]
            try #require(!page.isError, "\(page)")
            cursor = try #require(page.strings.first)
            scanned.formUnion(page.strings.dropFirst())
        } while cursor != "0"
        compare(Array(scanned), from: "SCAN") { _ in true }
        // As in Redis, DBSIZE counts an expired key until the sweep has reached it.
        let size = RESPValue.integer(Int64(values.count(where: \.exists)))
        if try await poll(until: { try send([["DBSIZE"]]) == [size] }) { return }
        fail(nil, "DBSIZE is \(try send([["DBSIZE"]])[0]), expected \(size)")
    }

    /// Checks that `listed` has each existing key that `selects` accepts once, and no other.
    func compare(_ listed: [String], from source: String, selects: (String) -> Bool) {
        for value in values {
            let count = listed.count { $0 == value.key }
            if count != (value.exists && selects(value.key) ? 1 : 0) {
                fail(value.key, "\(source) listed the key \(count) times")
            }
        }
        checkNoInternalKeys(in: listed, from: source)
    }

    /// Reports names that no client wrote, under the key that each contains, if any.
    private func checkNoInternalKeys(in names: [String], from source: String) {
        let unknown = Set(names).filter { model[$0] == nil }
        let byKey = Dictionary(grouping: unknown) { name in model.keys.first { name.contains($0) } }
        for (key, names) in byKey {
            fail(key, "\(source) named \(names.count) internal keys, such as \(names.prefix(1))")
        }
    }

    /// Checks that `grepvine grep` and `GREP` find each element once, under its key, in the keys
    /// that `selects` accepts and no others.
    func checkGrep(
        glob: String? = nil, atQuorum: Bool = false, selects: (String) -> Bool = { _ in true }
    ) async throws {
        let level = atQuorum ? "quorum" : "one"
        let flags = ["--consistency", level] + (glob.map { ["--glob", $0] } ?? [])
        try await checkGrepCommand(flags, selects: selects)

        let command =
            ["GREP", ModelValue.pattern, "CONSISTENCY", level] + (glob.map { ["GLOB", $0] } ?? [])
        let reply = try send([command], to: nodes.count - 1)[0]
        guard case .array(let parts) = reply, let hits = parts.first else {
            return fail(nil, "GREP failed: \(reply)")
        }
        let returned = hits.strings.slices(of: 3).map(Array.init).map { fields in
            let label = fields[2].utf8.drop { $0 != UInt8(ascii: "e") }
                .prefix(ModelValue.label(0).utf8.count)
            return Hit(
                key: fields[0], line: Int(fields[1]), label: String(decoding: label, as: UTF8.self))
        }
        compareHits(returned, from: "GREP \(glob ?? "*") at \(level)", selects: selects)
    }

    /// The part of `checkGrep` that runs `grepvine grep`.
    private func checkGrepCommand(_ flags: [String], selects: (String) -> Bool) async throws {
        let lines = try await tool(
            ["grep", ModelValue.pattern, "-n", "-o"] + flags, exitCodes: [0, 1])
        let printed = lines.map { line in
            let fields = line.split(separator: ":")
            return Hit(
                key: fields.dropLast(2).joined(separator: ":"),
                line: fields.dropLast().last.flatMap { Int($0) }, label: String(fields.last ?? ""))
        }
        compareHits(printed, from: "grep \(flags)", selects: selects)
    }

    /// Checks that `hits` has each element of the keys that `selects` accepts once, and no other.
    func compareHits(_ hits: [Hit], from source: String, selects: (String) -> Bool) {
        let byKey = Dictionary(grouping: hits, by: \.key)
        for value in values {
            let expected = selects(value.key) ? value.elements.map(ModelValue.label) : []
            let found = byKey[value.key] ?? []
            let labels = found.map(\.label)
            // A trimmed stream begins with a header, which is not searched. It has three lines once
            // the last entry has been deleted.
            let afterHeader = value.key.hasPrefix("deleted:") ? 4 : 2
            let firstLine =
                value.kind.type == .stream && found.first?.line == afterHeader ? afterHeader : 1
            if (value.isOrdered ? labels : labels.sorted()) != expected {
                fail(
                    value.key,
                    "\(source) found \(labels.count) elements from \(labels.prefix(1)), "
                        + "expected \(expected.count) from \(expected.prefix(1))")
            } else if found.map(\.line) != found.indices.map({ $0 + firstLine }) {
                fail(value.key, "\(source) numbered the lines \(found.compactMap(\.line))")
            }
        }
        checkNoInternalKeys(in: Array(byKey.keys), from: source)
    }

    /// Returns the bytes of live records on each node, without tombstones.
    func memoryInUse() throws -> [Int] {
        try nodes.map { node in
            let lines = try cluster.http(node, "/metrics").body.utf8.split(separator: 0x0a)
            func metric(_ name: String) throws -> Int {
                let prefix = "grepvine_\(name) ".utf8
                let line = try #require(lines.first { $0.starts(with: prefix) })
                let digits = String(decoding: line.dropFirst(prefix.count), as: UTF8.self)
                return try #require(Int(digits))
            }
            return try metric("memory_live_bytes") - metric("tombstone_bytes")
        }
    }

    /// Checks that memory use falls to `baseline`, or to that of the system records, on every node.
    func checkMemoryReturns(to baseline: [Int]? = nil, key: String? = nil) async throws {
        let limits = baseline ?? nodes.map { _ in systemRecordBytes }
        if try await poll(until: { try zip(memoryInUse(), limits).allSatisfy(<=) }) { return }
        fail(key, "memory did not return: \(try memoryInUse()) bytes in use, expected \(limits)")
    }

    /// Writes a value of each kind in turn, and checks that `remove` frees its memory.
    func checkEachKindIsFreed(in group: String, by remove: (String) async throws -> Void)
        async throws
    {
        try await awaitSync()
        for kind in ValueKind.all {
            let baseline = try memoryInUse()
            let key = try create(kind, in: group)
            try await remove(key)
            expectAbsent([key])
            try await checkMemoryReturns(to: baseline, key: key)
        }
    }
}
