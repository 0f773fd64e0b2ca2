import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Uploading a collection in parts")
struct CollectionUploadTests {
    /// One key that is split into chunks after every command, as on a node.
    private struct Store {
        static let context = {
            var context = AtomicCommand.Context(
                now: GrepvineTime(milliseconds: 1000), maxValueSize: 500)
            context.chunkSize = 128
            return context
        }()

        var value: StoredValue?
        var chunks: [[UInt8]: [UInt8]] = [:]
        private var writes: UInt64 = 0

        mutating func run(_ command: AtomicCommand) -> CommandReply {
            value?.chunks = ChunkCache(chunks)
            let reply = command.apply(to: &value, Self.context)
            guard let changed = value else { return reply }
            writes += 1
            let version = GrepvineVersion(clock: HybridTimestamp(rawValue: writes), origin: 7)
            let split = ChunkedWrite(changed, of: "k", under: version, size: 128)
            for chunk in split?.chunks ?? [] {
                chunks[InternalKey.parseChunk(chunk.key.bytes)?.name ?? []] = chunk.text
            }
            let root = split?.value ?? changed
            value = StoredValue(root.bytes, root.contentType, expiry: root.expiry)
            return reply
        }

        var reassembled: StoredValue? {
            guard var root = value, root.contentType.isChunked else { return value }
            root.chunks = ChunkCache(chunks)
            return try? root.reassembled(Self.context)
        }

        /// Sends the first `count` parts and returns the last checkpoint.
        mutating func send(_ count: Int, of upload: CollectionUpload) -> Int64? {
            var checkpoint: Int64 = 0
            for part in 0..<count {
                let reply = run(upload.command(forPart: part, after: checkpoint))
                guard case .integer(let next) = reply else { return nil }
                checkpoint = next
            }
            return checkpoint
        }
    }

    private static let expiry = GrepvineTime(milliseconds: 9_000_000)

    private static func source(_ name: String) throws -> StoredValue {
        var store = Store()
        for number in 1...150 {
            let command =
                switch name {
                case "hset": AtomicCommand(name, "field \(number)", "\(number)")
                case "zadd": AtomicCommand(name, "\(number % 7)", "member \(number)")
                case "xadd": AtomicCommand(name, "\(number)-0", "field", "value")
                default: AtomicCommand(name, "element \(number)")
                }
            _ = store.run(command)
        }
        var value = try #require(store.reassembled)
        value.expiry = expiry
        return value
    }

    @Test(
        "the parts replace the key by a collection with the same elements and expiry", .long,
        arguments: ["rpush", "hset", "sadd", "zadd", "xadd"], [60, 700, 1 << 20])
    func roundTrip(_ name: String, partSize: Int) throws {
        let source = try Self.source(name)
        let upload = CollectionUpload(source, to: "k", partSize: partSize)
        var store = Store()
        _ = store.run(AtomicCommand("append", "old"))
        #expect(store.send(upload.partCount, of: upload) != nil)
        #expect(store.value?.contentType.isChunked == true && store.value?.expiry == Self.expiry)
        func lines(_ value: StoredValue?) -> [Substring] {
            let lines = String(decoding: value?.bytes ?? [], as: UTF8.self).split(separator: "\n")
            return name == "hset" || name == "sadd" ? lines.sorted() : lines
        }
        #expect(lines(store.reassembled) == lines(source))
        for number in 1...150 where name == "zadd" {
            #expect(
                store.run(AtomicCommand("zscore", "member \(number)")).text() == "\(number % 7)")
        }
    }

    @Test(
        "a part rewrites at most one earlier chunk, whatever the order of the elements",
        arguments: [GrepvineContentType.hash, .set])
    func rewrittenChunks(_ type: GrepvineContentType) throws {
        let text = (1...400).flatMap { "name \($0)\(type == .hash ? "\tv" : "")\n".utf8 }
        let upload = CollectionUpload(StoredValue(text, type), to: "k", partSize: 700)
        var store = Store()
        #expect(store.send(upload.partCount, of: upload) != nil)
        let written = store.chunks.values.reduce(0) { $0 + $1.count }
        #expect(written <= text.count + upload.partCount * 2 * Store.context.chunkSize)
    }

    @Test("an unfinished upload expires, and a part is refused after another change")
    func interrupted() throws {
        let upload = CollectionUpload(try Self.source("rpush"), to: "k", partSize: 500)
        var store = Store()
        let sent = store.send(2, of: upload)
        let checkpoint = try #require(sent)
        #expect(store.value?.expiry == Store.context.now + CollectionUpload.timeToLive)
        _ = store.run(AtomicCommand("lpop"))
        let next = upload.command(forPart: 2, after: checkpoint)
        #expect(store.run(next) == CollectionUpload.collectionChanged)
        store.value = nil
        #expect(store.run(next) == CollectionUpload.collectionChanged)
    }

    @Test("fields that have expired since the backup are left out")
    func expiredFields() {
        let hash = StoredValue(Array("a\t1\t10\nb\t2\t30\n".utf8), .hash)
        #expect(
            hash.unexpired(at: GrepvineTime(milliseconds: 20))?.bytes == Array("b\t2\t30\n".utf8))
        #expect(hash.unexpired(at: GrepvineTime(milliseconds: 30)) == nil)
    }
}
