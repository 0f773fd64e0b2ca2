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

    init?(_ kind: PeerMessageKind, _ body: UnsafeRawBufferPointer) {
        switch kind {
        case .prepareRejected: self = .prepareRejected
        case .fetchReply: self = .copiedByAntiEntropy
        case .horizonStable: self = .tombstonesPurged
        case .readReply:
            guard let reply = ReadReplyMessage(decoding: body.bytes)?.reply, reply.isRecovering
            else {
                return nil
            }
            self = reply.isProvisional ? .readLocked : .readWhileRecovering
        case .writeReply:
            switch WriteReplyMessage(decoding: body.bytes)?.reply {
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
        case .outcomeReply:
            switch OutcomeReply(decoding: body.bytes) {
            case .accepted: self = .outcomeApplied
            case .rejected: self = .outcomeNotApplied
            default: self = .outcomeUnknown
            }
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
