package import GrepvineDistCore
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

    fileprivate mutating func ask(
        _ member: NodeID, for report: Report, _ request: RequestID, _ context: inout NodeContext
    ) throws(Failure) {
        guard context.supportsRebalancing(member) else {
            let name = context.name(of: member)
            throw Failure(.notEnabled, "\(name) speaks protocol 7; use grepvine status instead")
        }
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

extension Node {
    /// Replies to `request` with the member's report or with a failure. Throws if no query can be
    /// made, which says nothing about the member's health.
    package mutating func ask(
        _ member: NodeID, for kind: StatusQueries.Report, _ request: RequestID
    )
        throws(Failure)
    {
        guard member != id else { return context.reply(report(kind), to: request) }
        try statusQueries.ask(member, for: kind, request, &context)
    }

    mutating func report(_ report: StatusQueries.Report) -> Response {
        switch report {
        case .health:
            var report = health
            report.activity = activity
            return .health(report)
        case .repair:
            return topology == nil ? .failure(notReadyFailure) : .repair(repairReport(of: nil))
        case .settings:
            let certificate = context.metrics.tls?.reports(at: context.now) ?? []
            return .settings(context.flags.reports(in: topology) + certificate)
        }
    }

    private var activity: NodeActivity {
        var activity = NodeActivity()
        let uptime = context.now.wall - context.metrics.started
        activity.uptimeMilliseconds = max(0, Int(clamping: uptime.wholeMilliseconds))
        activity.reads = Int(clamping: context.metrics.hits + context.metrics.misses)
        activity.writes = Int(clamping: context.metrics.writes + context.metrics.atomicCommands)
        activity.greps = Int(clamping: context.metrics.grep.greps)
        return activity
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

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let reply = StatusReplyMessage(response: node.report(report))
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
    }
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

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.statusQueries.finish(envelope.request, response, &node.context)
    }
}
