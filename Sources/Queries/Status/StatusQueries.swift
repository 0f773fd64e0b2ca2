package import GrepvineDistCore
package import GrepvineNodeCore

/// Asks members for the reports that `grepvine status` gets from each of them directly.
package struct StatusQueries {
    /// A report of a member. The raw values are part of the wire format.
    package enum Report: UInt8, CaseIterable, Sendable, DecodablePeerMessage, WireValue {
        package static let kind = PeerMessageKind.statusQuery

        case health, repair, settings
    }

    private static let timeout = Duration.seconds(2)
    private static let maxPending = 4096

    private var pending: [UInt64: (request: RequestID, member: NodeID)] = [:]

    package init() {}

    package mutating func ask(
        _ member: NodeID, for report: Report, _ request: RequestID, _ context: NodeContext
    ) throws(GrepvineError) {
        guard pending.count < Self.maxPending else {
            throw .notApplied(.overloaded, "too many status requests are in progress")
        }
        let id = context.nextID()
        guard context.send(report, id, to: member) else {
            return context.reply(Self.disconnected(context), to: request)
        }
        pending[id] = (request, member)
        context.timers.add(.statusQuery(StatusQueryID(id)), due: context.now.instant + Self.timeout)
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        for id in pending.keys.sorted() where pending[id]?.member == peer {
            finish(id, Self.disconnected(context), context)
        }
    }

    private static func disconnected(_ context: NodeContext) -> Response {
        .failure(.notApplied(.unavailable, "\(context.configuration.name) has no connection to it"))
    }

    package mutating func handleTimeout(_ id: StatusQueryID, _ context: NodeContext) {
        finish(
            id.number, .failure(.notApplied(.timedOut, "no reply within \(Self.timeout)")), context)
    }

    package mutating func finish(_ id: UInt64, _ response: Response, _ context: NodeContext) {
        guard let query = pending.removeValue(forKey: id) else { return }
        context.reply(response, to: query.request)
    }
}

package struct StatusReplyMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.statusReply
    package static let layout = WireLayout(Self.init, \.response)

    package let response: Response

    package init(response: Response) { self.response = response }
}
