import Glibc
import GrepvineReports
import GrepvineTransport
import Testing

extension CrossedFeature {
    static let all = [
        backup, grep, keys, del, expiry, eviction, fullMemory, flushAll, restart, httpKeys, ingest,
        quorumGrep, jobs, exportAndImport, changesAndMCP, compression,
    ]

    /// A limit that the model's values reach, which they would not if they were compressed.
    private static let smallMemory = ["--max-memory", "16m", "--value-compression", "off"]

    static let backup = CrossedFeature(name: "backup and restore", flushes: true) { cluster in
        try cluster.delete(cluster.createGroup("deleted"))
        try cluster.modify(cluster.createGroup("modified"))
        try await cluster.awaitSync()
        let directory = cluster.cluster.directory.path + "/backup"
        try await cluster.tool(["backup", "create", directory])
        try await cluster.tool(["backup", "verify", directory])
        try cluster.perform([["FLUSHALL"]], on: nil)
        try await cluster.tool(["restore", directory])
        try await cluster.checkEverything()

        // Restoring over newer contents must leave none of them behind.
        let saved = cluster.model
        try cluster.modify(cluster.values.filter(\.exists).map(\.key))
        try await cluster.tool(["restore", directory, "--overwrite"])
        cluster.model = saved
    }

    static let grep = CrossedFeature(name: "grep") { cluster in
        try cluster.modify(cluster.createGroup("modified"))
        try cluster.delete(cluster.createGroup("replaced"))
        try cluster.createGroup("replaced")
        try cluster.delete(cluster.createGroup("deleted"))
        try await cluster.expire(cluster.createGroup("expired"))
        try await cluster.awaitSync()
        try await cluster.checkGrep(glob: "*.large") { $0.hasSuffix(".large") }
        try await cluster.checkGrep(glob: "!*.large") { !$0.hasSuffix(".large") }
    }

    static let keys = CrossedFeature(name: "keys") { cluster in
        try cluster.delete(cluster.createGroup("deleted"))
        try await cluster.expire(cluster.createGroup("expired"))
        try await cluster.awaitSync()
        try await cluster.checkKeys(["--prefix", "plain:"]) { $0.hasPrefix("plain:") }
        try await cluster.checkKeys(["--glob", "*.large"]) { $0.hasSuffix(".large") }
        try await cluster.checkKeys(["--glob", "!*.large"]) { !$0.hasSuffix(".large") }
    }

    static let del = CrossedFeature(name: "del") { cluster in
        try await cluster.checkEachKindIsFreed(in: "named") { try await cluster.tool(["del", $0]) }
        let keys = try cluster.createGroup("prefixed") + cluster.createGroup("globbed")
        try await cluster.awaitSync()
        try await cluster.tool(["del", "--yes", "--prefix", "prefixed:"])
        try await cluster.tool(["del", "--yes", "-g", "globbed:*.small", "-g", "globbed:*.large"])
        cluster.expectAbsent(keys)
        // Only an internal key could pass these globs.
        try await cluster.tool(
            ["del", "--yes", "-g", "!*.small", "-g", "!*.large"], exitCodes: [1])
    }

    static let expiry = CrossedFeature(name: "expiry") { cluster in
        try await cluster.checkEachKindIsFreed(in: "expired") { try await cluster.expire([$0]) }
        // A new value inherits neither the elements nor the expiry of its predecessor.
        try await cluster.expire(cluster.createGroup("reused"))
        try cluster.createGroup("reused")
    }

    static let eviction = CrossedFeature(
        name: "eviction", flags: smallMemory + ["--eviction", "s3fifo"]
    ) { cluster in
        // A group has 0.9 MB, so this writes twice the limit.
        for round in 0..<36 { try cluster.createGroup("round\(round)") }
        // Eviction would continue in the background, and take keys that were just seen to exist.
        try cluster.delete(
            (30..<35).flatMap { round in ValueKind.all.map { $0.key(in: "round\(round)") } })
        try await cluster.awaitSync()
        let written = cluster.values.filter(\.exists)
        let evicted = try written.filter {
            try cluster.send([["EXISTS", $0.key]]) == [.integer(0)]
        }
        cluster.expectAbsent(evicted.map(\.key))
        for kind in ValueKind.all where !evicted.contains(where: { $0.kind == kind }) {
            cluster.fail(kind.key(in: "plain"), "no value of this kind was evicted")
        }
        if evicted.count == written.count { cluster.fail(nil, "every key was evicted") }
        for value in cluster.values { try cluster.checkContents(of: value) }
        // Make room, so that the writes of the shared steps evict nothing.
        try cluster.delete(cluster.values.map(\.key).filter { !$0.hasPrefix("round35:") })
    }

    static let fullMemory = CrossedFeature(name: "full memory", flags: smallMemory) { cluster in
        var filler = MemoryFiller(cluster: cluster)
        let keys = try cluster.createGroup("full")
        for key in keys {
            try filler.fill()
            try cluster.growUntilRefused(key)
            try cluster.renameUnlessRefused(key)
        }
        for value in cluster.values { try cluster.checkContents(of: value) }
        for key in cluster.values.map(\.key).filter({ $0.hasPrefix("plain:") }) {
            try filler.fill()
            try cluster.removeFirst(20, from: key)
        }
        try filler.fill()
        try cluster.delete(cluster.values.map(\.key).filter { $0.contains("full:") })
        try filler.release()
    }

    static let flushAll = CrossedFeature(name: "FLUSHALL", flags: ["--enable-chaos"], flushes: true)
    { cluster in
        cluster.systemRecordBytes = 0
        try cluster.perform([["FLUSHALL"]], on: nil)
        cluster.expectAbsent(cluster.values.map(\.key))
        try await cluster.checkEverything()
        try await cluster.checkMemoryReturns()

        // The delay lets writes through another node overlap with the flush.
        let keys = try cluster.createGroup("plain")
        try await cluster.tool(["chaos", "set", "--delay", "30ms", "--direction", "out"])
        try cluster.flushWhileAppending(to: keys)
        try await cluster.tool(["chaos", "heal"])
    }

    static let restart = CrossedFeature(name: "restart after kill -9", isPersistent: true) {
        cluster in
        let keys = try cluster.createGroup("modified")
        let deleted = try cluster.createGroup("deleted")
        if cluster.nodes.count > 1 {
            try await cluster.restart([2]) {
                try cluster.modify(keys)
                try cluster.delete(deleted)
            }
            try await cluster.checkEverything()
        } else {
            try cluster.delete(deleted)
        }
        try cluster.modify(keys)
        try await cluster.restart(Array(cluster.nodes))
    }

    static let compression = CrossedFeature(
        name: "compression", flags: ["--value-compression", "always"], isPersistent: true,
        flushes: true
    ) { cluster in
        try await cluster.awaitCompression()
        try await CrossedFeature.backup.scenario(cluster)
        try await cluster.awaitCompression()
        try await cluster.restart(Array(cluster.nodes))
        try await cluster.awaitCompression()
    }
}

extension ModelCluster {
    /// Waits until each node needs less memory than the large values of one type would take
    /// without compression.
    fileprivate func awaitCompression() async throws {
        try await awaitSync()
        // The end of an open segment is compressed only once it has 64 KiB.
        let filler = String(repeating: "x", count: 64 << 10)
        try perform([["SET", "filler", filler]], on: nil)
        try perform([["DEL", "filler"]], on: nil)
        let strings = values.filter { $0.kind.isLarge && $0.kind.type == .string }
        let limit = strings.reduce(0) { $0 + $1.elements.count * $1.elementLength }
        if try await poll(until: { try memoryInUse().allSatisfy { $0 < limit } }) { return }
        fail(nil, "not compressed: \(try memoryInUse()) bytes in use, expected less than \(limit)")
    }

    /// Appends to a value until a write is refused for lack of memory.
    fileprivate func growUntilRefused(_ key: String) throws {
        for _ in 0..<100 {
            guard let error = try tryAppend(100, to: key) else { continue }
            if !error.hasPrefix("OOM") { fail(key, "a write failed, but not with OOM: \(error)") }
            return
        }
        fail(key, "no write was refused")
    }

    /// Renames a key, and expects both keys to be unchanged if that is refused.
    fileprivate func renameUnlessRefused(_ key: String) throws {
        let source = try #require(model[key])
        let target = "renamed-" + key
        model[target] = ModelValue(kind: source.kind, key: target)
        if let error = try send([["RENAME", key, target]]).firstError {
            if !error.hasPrefix("OOM") { fail(key, "RENAME failed, but not with OOM: \(error)") }
        } else {
            model[target]?.elements = source.elements
            expectAbsent([key])
        }
    }

    /// Sends FLUSHALL to the first node, and appends through the last until it has replied. A key
    /// may keep its newest elements, but none from before the flush began.
    fileprivate func flushWhileAppending(to keys: [String]) throws {
        let flusher = try cluster.redis(0)
        try flusher.socket.write(RedisTestClient.command(["FLUSHALL"]))
        expectAbsent(keys)
        let writer = try connection(nodes.count - 1)
        var flushReply = pollfd(fd: flusher.socket.descriptor, events: Int16(POLLIN), revents: 0)
        var written: [String] = []
        // Waiting for replies here would pace every key by the delayed node.
        repeat {
            for value in keys.compactMap({ model[$0] }) {
                let numbers = newElements(1)
                try writer.socket.write(RedisTestClient.command(value.commands(adding: numbers)[0]))
                model[value.key]?.elements += numbers
                written.append(value.key)
            }
        } while written.count < 50 * keys.count && Glibc.poll(&flushReply, 1, 10) == 0
        try #require(try flusher.reply() == .ok)
        for key in written {
            if let error = try [writer.reply()].firstError { fail(key, "a write failed: \(error)") }
        }
        for value in keys.compactMap({ model[$0] }) {
            model[value.key]?.elements = value.elements.suffix(try count(of: value))
        }
    }
}

/// Strings outside the model that occupy all free memory.
private struct MemoryFiller {
    let cluster: ModelCluster
    var keys: [String] = []

    /// Writes ever smaller values, each size until it is refused.
    mutating func fill() throws {
        for size in [20_000, 1000, 50] {
            let value = String(repeating: "x", count: size)
            var isFull = false
            while !isFull {
                try #require(keys.count < 100_000, "the memory limit is not enforced")
                let batch = (keys.count..<keys.count + 10).map { "filler:\($0)" }
                keys += batch
                isFull = try cluster.send(batch.map { ["SET", $0, value] }).firstError != nil
            }
        }
    }

    func release() throws {
        for batch in keys.slices(of: 100) {
            try cluster.perform(batch.map { ["DEL", $0] }, on: nil)
        }
    }
}
