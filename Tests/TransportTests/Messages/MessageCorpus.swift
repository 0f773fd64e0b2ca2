import GrepvineDistCore
import GrepvineTransport
import TestSupport

/// Sample messages that cover every case, with each optional field both present and absent.
enum MessageCorpus {
    static let id = NodeID(high: 0x0123_4567_89ab_cdef, low: .max)
    static let version = GrepvineVersion(
        clock: HybridTimestamp(rawValue: 0x018f_0000_0000_0001), origin: 0xfeed_beef_0000_0001)

    static let hellos = [
        HandshakeHello(role: .client, cluster: "", name: "tool"),
        {
            var hello = HandshakeHello(role: .client, cluster: "", name: "export")
            hello.isNoTouch = true
            return hello
        }(),
        HandshakeHello(
            protocols: 1...9, role: .node, cluster: "gärten", clusterID: id,
            node: NodeID(high: 0, low: 1), bootEpoch: .max, name: "n1"),
    ]

    static let welcomes = [
        HandshakeWelcome(
            protocolVersion: 1, cluster: "vines", clusterID: nil, node: id, name: "n1", epoch: 0),
        HandshakeWelcome(
            protocolVersion: .max, cluster: "vines", clusterID: id, node: id, name: "",
            epoch: .max),
    ]

    static let rejections = [
        GrepvineError.wrongCluster(ours: "red", oursID: nil, theirs: "blue", theirsID: id),
        GrepvineError.unsupportedProtocol(ours: 1...2, theirs: 3...4),
    ]

    private static let jobs: [Job] = {
        var owner = JobOwner(name: "ann", generation: 3)
        owner.writeScope = KeyScope([.init(pattern: KeyPattern(prefix: [1]), databases: .all)])
        let work = GrepJob(
            GrepQuery("a"), .expire(GrepJob.lifetimes.upperBound), cutoff: version.clock)
        let file = ImportJob(name: "f", size: 15, fingerprint: "x", partSize: 10)
        return [JobSpecification.grep(work), .importFile(file)].map {
            var job = Job(id: "j", $0, owner: owner, now: GrepvineTime(milliseconds: 5))
            _ = job.claim(by: "n1", token: lease.token, now: job.createdAt)
            _ = job.record(progress, .release, under: lease, now: job.createdAt)
            return job
        }
    }()
    private static let lease = JobLease(job: "j", part: 0, token: .max)
    private static let progress = JobProgress(
        cursor: 4,
        counts: JobCounts(
            applied: 1, skipped: 2, rejected: 3, lines: 4, unreadable: 5, untested: 6,
            unrecognized: 7),
        errors: [JobError(code: "c", message: "m")])

    static let requests: [Request] = [
        .get("k", nil), .get(GrepvineKey([0, 255]), .one), .get("k", .quorum),
        .get("k", .all, atLeast: GrepvineVersion(clock: HybridTimestamp(rawValue: 9), origin: 8)),
        .set("k", value: [], .bytes, .never, nil),
        .set("k", value: Array("text".utf8), .text, .keep, .quorum),
        .set(
            GrepvineKey([UInt8](repeating: 7, count: GrepvineKey.maxLength)),
            value: [UInt8](0...255), .json,
            .at(GrepvineTime(milliseconds: -1)), .all),
        .set("k", value: [1], .bytes, .never, .all, retrying: version),
        .set("k", value: [1], .bytes, .after(.milliseconds(1500)), .quorum),
        .delete("{tag}k", nil), .delete("k", .one), .delete("k", .one, retrying: version),
        .delete("k", .quorum, reportsExistence: false),
        .expire("k", .after(.seconds(-1)), nil), .expire("k", .never, nil),
        .expire("k", .at(GrepvineTime(milliseconds: .max)), .all),
        .grep(GrepQuery("foo|bar")), .grep(fullQuery), .grep(recentQuery),
        .grepNext(stream: .max), .grepCancel(stream: 0),
        .changes(ChangeQuery()), .changes(changeQuery(.existing)),
        .changes(changeQuery(.cursor("AbC-_"))), .changesNext(stream: .max),
        .changesCancel(stream: 0), .statistics(StatisticsQuery(prefix: [0, 255], limit: 3)),
        .trackedGet("k"), .trackedGet("k", atLeast: version), .invalidations(after: 7, hits: ["k"]),
        .prefixRule("k"), .commands([[[103, 101, 116], [0, 255]], []], isTransaction: true),
        .subscription(.open(names: ["news"], arePatterns: true)),
        .subscription(.next(stream: .max)),
        .topology, .members, .explain("k"), .settings, .health, .keyring(.list),
        .keyring(.change([UInt8](repeating: 9, count: 90))),
        .repair(RepairRequest()),
        .repair(RepairRequest(partition: Partition(number: 1023), startsRepair: true)),
        .topologyChange(.join), .topologyChange(.leave(["n1", "n2"])), .topologyChange(.abort),
        .topologyChange(.remove(["n3"], force: true)),
        .topologyChange(.set(name: "replicas", value: "5")), .topologyReport(after: nil),
        .topologyReport(after: .remove([], force: false)), .stopCheck(["n1"]),
        .ingest(IngestBatch(prefix: [], keys: .generated(stem: [0x61]))), .ingest(ingestBatch),
        .job(.create(jobs[0].specification, id: nil)), .job(.list), .job(.show("j")),
        .job(.create(jobs[1].specification, id: "j", restarts: true)), .job(.cancel("j")),
        .job(.claim("j", worker: "w")), .job(.report(lease, progress, .complete)), .job(.cutoff),
        .job(.plan(.compact([]))),
        .topologyChange(.rule(prefix: [], nil)),
        .topologyChange(.rule(prefix: [255], PrefixRule())),
        .access(.list), .access(.setUser(name: "ann", rules: ["on"], mustBeNew: true)),
        .access(.createToken(rules: [], lifetime: .seconds(9), comment: "c")),
        .access(.deleteUsers(["ann"])), .access(.revokeToken(id: "t")),
        .chaos(.show), .chaos(.heal(peer: nil)), .chaos(.heal(peer: "n2")),
        .chaos(.set(.none, peer: nil, .incoming, duration: nil)),
        .chaos(.set(faults, peer: "n2", .both, duration: .milliseconds(1500))),
    ]

    static let faults: LinkFaults = {
        var faults = LinkFaults()
        faults.drop = .always
        faults.duplicate = Probability(millionths: 5000) ?? .never
        faults.delay = .microseconds(20_500)
        faults.jitter = LinkFaults.maxDelay
        faults.isCut = true
        return faults
    }()

    static let fullQuery: GrepQuery = {
        var query = GrepQuery("naïve")
        query.order = .newestFirst
        query.filter.before = GrepvineTime(milliseconds: 7)
        query.options.isLiteral = true
        query.options.wholeWords = true
        query.renewsTimeout = true
        query.output = .lineCounts
        query.contextBefore = 2
        query.contextAfter = 70_000
        query.keyPrefix = Array("docs/".utf8)
        query.limit = 0
        query.limitPerDocument = 9
        query.options.endsLinesWithCRLF = true
        query.binary = .report
        query.filter.globs = ["*.{c,h}", "!vendor/"]
        query.filter.contentType = .json
        query.filter.notBefore = GrepvineTime(milliseconds: 1_700_000_000_000)
        query.filter.jsonPath = "$.level == 'error'"
        query.cursor = "AbC-_"
        query.atLeast = [.init("k", version), .init(GrepvineKey([0, 255]), .zero)]
        return query
    }()

    static func changeQuery(_ start: GrepvineFeedStart) -> ChangeQuery {
        var query = ChangeQuery()
        query.start = start
        query.prefix = [0, 255]
        query.grep = recentQuery
        query.includesValues = start == .existing
        query.includesExpiries = start != .existing
        query.maxBatchEvents = 1
        query.maxBatchBytes = 2
        return query
    }

    static let changeBatch: ChangeBatch = {
        let set = GrepvineChange(
            key: "k", version: version, kind: .set, contentType: .json,
            expiry: GrepvineTime(milliseconds: 9), value: [])
        var events: [ChangeEvent] = [
            .change(set), .hit(PackedHit(0, of: [hits[1]])), .flush(version), .endOfExisting,
        ]
        for kind in GrepvineChange.Kind.allCases {
            events.append(.change(GrepvineChange(key: "k", version: version, kind: kind)))
        }
        for reason in FeedGap.Reason.allCases {
            events.append(.gap(FeedGap(reason: reason, partitions: 1024)))
        }
        return ChangeBatch(
            stream: .max, events: events, cursor: "c", isCaughtUp: true, missingPartitions: 7)
    }()

    static let statistics: PrefixStatistics = {
        var statistics = PrefixStatistics()
        statistics.add([.text: .init(keys: 3, expiringKeys: 2, bytes: .max), .set: .init(keys: 1)])
        statistics.ranking.largest["k"] = .init(amount: 9, count: 1, type: .set)
        statistics.missingPartitions = 1024
        statistics.reasons = [.deadline, .stale]
        return statistics
    }()

    static let recentQuery: GrepQuery = {
        var query = GrepQuery("new")
        query.filter.newerThan = .seconds(90)
        query.filter.required = ["a", "b"]
        query.filter.excluded = ["c"]
        query.options.decodesMatches = true
        query.options.isForChange = true
        query.filter.olderThan = .seconds(9)
        query.grouping = .interval(.seconds(60))
        return query
    }()

    static let failures = [
        GrepvineError.notApplied(.unavailable, "2 of 3 owners are down: n1, n2"),
        GrepvineError(.timedOut, "no quorum", isDefinite: false, version: version, epoch: 3),
    ]

    static let responses: [Response] =
        [
            .entry(nil), .entry(entry(expiry: nil)),
            .tracked(nil), .tracked(entry(expiry: nil)),
            .invalidations(InvalidationBatch(sequence: 1, keys: ["k"], currentAt: .seconds(-1))),
            .invalidations(InvalidationBatch(sequence: 2, dropsAll: true, currentAt: .zero)),
            .entry(entry(expiry: GrepvineTime(milliseconds: 1_700_000_000_000))),
            .written(GrepvineWriteReceipt(version: version, acks: 2, owners: 3, existed: false)),
            .hits(GrepBatch(stream: 1, hits: [], summary: nil)),
            .hits(GrepBatch(stream: 2, hits: HitList(hits), summary: summary)),
            .changes(changeBatch), .statistics(PrefixStatistics()), .statistics(statistics),
            .changes(
                ChangeBatch(
                    stream: 0, events: [], cursor: nil, isCaughtUp: false, missingPartitions: 0)),
            .topology(topology(members: 5, replicas: 3)),
            .members([]), .members(statuses),
            .prefixRule(PrefixRule()),
            .prefixRule(PrefixRule(lifetime: .limited(.seconds(60)), validation: .schema("{}"))),
            .explanation(
                KeyPlacement(
                    key: "k", slot: Slot(of: "k"), partition: Partition(of: "k"), epoch: 4,
                    owners: statuses, route: "reads go to n1")),
            .health(NodeHealth()), .health(health), .health(memberHealth),
            .settings([]), .keyring(keyrings), .repair(RepairReport()), .repair(repair),
            .topologyReport(topologyReport), .stopCheck(reasons: []), .stopCheck(reasons: ["no"]),
            .ingested(IngestResult(stored: 2, rejected: 1, errors: [ingestError])),
            .job(JobReport(jobs: jobs, lease: lease, time: GrepvineTime(milliseconds: 6))),
            .chaos(ChaosReport()), .chaos(chaos), .access(AccessReport()),
            .settings([SettingReport(name: "replicas", value: "3", origin: "flag --replicas")]),
        ] + failures.map(Response.failure)

    static let ingestError = IngestError(line: 3, code: "missing-key", reason: "no id")

    static let ingestBatch: IngestBatch = {
        var batch = IngestBatch(
            prefix: Array("logs/".utf8), keys: .field(Array("id".utf8)),
            expiration: .after(.seconds(5)), consistency: .all, acceptsRecords: true)
        batch.documents.append(Array(#"{"id":1}"#.utf8), line: 1, ordinal: 0)
        batch.documents.append(Array("{}".utf8), line: 3, ordinal: 1 << 40)
        return batch
    }()

    static let topologyReport: TopologyReport = {
        var report = TopologyReport(
            topology: topology(members: 2, replicas: 1),
            members: [
                .init(name: "n1", condition: .up, dataBytes: 7, receivedBytes: 8),
                .init(name: "n2", condition: .dead, dataBytes: nil, receivedBytes: 0),
            ])
        let address = GrepvineAddress(host: "h", port: 1)
        report.waiting = [.init(name: "n3", address: address, admission: .manual, reason: "off")]
        report.obstacles = ["n2 is dead"]
        report.partitionBytes = 9
        return report
    }()

    static let repair: RepairReport = {
        var report = RepairReport()
        report.partitions = 9
        report.unreachable = 1
        report.dirty = 2
        report.differing = 3
        report.recovering = 4
        report.running = 2
        report.maxTimeSinceInSync = .seconds(77)
        report.hints = 9
        report.maxTimeSinceReplicated = .milliseconds(5)
        report.rounds = 5
        report.exchanges = 6
        report.differences = 7
        report.applied = 8
        report.sentBytes = .max
        report.receivedBytes = 10
        return report
    }()

    static let health: NodeHealth = {
        var health = NodeHealth()
        health.problem = "recovering 3 partitions"
        health.evictionStart = 11
        health.keys = 7
        health.memory = 1 << 40
        health.memoryLimit = 1 << 41
        health.evictableBytes = 9
        health.excessBytes = 10
        health.evictions = 12
        return health
    }()

    static let memberHealth: NodeHealth = {
        var report = health
        var activity = NodeActivity()
        activity.uptimeMilliseconds = 1 << 35
        activity.reads = 2
        activity.writes = 3
        activity.greps = 4
        report.activity = activity
        report.memoryUses = [MemoryUse("store", 1 << 33), MemoryUse("clients.greps", 0)]
        report.storedBytes = 5
        report.originalBytes = 1 << 34
        report.indexedBytes = 4
        report.recentReads.hits = 1 << 40
        return report
    }()

    static let chaos: ChaosReport = {
        var report = ChaosReport()
        report.rules = [
            ChaosRule(peer: nil, directions: .outgoing, faults: .none, remaining: nil),
            ChaosRule(
                peer: "n2", directions: .incoming, faults: faults, remaining: .milliseconds(7)),
        ]
        report.counts.dropped = .max
        report.counts.delayed = 1
        report.counts.duplicated = 2
        report.counts.overflowed = 3
        report.counts.heldBytes = 1 << 24
        return report
    }()

    static let keyrings: KeyringReport = {
        let names = [KeyID(rawValue: 7), KeyID(rawValue: .max)]
        guard let ring = KeyringMetadata(number: 3, keys: names, primary: names[1]) else {
            preconditionFailure("the corpus contradicts itself")
        }
        let nodes = KeyringReport.SyncState.allCases.map { state in
            KeyringReport.NodeStatus(
                id: id, name: "n1", state: state, ring: state == .current ? ring : nil)
        }
        return KeyringReport(ring: ring, nodes: nodes)
    }()

    static let statuses = [MemberStatus.Liveness.alive, .suspect, .dead, .left].map { liveness in
        var status = MemberStatus(
            id: id, name: "n1", address: GrepvineAddress(host: "::1", port: 7000), respPort: 6379,
            httpPort: 0, zone: "a", liveness: liveness, incarnation: 3, bootEpoch: 9,
            ownedPartitions: 1024, recoveringPartitions: 1)
        status.accusers = liveness == .suspect ? 2 : 0
        status.roundTripTime = liveness == .left ? nil : .microseconds(350)
        status.requestLatency = liveness == .alive ? .microseconds(90) : nil
        status.isAvoided = liveness == .suspect
        status.clockOffset = liveness == .alive ? .milliseconds(-3_600_000) : nil
        status.protocolVersions = 1...2
        return status
    }

    static let hits = [
        GrepHit(key: "a", version: version, matchingLines: 2),
        GrepHit(
            key: "b", version: version, matchingLines: 1, matches: 3,
            lines: [
                .init(number: 1, offset: 0, text: [], isMatch: false),
                .init(
                    number: 2, offset: 1, text: Array("foo bar foo".utf8), isMatch: true,
                    matches: [0..<3, 3..<3, 8..<11], hasLineFeed: false),
            ], binaryOffset: 70_000, encodings: [.base64, .oversized]),
    ]

    static let summary: GrepSummary = {
        var summary = GrepSummary()
        summary.missing = [Partition(number: 0), Partition(number: 1023)]
        summary.reasons = [.deadline, .overloaded, .stale, .unreadable, .groups]
        summary.counts = [GrepCount([0, 255], count: 70_000)]
        summary.ungrouped = 3
        summary.unreadableValues = 300
        summary.untestedValues = 7
        summary.unrecognizedValues = 9
        summary.doubtfulTimes = 11
        summary.limitReached = true
        summary.cursor = "AbC-_"
        summary.documentsSearched = 12
        summary.bytesSearched = .max
        var work = SearchStats()
        work.blocks = .max
        work.candidateBlocks = 0
        work.skippedBytes = 1 << 40
        summary.nodeStats = [
            NodeSearchStats(node: NodeID(high: 1, low: .max), name: "n1", stats: work),
            NodeSearchStats(node: NodeID(high: 2, low: 0), name: "", stats: SearchStats()),
        ]
        return summary
    }()

    static func entry(expiry: GrepvineTime?) -> StoredEntry {
        StoredEntry(
            value: Array("value".utf8), contentType: .text, version: version, expiry: expiry,
            mayBeStale: expiry != nil, stamp: expiry == nil ? 0 : .max)
    }

    static func topology(members count: Int, replicas: Int) -> Topology {
        let members = (0..<count).map { index in
            Member(
                id: NodeID(high: UInt64(index), low: 7), name: "n\(index)",
                address: GrepvineAddress(host: "10.0.0.\(index)", port: 7000), respPort: 6379,
                httpPort: 8080, bootEpoch: 5, zone: "z\(index % 2)", host: "h\(index)",
                weight: 100, state: index == 0 ? .leaving : .active)
        }
        let table = (0..<Partition.count).flatMap { partition in
            (0..<replicas).map { UInt16((partition + $0) % count) }
        }
        let topology = Topology(
            cluster: "vines", clusterID: id, epoch: 12, replicas: replicas, members: members,
            ownerTable: table)
        guard let topology else { preconditionFailure("the corpus contradicts itself") }
        return topology
    }
}

/// A message type, so that one test can run over all types.
enum MessageKind: CaseIterable, Sendable {
    case hello, welcome, rejection, request, response

    /// The encoded sample messages of this type.
    var corpus: [[UInt8]] {
        switch self {
        case .hello: MessageCorpus.hellos.map { $0.encoded() }
        case .welcome: MessageCorpus.welcomes.map { $0.encoded() }
        case .rejection: MessageCorpus.rejections.map { $0.encoded() }
        case .request: MessageCorpus.requests.map { $0.encoded() }
        case .response: MessageCorpus.responses.map { $0.encoded() }
        }
    }

    /// Decodes `bytes` and encodes the result again. Returns nil if decoding fails.
    func reencoded(_ bytes: [UInt8]) -> [UInt8]? {
        bytes.withUnsafeBytes { bytes in
            switch self {
            case .hello: (try? HandshakeHello(decoding: bytes))?.encoded()
            case .welcome: (try? HandshakeWelcome(decoding: bytes))?.encoded()
            case .rejection: (try? GrepvineError(decoding: bytes))?.encoded()
            case .request: (try? Request(decoding: bytes))?.encoded()
            case .response: (try? Response(decoding: bytes))?.encoded()
            }
        }
    }
}
