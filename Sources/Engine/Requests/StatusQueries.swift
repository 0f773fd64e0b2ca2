import GrepvineDistCore
import GrepvineTransport

/// Asks members for the reports that `grepvine status` gets from each of them directly.
package struct StatusQueries {
    /// A report of a member. The raw values are part of the wire format.
    package enum Report: UInt8, CaseIterable, Sendable {
        case health, repair, settings
    }

    private static let timeout = Duration.seconds(2)
    private static let maxPending = 4096

    private var pending: [UInt64: RequestID] = [:]

    mutating func ask(
        _ member: NodeID, for report: Report, _ request: RequestID, _ context: inout NodeContext
    ) throws(Failure) {
        guard pending.count < Self.maxPending else {
            throw Failure(.overloaded, "too many status requests are in progress")
        }
        let id = context.nextID()
        guard context.send(StatusQueryMessage(report: report), id, to: member) else {
            let text = "\(context.configuration.name) has no connection to it"
            return context.reply(.failure(Failure(.unavailable, text)), to: request)
        }
        pending[id] = request
        context.timers.add(.statusQuery(id), due: context.now.instant + Self.timeout)
    }

    mutating func onTimeout(_ id: UInt64, _ context: inout NodeContext) {
        finish(id, .failure(Failure(.timedOut, "no reply within \(Self.timeout)")), &context)
    }

    fileprivate mutating func finish(
        _ id: UInt64, _ response: Response, _ context: inout NodeContext
    ) {
        if let request = pending.removeValue(forKey: id) { context.reply(response, to: request) }
    }
}

struct StatusQueryMessage: DecodablePeerMessage {
    static let kind = PeerMessageKind.statusQuery

    let report: StatusQueries.Report

    init(report: StatusQueries.Report) { self.report = report }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == 1, let report = StatusQueries.Report(rawValue: body[0]) else {
            return nil
        }
        self.report = report
    }

    func encoded() -> [UInt8] { [report.rawValue] }
}

struct StatusReplyMessage: DecodablePeerMessage {
    static let kind = PeerMessageKind.statusReply

    let response: Response

    init(response: Response) { self.response = response }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let response = try? Response(decoding: body) else { return nil }
        self.response = response
    }

    func encoded() -> [UInt8] { response.encoded() }
}
