import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineDistCore
@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineScan
@testable import GrepvineServices

/// A test case for one peer message type: encoded samples, and a function that decodes and
/// re-encodes arbitrary bytes.
struct MessageKind: CustomTestStringConvertible, Sendable {
    let name: String
    let samples: [[UInt8]]
    let recode: @Sendable (UnsafeRawBufferPointer) -> [UInt8]?

    var testDescription: String { name }

    private static let version = GrepvineVersion(
        clock: HybridTimestamp(rawValue: 77 << 16), origin: 5)
    private static let record = Record(
        key: GrepvineKey("a key"), version: version, expiry: GrepvineTime(milliseconds: 9),
        contentType: .text, value: Array("some value".utf8))
    private static let partitions = PartitionSet([0, 63, 64, 1023].map { Partition(number: $0) })
    private static let digest = PartitionDigest(count: 3, low: .max, high: 1)

    private static let horizon = PurgeHorizon(
        limit: version.clock, stable: HybridTimestamp(rawValue: 5))
    private static let noHorizons = HorizonList([], in: PurgeHorizonTable())
    private static let horizons: HorizonList = {
        var table = PurgeHorizonTable()
        for partition in partitions.elements { table.raise(partition, to: version.clock) }
        table.reset(Partition(number: 64), above: HybridTimestamp(rawValue: 7))
        return HorizonList(partitions.elements + [Partition(number: 5)], in: table)
    }()

    static let all: [MessageKind] = [
        [write, writeReply, read, readReply, missed], sync, repair, tombstoneGC, grep, keys,
        outcomeRecovery, rebalancing, journal, reports, barrier,
    ].flatMap { $0 }

    /// Fields of the same type differ here, so that a layout in the wrong order fails a round trip.
    private static let reports = {
        let node = NodeID(high: 1, low: 2)
        let time = GrepvineTime(milliseconds: 9)
        let marker = ProgressMarker(boot: 3, sequence: 4)
        let report = MemberReport(
            settings: MemberSettings(eviction: .s3fifo, maxMemory: 9, maxValueSize: 7, replicas: 3),
            isInSync: true, knowsNonEvictingMember: false, marker: marker, flagValues: ["a": "b"],
            isDiskFull: true, hasSpilledValues: true)
        var key = VersionedKey(key: "k", state: KeyState(version: version, exists: true))
        key.waitingSince = time
        let position = PublicationPosition(stream: 1, messages: 2, keyEventLosses: 3)
        return [
            kind(MemberReportMessage(report: report, markers: [node: marker])),
            kind(
                ClockReplyMessage(
                    reading: .init(wall: time, clusterTime: time), majorityRoundTrip: .seconds(1),
                    grantingBoot: 1, nextCouncil: [node])),
            kind(TrackMessage(stream: 1, sequence: 2, heartbeat: 3, prefixes: [[7]], keys: [key])),
            kind(
                InvalidateMessage(
                    stream: 1, sequence: 2,
                    items: [.invalidated(key, cause: .zero, rank: 1), .removed("a", version)])),
            kind(PublishMessage(position: position, channel: [1], payload: [2, 3])),
            kind(PublishReplyMessage(count: 2)),
            kind(RoomRequestMessage(missingBytes: 1, bytesPerPartition: 2)),
            kind(HorizonStableMessage(partition: Partition(number: 3), limit: version.clock)),
            kind(GrepNextMessage(batch: 1, allowance: 2)),
            kind(SpaceQueryMessage(need: 1)),
        ]
    }()

    private static let write = MessageKind(
        name: "write",
        samples: [WriteMessage.encoded(with: record.encoded())]
    ) { bytes in
        WriteMessage.record(in: bytes).flatMap { RecordView.validated($0, checkingCRC: false) }.map
        {
            WriteMessage.encoded(with: Array($0.encoded))
        }
    }

    private static let outcomeRecovery = [
        MessageKind(
            name: "promiseRelease",
            samples: [false, true].map {
                PromiseReleaseMessage(ballot: version, key: record.key, willRetry: $0).encoded()
            }
        ) { PromiseReleaseMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "outcomeQuery",
            samples: [nil, version].map {
                ForwardedCommandOutcomeQuery(
                    requestID: 7, forwardedAt: version.clock, version: $0, key: record.key
                )
                .encoded()
            }
        ) { ForwardedCommandOutcomeQuery(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "outcomeReply",
            samples: [
                .rejected, .unknown, .accepted(version, response: []),
                .accepted(version, response: [1, 2, 3]),
            ].map { (reply: OutcomeReply) in reply.encoded() }
        ) { OutcomeReply(decoding: $0.bytes)?.encoded() },
    ]

    private static let writeReply = MessageKind(
        name: "writeReply",
        samples: [
            .accepted, .superseded(version), .belowHorizon(version.clock, wasNeverHeld: true),
            .notOwner(epoch: 9),
            .overloaded, .refused(.badRequest),
        ].map { WriteReplyMessage($0).encoded() }
    ) { WriteReplyMessage(decoding: $0.bytes)?.encoded() }

    private static let read = MessageKind(
        name: "read",
        samples: [true, false].map { ReadMessage.encoded(wantsValue: $0, key: record.key.bytes) }
    ) { bytes in
        ReadMessage.decode(bytes).map {
            ReadMessage.encoded(wantsValue: $0.wantsValue, key: Array($0.key))
        }
    }

    private static let missed = MessageKind(
        name: "missed",
        samples: [
            MissedWriteMessage(owner: NodeID(high: 1, low: 2), version: version, key: record.key)
                .wireBytes
        ]
    ) { MissedWriteMessage(wireBytes: $0.bytes)?.wireBytes }

    private static let readReply = MessageKind(
        name: "readReply",
        samples: [
            nil, .absent(), .absent(stablePoint: version.clock, isRecovering: true),
            ReplicaReadReply(version: version, state: .tombstone),
            .evicted(upTo: HybridTimestamp(rawValue: 5)),
            ReplicaReadReply(record, at: GrepvineTime(milliseconds: 1)),
            ReplicaReadReply(record, at: GrepvineTime(milliseconds: 10), isRecovering: true),
        ].map { ReadReplyMessage($0).encoded() }
    ) { ReadReplyMessage(decoding: $0.bytes)?.encoded() }

    private static func notices(_ keys: [GrepvineKey]) -> [UInt8] {
        var bytes: [UInt8] = []
        for key in keys {
            key.bytes.withUnsafeBytes { PeerEvictionNotice.append($0, version, to: &bytes) }
        }
        return bytes
    }

    private static let repair = [
        MessageKind(
            name: "sketch",
            samples: [
                SketchMessage.more(7).encoded(),
                SketchMessage.open(
                    .init(
                        partitions: partitions.elements, salt: 3,
                        limit: HybridTimestamp(rawValue: 99), entryCount: 12, digest: digest,
                        expectedDifferences: 8)
                ).encoded(),
            ]
        ) { SketchMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "sketchReply",
            samples: [
                .equal, .list([]), .list([1, .max]), .busy, .unavailable,
                .symbols(
                    [
                        CodedSymbol(sum: 1, checksum: 2, count: -3),
                        CodedSymbol(sum: .max, checksum: 0, count: 1 << 40),
                    ], first: 9, entries: 400),
            ].map { (message: SketchReplyMessage) in message.encoded() }
        ) { SketchReplyMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "fetch",
            samples: [
                .first([5, .max], horizons), .first([], noHorizons), .next, .done,
                .ended(.storeFull),
            ].map { (message: AntiEntropyFetchMessage) in message.encoded() }
        ) { AntiEntropyFetchMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "fetchReply",
            samples: [.page, .last, .unknownExchange].map {
                (status: AntiEntropyFetchReplyMessage.Status) in
                AntiEntropyFetchReplyMessage(
                    status: status, horizons: status == .unknownExchange ? noHorizons : horizons
                )
                .encoded(with: status == .unknownExchange ? [] : record.encoded())
            }
        ) { bytes in
            AntiEntropyFetchReplyMessage.decode(bytes).map {
                $0.message.encoded(with: Array($0.records))
            }
        },
        MessageKind(
            name: "offer", samples: [AntiEntropyOfferMessage(entryIDs: [1, 2, .max]).encoded()]
        ) { AntiEntropyOfferMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "behind",
            samples: [
                ReplicaBehindMessage(owner: NodeID(high: 1, low: 2), partitions: partitions)
                    .encoded()
            ]
        ) { ReplicaBehindMessage(decoding: $0.bytes)?.encoded() },
    ]

    private static let tombstoneGC = [
        MessageKind(
            name: "watermarkReply",
            samples: [0, 77, .max].map {
                WatermarkReplyMessage(HybridTimestamp(rawValue: $0)).encoded()
            }
        ) { WatermarkReplyMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "horizonPropose",
            samples: [
                HorizonProposeMessage(partition: partitions.elements[3], limit: version.clock)
                    .encoded()
            ]
        ) { HorizonProposeMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "horizonAck",
            samples: [
                HorizonAckMessage(digest: nil).encoded(),
                HorizonAckMessage(digest: digest).encoded(),
            ]
        ) { HorizonAckMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "horizonSynced",
            samples: [HorizonSyncedMessage(partition: partitions.elements[3]).encoded()]
        ) { HorizonSyncedMessage(decoding: $0.bytes)?.encoded() },
    ]

    private static let sync = [
        MessageKind(
            name: "merkleCompare",
            samples: [
                MerkleCompareMessage(salt: 5, content: .root(.max)).encoded(),
                MerkleCompareMessage(
                    salt: .max,
                    content: .leaves(partitions.elements.map { .init(partition: $0, hash: 9) })
                ).encoded(),
            ]
        ) { MerkleCompareMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "merkleCompareReply",
            samples: [
                MerkleCompareReplyMessage.equal.encoded(),
                MerkleCompareReplyMessage.branches((0..<32).map { $0 << 40 }).encoded(),
                MerkleCompareReplyMessage.differing(partitions.elements).encoded(),
            ]
        ) { MerkleCompareReplyMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "pull",
            samples: [
                RecoveryPullMessage(
                    partition: Partition(number: 1023), cursor: 1 << 60, digest: digest,
                    horizon: horizon
                ).encoded()
            ]
        ) { RecoveryPullMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "pullReply",
            samples: [
                RecoveryPullReplyMessage(status: .equal, horizon: horizon).encoded(),
                RecoveryPullReplyMessage(status: .notOwner, isRecovering: true, horizon: .none)
                    .encoded(),
                RecoveryPullReplyMessage(status: .page, next: 7, horizon: horizon).encoded(
                    with: record.encoded()),
                RecoveryPullReplyMessage(
                    status: .page, horizon: horizon,
                    evictions: EvictionList(
                        floor: horizon.limit, entries: [(name: 7, clock: horizon.stable)])
                ).encoded(with: record.encoded()),
            ]
        ) { bytes in
            RecoveryPullReplyMessage.decode(bytes).map {
                $0.message.encoded(with: Array($0.records))
            }
        },
        MessageKind(
            name: "evict",
            samples: [
                notices(["k"]), notices([GrepvineKey([0]), "key-2", GrepvineKey([7, 7, 7])]),
            ]
        ) { bytes in
            var rest = bytes
            var reencoded: [UInt8] = []
            while !rest.isEmpty {
                guard let (key, version, expiry, size) = PeerEvictionNotice.first(of: rest) else {
                    return nil
                }
                PeerEvictionNotice.append(key, version, expiry: expiry, to: &reencoded)
                rest = UnsafeRawBufferPointer(rebasing: rest[size...])
            }
            return reencoded
        },
    ]

    private static let barrier: [MessageKind] = {
        let entries = [BarrierEntry(key: record.key, version: version)]
        let steps: [BarrierMessage.Step] = [
            .compare(sum: 3, cut: nil), .compare(sum: .max, cut: version.clock), .list(cursor: 9),
            .fetch(entries),
        ]
        let answers: [BarrierReplyMessage.Answer] = [
            .declined(partitions), .digests([1, .max], cut: version.clock),
            .page(.init(entries: entries, finished: partitions, cursor: 4, hasEvicted: true)),
            .records([.init(version: version, isEvicted: true)], record.encoded()),
        ]
        return [
            MessageKind(
                name: "barrier",
                samples: steps.map { BarrierMessage(partitions: partitions, step: $0).encoded() }
            ) { BarrierMessage(decoding: $0.bytes)?.encoded() },
            MessageKind(
                name: "barrierReply",
                samples: answers.map {
                    BarrierReplyMessage(horizons: horizons, answer: $0).encoded()
                }
            ) { BarrierReplyMessage(decoding: $0.bytes)?.encoded() },
        ]
    }()

    private static let minimumVersionQuery: GrepQuery = {
        var query = GrepQuery("x")
        query.atLeast = [.init(record.key, version), .init(GrepvineKey([0, 255]), .zero)]
        return query
    }()

    private static let allowingStale = {
        var message = GrepOpenMessage(partitions: partitions, after: nil, query: GrepQuery("x"))
        message.allowsStale = true
        return message
    }()

    private static let withBarrier = {
        var message = allowingStale
        message.query.consistency = .quorum
        message.query.partitions = partitions
        message.level = .localQuorum
        message.allowsBehind = true
        return message
    }()

    private static let grep = [
        MessageKind(
            name: "grepOpen",
            samples: [
                GrepOpenMessage(partitions: partitions, after: nil, query: GrepQuery("a.*b")),
                GrepOpenMessage(
                    partitions: partitions, after: GrepPosition(key: record.key),
                    query: GrepQuery("x|y")),
                GrepOpenMessage(
                    partitions: partitions, after: nil,
                    position: GrepPosition(key: record.key, line: 9, matchingLines: 1 << 48),
                    query: GrepQuery("x|y")),
                GrepOpenMessage(partitions: partitions, after: nil, query: minimumVersionQuery),
                allowingStale, withBarrier,
            ].map { $0.encoded() }
        ) { GrepOpenMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "grepBatch",
            samples: [
                GrepBatchMessage(state: .overloaded).encoded(),
                GrepBatchMessage(
                    state: .complete, hits: [GrepHit(key: "k", version: version, matchingLines: 2)]
                ).encoded(),
                GrepBatchMessage(
                    number: 3, state: .inProgress,
                    skipped: SkippedPartitions(
                        unavailable: partitions, stale: PartitionSet([Partition(number: 9)]),
                        missingKeys: [record.key, GrepvineKey([0]), "k"]),
                    work: SearchStats(fields: [1, 2, 3, 4, 5, 6, 0, .max]),
                    hits: [
                        GrepHit(
                            key: record.key, version: version, matchingLines: 1,
                            lines: [
                                GrepHit.Line(
                                    number: 1, offset: 0, text: Array("a line".utf8),
                                    isMatch: true, matches: [0..<1])
                            ])
                    ]
                ).encoded(),
            ]
        ) { GrepBatchMessage(decoding: $0.bytes)?.encoded() },
    ]

    private static let keys = [
        MessageKind(
            name: "projection",
            samples: [Projection.reply(AtomicCommand("hget", "field")), .header].map {
                $0.encoded()
            }
        ) { Projection(decoding: $0)?.encoded() },
        MessageKind(
            name: "keys",
            samples: [
                KeyspaceQueryMessage(query: .count(partitions)).encoded(),
                KeyspaceQueryMessage(
                    query: .page(cursor: 1 << 54, limit: 10, kind: nil, nil, partitions),
                    allowsStale: true
                )
                .encoded(),
                {
                    var query = StatisticsQuery(prefix: [1, 2])
                    let entry = KeyScope.Entry(pattern: KeyPattern([42]), databases: .all)
                    query.restriction = GrepRestriction(onReplicas: KeyScope([entry]))
                    return KeyspaceQueryMessage(query: .totals(cursor: 7, query, partitions))
                        .encoded()
                }(),
            ]
                + [KeyPrefixes([[1], [2, 3]]), KeyPrefixes([]), nil].map {
                    KeyspaceQueryMessage(
                        query: .page(cursor: 7, limit: 10, kind: nil, $0, partitions),
                        isForTransaction: $0 == nil, level: .quorum
                    ).encoded()
                }
        ) { KeyspaceQueryMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "keysDeclined",
            samples: [KeyspaceDeclineMessage(partitions: partitions).encoded()]
        ) { KeyspaceDeclineMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "keysPage",
            samples: [
                KeyspaceQueryResult().encoded(),
                {
                    var page = KeyspaceQueryResult()
                    page.count = 2
                    page.cursor = 3
                    page.keys = [GrepvineKey("a"), record.key]
                    page.totals = [.text: .init(keys: 2, expiringKeys: 1, bytes: 9), .set: .init()]
                    return page.encoded()
                }(),
            ]
        ) { KeyspaceQueryResult(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "subscribers",
            samples: [
                SubscribersQuery.channels([[1], [2, 3]]).encoded(),
                SubscribersQuery.matching(nil).encoded(),
                SubscribersQuery.matching([42]).encoded(),
                SubscribersQuery.patterns.encoded(),
            ]
        ) { SubscribersQuery(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "spaceReply",
            samples: [SpaceReplyMessage(free: ReplicaSpace(memory: 7, log: 9)).encoded()]
        ) {
            SpaceReplyMessage(decoding: $0.bytes)?.encoded()
        },
        MessageKind(
            name: "transactionProgress",
            samples: [
                TransactionProgressMessage(
                    CommitRecord.ID(partition: Partition(number: 3), index: 1, ballot: version)
                ).encoded()
            ]
        ) { TransactionProgressMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "chunksPinned", samples: [ChunksPinnedMessage(GrepvineKey("list")).encoded()]
        ) {
            ChunksPinnedMessage(decoding: $0.bytes)?.encoded()
        },
        MessageKind(
            name: "subscribersReply",
            samples: [SubscribersReplyMessage([[1]: 2, [3, 4]: 5]).encoded()]
        ) { SubscribersReplyMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(name: "readBatchReply", samples: [[9, 0, 0, 0, 0, 0, 0, 0] + record.encoded()])
        {
            bytes in
            var reader = BatchFrameReader(bytes)
            var reencoded = ByteWriter(capacity: bytes.count)
            while let (id, record) = reader.nextRecord() {
                reencoded.write(id)
                reencoded.write(raw: record.encoded())
            }
            return reader.isAtEnd ? reencoded.bytes : nil
        },
        MessageKind(name: "readBatch", samples: [[9, 0, 0, 0, 0, 0, 0, 0, 2, 0, 65, 66]]) { bytes in
            var reader = BatchFrameReader(bytes)
            var reencoded = ByteWriter(capacity: bytes.count)
            while let (id, key) = reader.nextKey() {
                reencoded.write(id)
                reencoded.write(uint16Prefixed: Array(key))
            }
            return reader.isAtEnd ? reencoded.bytes : nil
        },
    ]
}
