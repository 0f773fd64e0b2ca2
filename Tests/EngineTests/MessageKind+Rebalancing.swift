import GrepvineDistCore
import GrepvineStorage

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineServices

/// The messages of moves, the topology register, jobs and status queries.
extension MessageKind {
    private static let promise = {
        var votes = RegisterVotes()
        votes.promised = GrepvineVersion(clock: HybridTimestamp(rawValue: 3), origin: 5)
        return votes
    }()

    private static let report = {
        var report = RebalanceReport()
        report.flags = [.isReceiving, .isVoter]
        report.epoch = 9
        report.dataBytes = 5
        report.capacityBytes = 1 << 40
        report.receivedBytes = 7
        report.savedBytes = 3
        report.maxUncompressedBytes = 4
        report.evictableBytes = 2
        report.copied.insert(Partition(number: 0))
        report.caughtUp.insert(Partition(number: 1023))
        return report
    }()

    private static func pull(_ purpose: RecoveryPullMessage.Purpose, _ fingerprints: [UInt64]?)
        -> [UInt8]
    {
        var message = RecoveryPullMessage(
            partition: Partition(number: 7), cursor: 1, digest: .empty, horizon: .none)
        message.purpose = purpose
        message.fingerprints = fingerprints
        return message.encoded()
    }

    private static let pageWithSkippedKeys = {
        var message = RecoveryPullReplyMessage(status: .page, next: 4, horizon: .none)
        message.isServingClients = true
        message.skippedKeys = [1, .max]
        return message
    }()

    static let rebalancing = [
        MessageKind(
            name: "pull with a purpose",
            samples: [pull(.recovery, nil), pull(.copy, []), pull(.catchUp, [1, .max])]
        ) { RecoveryPullMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "pullReply for a move",
            samples: [
                RecoveryPullReplyMessage(status: .differs, horizon: .none).encoded(),
                RecoveryPullReplyMessage(status: .draining, horizon: .none).encoded(),
                pageWithSkippedKeys.encoded(),
            ]
        ) { bytes in
            RecoveryPullReplyMessage.decode(bytes).map {
                $0.message.encoded(with: Array($0.records))
            }
        },
        MessageKind(
            name: "rebalanceReport", samples: [RebalanceReport().encoded(), report.encoded()]
        ) { RebalanceReport(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "registerRequest",
            samples: [
                RegisterRequest(phase: .read).encoded(),
                RegisterRequest(phase: .prepare, votes: promise).encoded(),
            ]
        ) { RegisterRequest(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "flush",
            samples: [
                FlushMessage.suspend(onlyDatabase: nil), .suspend(onlyDatabase: 3), .cancel,
                .drop(upTo: HybridTimestamp(rawValue: 7)),
            ].map { $0.encoded() }
        ) { FlushMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "pubSubStatus",
            samples: [
                PubSubStatusMessage(
                    position: PublicationPosition(stream: 1, messages: 2, keyEventLosses: 3),
                    filter: .writes
                ).encoded()
            ]
        ) { PubSubStatusMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "keyEvents",
            samples: [[], ["lpop", "del"]].map {
                KeyEventsMessage(writes: [.init(version: promise.promised, names: $0)]).encoded()
            }
        ) { KeyEventsMessage(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "jobNotice",
            samples: [JobNotice(id: "j").encoded()]
        ) { JobNotice(decoding: $0.bytes)?.encoded() },
        MessageKind(
            name: "registerReply",
            samples: [RegisterReply(votes: nil).encoded(), RegisterReply(votes: promise).encoded()]
        ) { RegisterReply(decoding: $0.bytes)?.encoded() },
        MessageKind(name: "statusQuery", samples: [[0], [1], [2]]) {
            StatusQueries.Report(decoding: $0.bytes)?.encoded()
        },
    ]
}
