import GrepvineTesting
import TestSupport
import Testing

@testable import Grepvine

/// Collections that a node stores in chunks, read by the Swift client.
@Suite("Reads of chunked collections", .long, .timeLimit(.minutes(5)))
struct ChunkedCollectionTests {
    private static let elements = (0..<600).map { "element number \($0)" }

    /// A node with small chunks, and a client whose frames are smaller than the collections.
    private func withNode(
        chunkSize: Int = 1024, _ body: (GrepvineClient) async throws -> Void
    ) async throws {
        try await withTestCluster(nodes: 1) {
            $0.node.limits.chunkSize = chunkSize
        } body: {
            try await body($0.makeClient { $0.maxFrame = chunkSize * 8 })
        }
    }

    @discardableResult
    private func run(
        _ command: AtomicCommand, on key: GrepvineKey, _ client: GrepvineClient
    ) async throws -> CommandReply {
        try await client.send(.outcome(of: command, on: key), of: .init(nil), timeout: nil).reply
    }

    private func root(of key: GrepvineKey, _ client: GrepvineClient) async throws -> StoredEntry {
        try #require(try await client.send(.entry(of: key, nil), of: .init(nil), timeout: nil))
    }

    /// Adds all elements with one of Redis's commands.
    private func fill(_ key: GrepvineKey, with name: String, _ client: GrepvineClient) async throws
    {
        for (index, element) in Self.elements.enumerated() {
            let command =
                switch name {
                case "hset": AtomicCommand(name, element, "\(index)")
                case "zadd": AtomicCommand(name, "\(-index)", element)
                case "xadd": AtomicCommand(name, "\(index + 1)-0", "field", element)
                default: AtomicCommand(name, element)
                }
            try await run(command, on: key, client)
        }
        if name == "xadd" {
            try await run(AtomicCommand("xtrim", "MAXLEN", "597"), on: key, client)
        }
    }

    @Test(
        "every kind of read returns the elements that the collection has without chunks",
        arguments: ["rpush", "hset", "sadd", "zadd", "xadd"])
    func allElements(_ name: String) async throws {
        var expected: StoredEntry?
        try await withNode(chunkSize: 1 << 20) { client in
            try await fill("k", with: name, client)
            expected = try await root(of: "k", client)
        }
        // Hashes and sets have no order.
        func lines(_ value: [UInt8]?) -> [Substring] {
            let lines = String(decoding: value ?? [], as: UTF8.self).split(separator: "\n")
            return name == "hset" || name == "sadd" ? lines.sorted() : lines
        }
        try await withNode { client in
            try await fill("k", with: name, client)
            let root = try await root(of: "k", client)
            #expect(root.contentType.isChunked)
            let entries = [
                try await client.bytes.entry("k"),
                try await client.bytes.with(consistency: .one).entry("k"),
                try await client.bytes.entries(["k", "other"])["k"],
                try await client.bytes.with(session: GrepvineSession()).entry("k"),
            ]
            for entry in entries {
                #expect(lines(entry?.value) == lines(expected?.value))
                #expect(entry?.contentType == expected?.contentType)
                #expect(entry?.version == root.version)
            }
        }
    }

    private func send(
        _ read: CollectionPageRequest, on key: GrepvineKey, _ client: GrepvineClient
    ) async throws -> CommandReply {
        try await run(read.command, on: key, client)
    }

    @Test("a read that began at the proposer finishes although a writer drops its chunks")
    func pinnedChunks() async throws {
        try await withNode { client in
            try await fill("k", with: "rpush", client)
            let first = CollectionPageRequest(root: nil, cursor: 0, maxBytes: 2048)
            let page = try #require(CollectionPage(try await send(first, on: "k", client)))
            try #require(page.next != nil)
            try await run(AtomicCommand("ltrim", "0", "299"), on: "k", client)
            let entry = try await KeyOperations(client).reassembled(page.root, of: "k", nil)
            #expect(
                entry.map { String(decoding: $0.value, as: UTF8.self) }
                    == Self.elements.map { $0 + "\n" }.joined())
        }
    }

    @Test("the proposer loads no chunk that only the client's root names")
    func forgedRoot() async throws {
        try await withNode { client in
            try await fill("k", with: "rpush", client)
            let root = try await root(of: "k", client)
            // Loading this chunk would fail with `data-loss`.
            var lines = root.value.split(separator: 10, omittingEmptySubsequences: false)
            var fields = lines[1].split(separator: 9, omittingEmptySubsequences: false)
            fields[1] = ArraySlice(repeating: UInt8(ascii: "z"), count: fields[1].count)
            lines[1] = Array(fields.joined(separator: [9]))[...]
            let forged = CollectionPageRequest.Root(
                root.contentType, Array(lines.joined(separator: [10])))
            let read = CollectionPageRequest(root: forged, cursor: 0, maxBytes: 4096)
            #expect(try await send(read, on: "k", client) == CollectionPage.staleRoot)
        }
    }

    @Test("a chunk name with a slash does not reach the chunks of another key")
    func chunkOfAnotherKey() async throws {
        try await withNode { client in
            try await fill("other/{t}", with: "rpush", client)
            let text = String(
                decoding: try await root(of: "other/{t}", client).value, as: UTF8.self)
            let chunk = text.split(separator: "\n")[1].split(separator: "\t")
            func request(naming name: String) -> CollectionPageRequest {
                let index = "\t\(name)\t\(chunk[1])\t\(chunk[2])\n"
                let header = "\t\(index.utf8.count)\t0\t\(chunk[1])\t\(chunk[2])\n"
                let root = CollectionPageRequest.Root(.chunkedList, Array((header + index).utf8))
                return CollectionPageRequest(root: root, cursor: 0, maxBytes: 4096)
            }
            let own = try await send(request(naming: "\(chunk[0])"), on: "other/{t}", client)
            #expect(CollectionPage(own)?.bytes.count == Int(chunk[2]))
            // A chunk's key ends with its name, a slash and the collection's key.
            let foreign = try await send(request(naming: "\(chunk[0])/other"), on: "{t}", client)
            #expect(foreign == CollectionPage.staleRoot)
        }
    }

    @Test("a read whose chunks were replaced returns the newer version")
    func replacedChunks() async throws {
        try await withNode { client in
            try await fill("k", with: "rpush", client)
            let stale = try await root(of: "k", client)
            try await run(AtomicCommand("ltrim", "100", "-1"), on: "k", client)
            let current = try await root(of: "k", client)
            let entry = try await KeyOperations(client).reassembled(stale, of: "k", nil)
            #expect(
                entry.map { String(decoding: $0.value, as: UTF8.self) }
                    == Self.elements[100...].map { $0 + "\n" }.joined())
            #expect(entry?.version == current.version)
        }
    }

    @Test("the client rejects the key of a chunk")
    func reservedKey() async throws {
        try await withNode { client in
            let chunk = InternalKey.chunk(Array("name".utf8), of: "k")
            #expect(
                await thrown { try await client.stringsByKey.delete(chunk) }?.code == .badRequest)
        }
    }
}
