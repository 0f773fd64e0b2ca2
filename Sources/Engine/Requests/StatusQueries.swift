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

    private var pending: [UInt64: (request: RequestID, member: NodeID)] = [:]

    mutating func ask(
        _ member: NodeID, for report: Report, _ request: RequestID, _ context: inout NodeContext
    ) throws(Failure) {
        guard pending.count < Self.maxPending else {
            throw Failure(.overloaded, "too many status requests are in progress")
        }
        let id = context.nextID()
        guard context.send(StatusQueryMessage(report: report), id, to: member) else {
            return context.reply(Self.disconnected(context.configuration.name), to: request)
        }
        pending[id] = (request, member)
        context.timers.add(.statusQuery(id), due: context.now.instant + Self.timeout)
    }

    mutating func linkDown(_ peer: NodeID, _ context: inout NodeContext) {
        for id in pending.keys.sorted() where pending[id]?.member == peer {
            finish(id, Self.disconnected(context.configuration.name), &context)
        }
    }

    private static func disconnected(_ node: String) -> Response {
        .failure(Failure(.unavailable, "\(node) has no connection to it"))
    }

    mutating func onTimeout(_ id: UInt64, _ context: inout NodeContext) {
        finish(id, .failure(Failure(.timedOut, "no reply within \(Self.timeout)")), &context)
    }

    mutating func finish(
        _ id: UInt64, _ response: Response, _ context: inout NodeContext
    ) {
        guard let query = pending.removeValue(forKey: id) else { return }
        context.reply(response, to: query.request)
    }
}

struct StatusQueryMessage: DecodablePeerMessage {
    static let kind = PeerMessageKind.statusQuery

    let report: StatusQueries.Report

    init(report: StatusQueries.Report) { self.report = report }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 1, let report = StatusQueries.Report(rawValue: body[0]) else {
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
