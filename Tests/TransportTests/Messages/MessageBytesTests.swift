import GrepvineDistCore
import GrepvineTransport
import Testing

/// Released clients and data directories depend on these bytes, so a failure here is never fixed by
/// changing them. The fields of a sample differ from each other, so that a change of order shows.
@Suite("The bytes of messages")
struct MessageBytesTests {
    @Test("a message has its recorded bytes", arguments: samples.keys.sorted())
    func bytes(_ name: String) throws {
        let (kind, bytes) = try #require(Self.samples[name])
        let hex = bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        #expect(hex == Self.recorded[name]?.filter { !$0.isWhitespace })
        #expect(kind.reencoded(bytes) == bytes)
    }

    @Test("a topology has its recorded bytes")
    func topology() {
        var draft = TopologyDraft(MessageCorpus.topology(members: 3, replicas: 2))
        draft.members[1].process = "p"
        draft.replan()
        let bytes = Response.topology(draft.build(epoch: 13)).encoded()
        #expect(bytes.count == 18_697)
        #expect(bytes.withRawSpan { FastHash.hash($0, secret: 0) } == 6_370_270_477_445_698_210)
    }

    private static let id = NodeID(high: 1, low: 2)
    private static let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 3), origin: 4)
    private static let failure = GrepvineError(
        .timedOut, "m", isDefinite: false, version: version, epoch: 5)

    static let samples: [String: (MessageKind, [UInt8])] = {
        var hello = HandshakeHello(
            protocols: 8...9, role: .node, cluster: "c", clusterID: id,
            node: NodeID(high: 3, low: 4), bootEpoch: 5, name: "n")
        hello.credentials = Credentials(user: "u", secret: [6])
        hello.address = GrepvineAddress(host: "h", port: 7000)
        hello.isNoTouch = true
        let client = HandshakeHello(protocols: 8...8, role: .client, cluster: "", name: "n")
        var welcome = HandshakeWelcome(
            protocolVersion: 8, cluster: "c", clusterID: id, node: NodeID(high: 3, low: 4),
            name: "n", epoch: 5)
        welcome.keepsAllInMemory = true
        var samples: [String: (MessageKind, [UInt8])] = [
            "hello": (.hello, hello.encoded()), "client's hello": (.hello, client.encoded()),
            "welcome": (.welcome, welcome.encoded()), "rejection": (.rejection, failure.encoded()),
        ]
        for (name, request) in requests { samples[name] = (.request, request.encoded()) }
        for (name, response) in responses { samples[name] = (.response, response.encoded()) }
        return samples
    }()

    private static var requests: [String: Request] {
        var changes = ChangeQuery()
        changes.start = .cursor("c")
        changes.prefix = [1]
        changes.includesValues = true
        changes.grep = MessageCorpus.recentQuery
        changes.hidesStampedValues = true
        var existing = ChangeQuery()
        existing.start = .existing
        existing.selectsMoves = true
        return [
            "get": .get("k", nil), "get header": .get("k", .all, atLeast: version, mode: .header),
            "set": .set("k", value: [1], .json, .after(.seconds(1)), .one, retrying: version),
            "delete": .delete("k", .quorum),
            "blind delete": .delete("k", .localQuorum, retrying: version, reportsExistence: false),
            "expire": .expire("k", .at(GrepvineTime(milliseconds: -1)), nil),
            "commands": .commands([[[1], [2, 3]]], isTransaction: true),
            "tracked get": .trackedGet("k", atLeast: version), "explain": .explain("k"),
            "poll": .invalidations(after: 7, hits: ["k"]), "next": .grepNext(stream: 300),
            "statistics": .statistics(StatisticsQuery(prefix: [1], limit: 2)),
            "grep": .grep(query), "plain grep": .grep(GrepQuery("p")), "changes": .changes(changes),
            "existing keys": .changes(existing), "ingest": .ingest(MessageCorpus.ingestBatch),
            "job": .job(.plan(.grep(GrepJob(query, .delete)))),
        ]
    }

    private static var query: GrepQuery {
        var query = MessageCorpus.fullQuery
        query.target = .rawValues
        query.tagView = .names
        query.filter.required = ["r"]
        query.filter.excluded = ["e"]
        query.maxBytes = 11
        query.maxReplyBytes = 12
        query.database = 13
        query.consistency = .quorum
        query.grouping = .jsonPath("g")
        query.partitions = PartitionSet([Partition(number: 1), Partition(number: 1023)])
        query.timeField = "t"
        query.fields = ["f"]
        query.idOffset = 4
        return query
    }

    private static var responses: [String: Response] {
        var summary = MessageCorpus.summary
        summary.untimedValues = 8
        summary.nodeStats[0].stats = SearchStats(fields: [1, 2, 3, 4, 5, 6, 7, 8])
        var batch = MessageCorpus.changeBatch
        let move = KeyMove(
            source: 1, sourceClock: HybridTimestamp(rawValue: 2), destination: "d",
            version: version, wasAbsent: true)
        batch.events.append(.move(move))
        let ingested = IngestResult(stored: 2, rejected: 1, errors: [MessageCorpus.ingestError])
        var failed = ingested
        failed.unconfirmed = 4
        failed.failure = failure
        let reply = CommandReply.array([.ok, .integer(-1), .bytes([2]), .error("e", .tooLarge)])
        return [
            "no entry": .entry(nil), "failure": .failure(failure), "reply": .atomic(reply, version),
            "entry": .entry(MessageCorpus.entry(expiry: GrepvineTime(milliseconds: 9))),
            "receipt": .written(GrepvineWriteReceipt(version: version, acks: 2, owners: 3)),
            "invalidations": .invalidations(
                InvalidationBatch(sequence: 1, keys: ["k"], currentAt: .seconds(-1))),
            "hits": .hits(
                GrepBatch(stream: 2, hits: HitList(MessageCorpus.hits), summary: summary)),
            "no hits": .hits(GrepBatch(stream: 2, hits: [], summary: GrepSummary())),
            "events": .changes(batch), "ingested": .ingested(ingested),
            "failed ingest": .ingested(failed),
        ]
    }

    private static let recorded: [String: String] = [
        "blind delete": "9503c4016b04920304c2",
        "changes": """
        921a9ac2a163c40101c3c2dc001ca36e6577cd060000000000c400c0c09092a161a16291a163c091ce00015f
        9091cd2328c0c0c0c090c0c2009204a53630303030c0c09000cd03e8ce00100000c2c3
        """,
        "client's hello": "9b080800a0c0c000a16ec0c0c2",
        "commands": "931f9192c40101c4020203c3",
        "delete": "9403c4016b02c0",
        "entry": """
        920196c40576616c75650192cf018f000000000001cffeedbeef0000000109c3cfffffffffffffffff
        """,
        "events": """
        921595cfffffffffffffffff9b920196c4016b92cf018f000000000001cffeedbeef00000001000209c40092
        029198c4016292cf018f000000000001cffeedbeef000000010103c4190100000202010b0d00030000050366
        6f6f2062617220666f6fce00011170cd020100920392cf018f000000000001cffeedbeef000000019205c092
        0196c4016b92cf018f000000000001cffeedbeef0000000100c0c0c0920196c4016b92cf018f000000000001
        cffeedbeef0000000101c0c0c0920196c4016b92cf018f000000000001cffeedbeef0000000102c0c0c09204
        92a77472696d6d6564cd0400920492a46c6f7374cd0400920492aa756e7365617263686564cd040092069501
        02c40164920304c3a163c307
        """,
        "existing keys": "921a9ac3c0c400c2c2c0cd03e8ce00100000c3c2",
        "expire": "9404c4016bc0ff",
        "explain": "920ac4016b",
        "failed ingest": """
        9211950201919303ab6d697373696e672d6b6579a56e6f2069640495a974696d65642d6f7574a16dc2920304
        05
        """,
        "failure": "920895a974696d65642d6f7574a16dc292030405",
        "get": "9401c4016bc0c0",
        "get header": "9501c4016b0392030402",
        "grep": """
        9205dc001ca66e61c3af7665ce00011115010202ce00011170c405646f63732f000992a72a2e7b632c687da8
        2176656e646f722f91a17291a16502cf0000018bcfe5680007b2242e6c6576656c203d3d20276572726f7227
        a54162432d5f0b0c94c4016b92cf018f000000000001cffeedbeef00000001c40200ff9200000dc3029201a1
        67c4040100ff03a17491a16604
        """,
        "hello": "9b080901a16392010292030405a16e92a175c4010692a168cd1b58c3",
        "hits": """
        920393029298c4016192cf018f000000000001cffeedbeef000000010200c400c0000098c4016292cf018f00
        0000000001cffeedbeef000000010103c4190100000202010b0d000300000503666f6f2062617220666f6fce
        00011170cd0201009ec4040000ff037ac30ccfffffffffffffffff929a9201cfffffffffffffffffa26e3101
        020304050607089a920200a00000000000000000a54162432d5fcd012c039192c40200ffce00011170070809
        0b
        """,
        "ingest": """
        921699c4056c6f67732fc2c402696491cd138803c3c2c40a7b226964223a317d7b7dc4280800000001000000
        0000000000000000000000000200000003000000000000000000000000010000
        """,
        "ingested": "9211930201919303ab6d697373696e672d6b6579a56e6f206964",
        "invalidations": "9214930191c4016bd2fff0bdc0",
        "job": """
        921781a4706c616e81a25f30c49ac498008f000000dc001ca66e61c3af7665ce00011115010202ce00011170
        c405646f63732f000992a72a2e7b632c687da82176656e646f722f91a17291a16502cf0000018bcfe5680007
        b2242e6c6576656c203d3d20276572726f7227a54162432d5f0b0c94c4016b92cf018f000000000001cffeed
        beef00000001c40200ff9200000dc3029201a167c4040100ff03a17491a1660400000000
        """,
        "next": "9206cd012c",
        "no entry": "9201c0",
        "no hits": "92039302909dc40000c2000090c0000090000000",
        "plain grep": "9205dc001ca1700000000000c400c0c0909090c0c0c0c0c0c0c090c0c200c0c0c09000",
        "poll": "93190791c4016b",
        "receipt": "9202949203040203c3",
        "rejection": "95a974696d65642d6f7574a16dc292030405",
        "reply": "920d929204949200c09202ff9203c4010292059202a165920304",
        "set": "9702c4016b01c401010291cd03e8920304",
        "statistics": "941dc4010102c3",
        "tracked get": "9318c4016b920304",
        "welcome": "9708a163920102920304a16e05c3",
    ]
}
