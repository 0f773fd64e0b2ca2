import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// A rare branch of the protocol, recognised by a frame or a counter. A campaign that never reaches
/// one says nothing about it.
package enum SpecialCase: CaseIterable, Sendable {
    case writeSuperseded, writeMayHaveBeenHeld, writeBelowHorizon, writeBlocked, writeNotCounted
    case writeInOtherEpoch, writeLost, readRepaired, readHedged, readWhileRecovering, readLocked
    case prepareRejected, roundRetried, promiseAbandoned, copiedByAntiEntropy, tombstonesPurged
    case writeAboveIntent, writeFenced, commandLate, acceptRefused, onePhaseRoundLost
    case outcomeApplied, outcomeNotApplied, outcomeUnknown
    case transactionRecovered, transactionsGrouped, clientWoken

    static func found(in body: UnsafeRawBufferPointer, of kind: PeerMessageKind) -> [SpecialCase] {
        var reader = BatchFrameReader(body)
        var found: [SpecialCase?] = []
        switch kind {
        case .fetchReply: return [.copiedByAntiEntropy]
        case .horizonStable: return [.tombstonesPurged]
        case .readBatchReply:
            while let item = ReadReplyItem(from: &reader) { found.append(SpecialCase(item.answer)) }
        case .writeBatchReply:
            while let item = WriteReplyItem(from: &reader) { found.append(SpecialCase(item.reply)) }
        case .outcomeReply:
            switch OutcomeReply(decoding: body.bytes) {
            case .accepted: return [.outcomeApplied]
            case .rejected: return [.outcomeNotApplied]
            default: return [.outcomeUnknown]
            }
        default: break
        }
        return found.compactMap(\.self)
    }

    private init?(_ answer: ReadAnswer) {
        switch answer {
        case .rejected: self = .prepareRejected
        case .reply(let status, _) where status.isRecovering:
            self = status.isProvisional ? .readLocked : .readWhileRecovering
        case .reply, .notOwner: return nil
        }
    }

    private init?(_ reply: WriteCoordinator.Reply?) {
        switch reply {
        case .superseded: self = .writeSuperseded
        case .supersededMayHaveHeld: self = .writeMayHaveBeenHeld
        case .belowHorizon: self = .writeBelowHorizon
        case .promised: self = .writeBlocked
        case .acceptedWhileRecovering: self = .writeNotCounted
        case .acceptedWhileLocked: self = .writeAboveIntent
        case .baseMismatch: self = .acceptRefused
        case .notOwner: self = .writeInOtherEpoch
        default: return nil
        }
    }

    static func counted(in metrics: borrowing NodeMetrics) -> [SpecialCase] {
        let counts: [(SpecialCase, UInt64)] = [
            (.writeLost, metrics.timestampRetries), (.readRepaired, metrics.readRepairs),
            (.readHedged, metrics.readHedges), (.roundRetried, metrics.atomicCommandRetries),
            (.writeFenced, metrics.fences), (.commandLate, metrics.lateCommands),
            (.onePhaseRoundLost, metrics.onePhaseConflicts),
            (.promiseAbandoned, metrics.abandonedPromises),
            (.transactionRecovered, metrics.transactionsRecovered),
            (.transactionsGrouped, metrics.transactionsGrouped),
            (.clientWoken, metrics.blockedClientWakeUps),
        ]
        return counts.filter { $1 > 0 }.map(\.0)
    }
}
