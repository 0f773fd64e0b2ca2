import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("A deletion removes the documents that match and no others", .long)
struct DeletionModelTests {
    @Test(
        "deletions agree with a model, over all types and encodings",
        arguments: ModelQuery.allCases, [false, true])
    func model(_ query: ModelQuery, hasWriters: Bool) throws {
        let model = try DeletionModel(seed: query.rawValue * 2 + (hasWriters ? 1 : 0))
        let selected = model.documents.count(where: query.selects)
        let job = try model.node.run(query.query) {
            if hasWriters { try model.write(sparing: query) }
        }
        let expected = model.documents.filter { !query.selects($0) }.map(\.id)
        #expect(try model.storedIDs() == expected)
        #expect(job.state == .completed && job.errors.isEmpty && job.counts.unreadable > 0)
        #expect(hasWriters || job.counts.applied == selected)
    }

    @Test(
        "a hash holds many documents if it is wide or has only objects and arrays",
        arguments: [
            (127, "text", false), (128, "text", true), (2, "text", false), (2, "[1]", true),
            (2, ValueEncoding.base64OfZlib.string(#"{"to":"bob@example.org"}"#), true),
            (2, "7", false),
        ])
    func hashes(others: Int, value: String, holdsMany: Bool) throws {
        let node = try DeletingNode()
        try node.call(
            "h", ["hset", "x", #"["ada"]"#] + (0..<others).flatMap { ["f\($0)", value] })
        #expect(try node.run("ada").counts.applied == 1)
        #expect(try node.call("h", ["hlen"]) == .count(holdsMany ? others : 0))
    }

    @Test("a hash that the job has made small does not then go as one document")
    func shrunkHash() throws {
        let node = try DeletingNode()
        let fields = ["both", "ada closed", "one", "ada", "other", "closed"]
        try node.call("h", ["hset"] + fields + (0..<126).flatMap { ["f\($0)", "text"] })
        var query = GrepQuery("ada")
        query.filter.required = ["closed"]
        #expect(try node.run(query).errors.map(\.code) == ["run-again"])
        #expect(try node.call("h", ["hlen"]) == .count(128))
    }

    @Test(
        "a path starts at the value of a field, or at its hash",
        arguments: [#"$.s == "old""#, #"$.s != "new""#, #"$.*.s == "old""#, #"$.*.s != "new""#])
    func fieldPaths(path: String) throws {
        let node = try DeletingNode()
        try node.call("h", ["hset", "a", #"{"s":"old"}"#, "b", #"{"s":"new"}"#])
        var query = GrepQuery("")
        query.filter.jsonPath = path
        _ = try node.run(query)
        #expect(try node.call("h", ["hkeys"]).texts == [Array("b".utf8)])
    }

    @Test("a selection by name takes whole keys, even while they are written")
    func names() throws {
        let node = try DeletingNode()
        try node.call("ada", ["rpush"] + (0..<200).map { "element \($0)" })
        var query = GrepQuery("ada")
        query.target = .keys
        let job = try node.run(query) { try node.call("ada", ["rpushx", "more"]) }
        #expect(try job.counts.applied == 1 && node.call("ada", ["llen"]) == .count(0))
    }

    @Test("an expiry reports each key with many documents, and leaves it")
    func expiry() throws {
        let node = try DeletingNode()
        for key: GrepvineKey in ["a", "b"] { try node.call(key, ["rpush", "ada", "bob"]) }
        try node.call("session", ["hset", "name", "ada"])
        let job = try node.run("ada", .expire(.seconds(100)))
        #expect(job.counts == JobCounts(applied: 1, rejected: 2))
        #expect(job.errors.map { $0.message.prefix(6) }.sorted() == ["key a:", "key b:"])
        #expect(try node.call("a", ["ttl"]) == .integer(-1))
        #expect(try node.call("session", ["ttl"]) != .integer(-1))
    }

    @Test("a condition on age spares the keys that are written during the job")
    func age() throws {
        let node = try DeletingNode()
        for key: GrepvineKey in ["idle", "busy"] {
            try node.call(key, ["rpush", "ada", "bob"])
            try node.call(GrepvineKey("\(key) text"), ["set", "ada"])
        }
        var query = GrepQuery("ada")
        query.filter.olderThan = .zero
        // These writes fall between the search and the command.
        let job = try node.run(query) {
            for key in node.waitingHits where key.bytes.starts(with: "busy".utf8) {
                try node.call(key, key == "busy" ? ["rpush", "ada"] : ["append", "!"])
            }
        }
        #expect(job.counts == JobCounts(applied: 2, skipped: 2))
        #expect(try node.call("busy", ["llen"]) == .count(3))
        #expect(try node.call("idle", ["llen"]) == .count(1))
        #expect(try node.call("busy text", ["strlen"]) == .count(4))
    }

    @Test(
        "a collection that a failed worker has made too new is reported",
        arguments: [("rpush", "llen"), ("sadd", "scard")])
    func interruptedRemoval(add: String, count: String) throws {
        let node = try DeletingNode()
        try node.call("c", [add, "bob"] + (0..<1000).map { "ada \($0)" })
        var query = GrepQuery("ada")
        query.filter.olderThan = .zero
        var hasFailed = false
        let job = try node.run(query) {
            guard !hasFailed, try node.call("c", [count]) != .count(1001) else { return }
            hasFailed = true
            node.secure.test.node.jobs.attempt = nil
        }
        try #require(node.call("c", [count]) != .count(1))
        #expect(job.counts.rejected == 1 && job.errors.map(\.code) == ["run-again"])
        #expect(job.errors.first?.message.hasPrefix("key c: a worker") == true)
        let repeated = try node.run(query, id: "again")
        #expect(try repeated.errors.isEmpty && node.call("c", [count]) == .count(1))
    }

    @Test("a repeated part reports no collection that it has finished")
    func repeatedPart() throws {
        let node = try DeletingNode()
        try node.call("c", ["rpush", "bob"] + (0..<1000).map { "ada \($0)" })
        var query = GrepQuery("ada")
        query.filter.olderThan = .zero
        var hasFailed = false
        let job = try node.run(query) {
            guard !hasFailed, node.waitingHits == ["c"] else { return }
            hasFailed = true
            node.secure.test.node.jobs.attempt = nil
        }
        #expect(job.repeatedParts == 1 && job.errors.isEmpty)
        #expect(try node.call("c", ["llen"]) == .count(1))
    }

    @Test("a consumer whose name matches is reported, and keeps its entries", arguments: [0, 2])
    func consumers(matchingEntries: Int) throws {
        let node = try DeletingNode()
        try node.call("s", ["xadd", "*", "to", "bob"])
        for _ in 0..<matchingEntries { try node.call("s", ["xadd", "*", "to", "ada"]) }
        _ = node.redis.complete(["XGROUP", "CREATE", "s", "mail", "0"])
        _ = node.redis.complete(
            ["XREADGROUP", "GROUP", "mail", "ada", "COUNT", "1", "STREAMS", "s", ">"])
        let job = try node.run("ada")
        #expect(job.counts == JobCounts(applied: matchingEntries, rejected: 1))
        #expect(job.errors.map(\.code) == ["hidden-name"])
        #expect(try node.call("s", ["xlen"]) == .count(1))
        #expect(try node.call("s", ["xpending", "mail"]).elements.first == .count(1))
    }

    @Test("a match that moves before each command is reported with its key")
    func endlessMoves() throws {
        let node = try DeletingNode()
        try node.call("here", ["set", "ada"])
        let job = try node.run("ada") {
            for key in node.waitingHits {
                _ = node.redis.complete(["RENAME", "\(key)", key == "here" ? "there" : "here"])
            }
        }
        #expect(job.counts.rejected == 1 && job.errors.map(\.code) == ["keeps-changing"])
        #expect(job.errors.first?.message.contains("here:") == true)
    }

    @Test("removing one element of a list of 100,000 reads only its chunk")
    func longList() throws {
        let node = try DeletingNode(chunkSize: nil)
        for batch in 0..<10 {
            try node.call("q", ["rpush"] + (0..<10_000).map { "task \(batch * 10_000 + $0)." })
        }
        var query = GrepJob("task 54321.", .delete).searchQuery
        query.options.isLiteral = true
        var response = try node.secure.admin.call(.grep(query))
        while case .hits(let batch) = response, batch.hits.isEmpty, batch.summary == nil {
            response = try node.secure.admin.call(.grepNext(stream: batch.stream))
        }
        guard case .hits(let batch) = response, let hit = batch.hits.first,
            case .elements(removals: let removals, isComplete: true) = DocumentSelection(hit)
        else { throw GrepvineError.notApplied(.badRequest, "unexpected response \(response)") }
        let test = node.secure.test
        let root = try #require(test.node.store.find(GrepvineKey("q"))?.record)
        var reads = 0
        var value: StoredValue? = StoredValue(root.value, root.contentType)
        value?.chunks = ChunkCache { name in
            reads += 1
            return test.node.replica.localChunk(name, of: "q", test.node.context)
        }
        let context = AtomicCommand.Context(now: test.now.wall, maxValueSize: 1 << 20)
        let reply = AtomicCommand(removing: removals[0]).apply(to: &value, context)
        #expect(try ChangeOutcome(reply) == ChangeOutcome(applied: 1) && reads == 1)
    }
}

/// The conditions of the model's deletions.
enum ModelQuery: UInt64, CaseIterable {
    case pattern, inverted, excluded, required, path, negatedPath, withoutMatch

    var query: GrepQuery {
        var query = GrepQuery("ada@example")
        switch self {
        case .pattern: break
        case .inverted: query.options.inverted = true
        case .withoutMatch: query.output = .keysWithoutMatch
        case .required: query.filter.required = ["\"closed\""]
        case .excluded: query.filter.excluded = [query.pattern]
        case .path: query.filter.jsonPath = #"$..to == "ada@example""#
        case .negatedPath: query.filter.jsonPath = "!$..closed"
        }
        if [.excluded, .path, .negatedPath].contains(self) { query.pattern = "" }
        return query
    }

    fileprivate func selects(_ document: ModelDocument) -> Bool {
        guard document.form != .unreadable else { return false }
        return switch self {
        case .pattern, .path: document.isAda
        // A session has a further line, which lacks the pattern.
        case .inverted: !document.isAda || document.place == .session
        case .excluded, .withoutMatch: !document.isAda
        case .required: document.isAda && document.isClosed
        case .negatedPath: !document.isClosed
        }
    }
}

private struct ModelDocument {
    enum Place: CaseIterable { case string, session, list, queue, set, sortedSet, stream, map }

    enum Form: Equatable {
        case json, messagePack, unreadable
        case wrapped(ValueEncoding)
    }

    let id: Int
    let place: Place
    let form: Form
    let isAda: Bool
    let isClosed: Bool
    /// The key, if the document has one of its own.
    var name: String
    var revision = 0

    var bytes: [UInt8] {
        let members =
            [("id", "\(id).\(revision)"), ("to", isAda ? "ada@example" : "bob@example")]
            + (isClosed ? [("closed", "yes")] : [])
        let json = "{" + members.map { "\"\($0)\":\"\($1)\"" }.joined(separator: ",") + "}"
        switch form {
        case .json: return Array(json.utf8)
        case .wrapped(let encoding): return encoding.encode(json)
        case .unreadable: return ValueEncoding.xz + Array("\(id).\(revision)".utf8)
        case .messagePack:
            var bytes = [0x80 | UInt8(members.count)]
            for text in members.flatMap({ [$0, $1] }) {
                bytes.append(0xa0 | UInt8(text.utf8.count))
                bytes += text.utf8
            }
            return bytes
        }
    }
}

/// Documents in every type of value, and writers whose work does not change which of them match.
private final class DeletionModel {
    let node: DeletingNode
    /// All documents that were ever stored, in the order of their IDs.
    private(set) var documents: [ModelDocument] = []
    private var ids: [[UInt8]: Int] = [:]
    private var random: SeededGenerator

    /// Each line of MIME would be a line of its own for an inverted pattern.
    private static let forms: [ModelDocument.Form] =
        [.json, .json, .json, .messagePack, .messagePack, .unreadable]
        + ValueEncoding.allCases.filter { $0 != .mime }.map { .wrapped($0) }

    init(seed: UInt64) throws {
        node = try DeletingNode()
        random = SeededGenerator(testSeed: seed)
        for _ in 0..<160 { try add(newDocument()) }
    }

    private func newDocument() -> ModelDocument {
        ModelDocument(
            id: documents.count, place: pick(ModelDocument.Place.allCases), form: pick(Self.forms),
            isAda: pick([false, true]), isClosed: pick([false, true]), name: "k\(documents.count)")
    }

    private func pick<Item>(_ items: [Item]) -> Item {
        items[Int.random(in: items.indices, using: &random)]
    }

    private func add(_ document: ModelDocument) throws {
        documents.append(document)
        let key = GrepvineKey(document.name)
        if document.place == .session { try node.call(key, ["hset", "visits", "0"]) }
        try store(document)
    }

    private func store(_ document: ModelDocument) throws {
        let (key, command): (String, [String]) =
            switch document.place {
            case .string: (document.name, ["set"])
            case .session: (document.name, ["hset", "data"])
            case .list: ("list", ["rpush"])
            case .queue: ("waiting", ["lpush"])
            case .set: ("set", ["sadd"])
            case .sortedSet: ("zset", ["zadd", "\(document.id % 7)"])
            case .stream: ("stream", ["xadd", "*", "f"])
            case .map: ("map", ["hset", "f\(document.id)"])
            }
        ids[document.bytes] = document.id
        try node.call(GrepvineKey(key), command, document.bytes)
    }

    /// Writes at random, and to each key whose hit the job is about to act on.
    func write(sparing query: ModelQuery) throws {
        let keys = node.waitingHits
        guard !keys.isEmpty else { return }
        for document in documents where keys.contains(GrepvineKey(document.name)) {
            try touch(document.id)
        }
        for _ in 0..<4 { try touch(Int.random(in: documents.indices, using: &random)) }
        for document in documents where document.place == .map && keys.contains("map") {
            try touch(document.id)
        }
        let new = newDocument()
        if !query.selects(new) { try add(new) }
        // Workers take tasks, until the queue is empty.
        _ = node.redis.complete(["LMOVE", "waiting", "active", "RIGHT", "LEFT"])
    }

    /// Writes a document again if it still exists.
    private func touch(_ id: Int) throws {
        let document = documents[id]
        let key = GrepvineKey(document.name)
        switch document.place {
        case .string, .session:
            guard try node.call(key, ["exists"]) == .count(1) else { return }
            switch Int.random(in: 0..<3, using: &random) {
            case 0: try node.call(key, ["expire", "\(100_000 + documents.count)"])
            case 1 where document.name.count < 6:
                documents[id].name += "'"
                _ = node.redis.complete(["RENAME", document.name, documents[id].name])
            default:
                documents[id].revision += 1
                try store(documents[id])
            }
        case .map:
            guard try node.call("map", ["hexists", "f\(id)"]) == .count(1) else { return }
            documents[id].revision += 1
            try store(documents[id])
        case .sortedSet: try node.call("zset", ["zadd", "XX", "INCR", "1"], document.bytes)
        case .list, .queue, .set, .stream: break
        }
    }

    /// Returns the IDs of the stored documents, ascending.
    func storedIDs() throws -> [Int] {
        func read(_ key: String, _ command: String...) throws -> [Int] {
            try node.call(GrepvineKey(key), command).texts.compactMap { ids[$0] }
        }
        var found = try read("list", "lrange", "0", "-1")
        #expect(found == found.sorted(), "the list keeps its order")
        for key in ["waiting", "active"] { found += try read(key, "lrange", "0", "-1") }
        found += try read("set", "smembers") + read("zset", "zrange", "0", "-1")
        found += try read("stream", "xrange", "-", "+") + read("map", "hvals")
        for document in documents where document.place == .string || document.place == .session {
            found += try read(document.name, document.place == .string ? "get" : "hvals")
        }
        return found.sorted()
    }
}

/// A node with small chunks, on which a test can write between the steps of a job.
private final class DeletingNode {
    let secure: SecureTestNode
    let redis: TestRedisClient

    init(chunkSize: Int? = 256) throws {
        secure = try SecureTestNode()
        redis = TestRedisClient(secure.test)
        if let chunkSize {
            secure.test.node.context.reconfigure { $0.limits.chunkSize = chunkSize }
        }
        #expect(redis.complete(["AUTH", try secure.token(Role.admin.rules())]) == "+OK\r\n")
        #expect(redis.complete(["DEL", "team/a", "other/a"]) == ":2\r\n")
    }

    /// The keys of the hits for which the next wake-up sends commands.
    var waitingHits: [GrepvineKey] {
        var keys: [GrepvineKey] = []
        for case (_, .hits(let batch)?) in secure.test.node.context.replies.components[.job] {
            keys += batch.hits.map(\.key)
        }
        return keys
    }

    @discardableResult
    func call(_ key: GrepvineKey, _ words: [String], _ last: [UInt8]...) throws -> CommandReply {
        let command = AtomicCommand(words.map { Array($0.utf8) } + last)
        let response = try secure.admin.call(.atomic(key, command))
        guard case .atomic(let reply, _) = response else {
            throw GrepvineError.notApplied(.badRequest, "unexpected response \(response)")
        }
        if case .error(let text, _) = reply { throw GrepvineError.notApplied(.badRequest, text) }
        return reply
    }

    /// Runs a job to its end, and calls `write` between its searches and its commands.
    func run(
        _ query: GrepQuery, _ action: GrepJob.Action = .delete, id: String = "j",
        write: () throws -> Void = {}
    ) throws -> Job {
        let test = secure.test
        _ = try secure.admin.call(.job(.create(.grep(GrepJob(query, action)), id: id)))
        for _ in 0..<5000 where test.node.jobs.isActive || test.node.jobs.attempt != nil {
            let effects = test.effects
            test.node.effects = []
            for effect in effects { _ = test.search(effect) }
            try write()
            test.advance(.milliseconds(1))
        }
        guard case .job(let report) = try secure.admin.call(.job(.show(id))) else {
            throw GrepvineError.notApplied(.badRequest, "the job cannot be shown")
        }
        try #require(report.jobs[0].isFinished)
        return report.jobs[0]
    }
}

extension CommandReply {
    /// The strings in a reply, with nested arrays flattened.
    fileprivate var texts: [[UInt8]] {
        if case .bytes(let bytes) = self { [bytes] } else { elements.flatMap(\.texts) }
    }
}
