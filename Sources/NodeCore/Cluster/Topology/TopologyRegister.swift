package import GrepvineDistCore
import GrepvineTransport

/// The register that holds the cluster's topology (rule P3, docs/design/topology.md).
///
/// Each epoch is one instance of Paxos (Lamport, "Paxos Made Simple", 2001), whose acceptors are
/// the council of the epoch before. Any node may propose, so a proposal is a compare-and-set on the
/// epoch. Data requests never use the register.
package struct TopologyRegister {
    /// This node's read or proposal in progress.
    private struct Round {
        var request: RegisterRequest
        var id: UInt64
        /// The topology to propose unless one was accepted already; nil only to complete that one.
        let wanted: Topology?
        let deadline: Instant
        var resendAt: Instant
        var replies: [NodeID: RegisterVotes?] = [:]
    }

    private var round: Round?
    private var highestBallot = GrepvineVersion.zero
    private var leases = LeaseGrants()
    /// No round starts before this time, so that competing proposers take turns.
    private var backoffEnd = Instant.start
    /// The range of that random delay. It must outgrow a round on slow links, or proposers would
    /// preempt one another for ever.
    private var backoff = Backoff(from: .milliseconds(200), to: .seconds(20))
    /// When this node first noticed that it holds an accepted proposal for the next epoch.
    private var acceptedSince: Instant?
    /// The time by which every round has ended in which a previous boot may have voted.
    private var previousBootDeadline: Instant

    package init(previousBootDeadline: Instant) { self.previousBootDeadline = previousBootDeadline }

    /// Whether `propose` may be called.
    package func isIdle(_ context: NodeContext) -> Bool {
        round == nil && backoffEnd <= context.now.instant
    }

    /// Abandons the round for the epoch that has just been decided.
    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        leases.adopt(new, now: context.now.instant)
        guard old != nil else { return }
        round = nil
        highestBallot = .zero
        acceptedSince = nil
        backoffEnd = .start
        backoff.reset()
    }

    /// Extends the membership lease of a member that has asked for it, if this node may.
    package mutating func grantLease(
        to member: NodeID, _ context: NodeContext
    ) -> MembershipLease.Grant? {
        let grant = leases.grant(to: member, context)
        invariant(
            grant == nil || context.votes != nil, rule: "M7",
            "a node that is no voter grants a lease")
        invariant(
            grant == nil
                || (context.votes?.accepted?.topology ?? context.topology)?.member(member) != nil,
            rule: "M7", "a voter grants a lease to \(member), whose removal it has accepted")
        return grant
    }

    /// Stops voting until the register has been read, because a previous boot went further than
    /// this node's state file shows.
    package mutating func forgetVotes(_ context: NodeContext) {
        round = nil
        context.forgetVotes()
        context.persist()
    }

    /// Resends requests, and starts the rounds that this node needs for itself: a read after it has
    /// lost its state (rule M4), and the completion of a proposal whose proposer has failed.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard context.topology != nil else { return }
        let now = context.now.instant
        if let deadline = round?.deadline, deadline <= now { round = nil }
        if let resendAt = round?.resendAt, resendAt <= now { sendRequests(context) }
        if context.votes?.accepted != nil { acceptedSince = acceptedSince ?? now }
        guard isIdle(context) else { return }
        if let since = acceptedSince, since + context.timeouts.retry * 2 <= now {
            acceptedSince = now
            return propose(nil, context)
        }
        if context.votes == nil || context.topologyVerifiedAt == nil, previousBootDeadline <= now {
            start(RegisterRequest(phase: .read), wanted: nil, context)
        }
    }

    /// Proposes the topology of the next epoch. If the council decides on it or on another one,
    /// `ComponentEvent.topologyDecided` follows.
    ///
    /// - Parameter awaitsLeases: Whether it removes members that may still be running.
    package mutating func propose(
        _ topology: Topology?, awaitsLeases: Bool = false, _ context: NodeContext
    ) {
        let number = max(highestBallot, context.votes?.promised ?? .zero).clock.rawValue &+ 1
        highestBallot = GrepvineVersion(
            clock: HybridTimestamp(rawValue: number),
            origin: NodeContext.origin(context.id, context.bootEpoch))
        var votes = RegisterVotes()
        votes.promised = highestBallot
        var request = RegisterRequest(phase: .prepare, votes: votes)
        request.awaitsLeases = awaitsLeases
        start(request, wanted: topology, context)
    }

    private mutating func start(
        _ request: RegisterRequest, wanted: Topology?, _ context: NodeContext
    ) {
        round = Round(
            request: request, id: context.nextID(), wanted: wanted,
            deadline: context.now.instant + context.timeouts.operation, resendAt: .start)
        sendRequests(context)
    }

    private mutating func sendRequests(_ context: NodeContext) {
        guard let current = round else { invariantFailure("the register has no round") }
        round?.resendAt = context.now.instant + context.timeouts.retry
        // A member without votes is asked again, since it may have read the register by now.
        for member in context.topology?.council ?? [] where current.replies[member] ?? nil == nil {
            _ = context.send(current.request, current.id, to: member)
        }
    }

    /// Handles a request as an acceptor.
    package mutating func handleRequest(
        _ request: RegisterRequest, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        let epoch = envelope.header.epoch
        guard epoch >= context.epoch else { return context.sendTopology(to: envelope.sender) }
        var votes = context.votes
        if epoch > context.epoch {
            // This node cannot have voted on a topology whose predecessor it has yet to adopt.
            guard request.phase == .read else { return }
            votes = context.topologyVerifiedAt == nil ? nil : votes.map { _ in RegisterVotes() }
        } else if let promised = votes?.promised, promised <= request.votes.promised {
            if request.awaitsLeases, let next = request.votes.accepted?.topology,
                !leases.revoke(outside: next, context)
            {
                return
            }
            votes?.merge(request.votes)
            if votes != context.votes {
                invariant(
                    context.votes != nil, rule: "M4", "a node votes before it has read the register"
                )
                invariant(
                    request.votes.promised >= context.votes?.promised ?? .zero
                        && votes?.promised == request.votes.promised, rule: "P3",
                    "a voter follows the ballot \(request.votes.promised) after a higher one")
                if request.awaitsLeases, let next = request.votes.accepted?.topology {
                    leases.assertExpired(outside: next, context)
                }
                context.vote(votes)
            }
        }
        _ = context.send(RegisterReply(votes: votes), envelope.request, to: envelope.sender)
    }

    package mutating func handleReply(
        _ reply: RegisterReply, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        guard var current = round, current.id == envelope.request,
            context.now.instant < current.deadline, let council = context.topology?.council,
            council.contains(envelope.sender)
        else { return }
        current.replies.updateValue(reply.votes, forKey: envelope.sender)
        round = current
        let voters = current.replies.values.compactMap(\.self)
        var highest = RegisterVotes()
        for votes in voters { highest.merge(votes) }
        highestBallot = max(highestBallot, highest.promised)
        let majority = GrepvineConsistency.quorum.required(of: council.count)
        if current.request.phase == .read {
            // If a majority has lost its votes, the members together know all that is left.
            guard voters.count > council.count - majority || current.replies.count == council.count
            else { return }
            invariant(
                voters.count * 2 >= council.count || current.replies.count == council.count,
                rule: "M4", "only \(voters.count) of \(council.count) voters have answered a read")
            finishRead(highest, context)
        } else if highest.promised > current.request.votes.promised {
            backOff(context)
        } else if voters.count >= majority {
            advance(current, accepted: highest.accepted?.topology, context)
        }
    }

    /// Makes this node a voter again. A proposal that any member has accepted may have been
    /// decided, and is completed before the node trusts its own topology.
    private mutating func finishRead(_ highest: RegisterVotes, _ context: NodeContext) {
        round = nil
        if context.votes == nil { context.vote(highest) }
        if highest.accepted == nil { context.markTopologyVerified() } else { propose(nil, context) }
    }

    private mutating func advance(_ current: Round, accepted: Topology?, _ context: NodeContext) {
        round = nil
        let promises = current.replies.values.compactMap { $0?.promised }
        invariant(
            promises.count * 2 > context.topology?.council.count ?? 0
                && promises.allSatisfy { $0 <= current.request.votes.promised }, rule: "P3",
            "the ballot \(current.request.votes.promised) advances after the promises \(promises)")
        if let proposal = current.request.votes.accepted {
            return context.emit(.topologyDecided(proposal.topology))
        }
        // No proposal with a lower ballot has been decided, or can be from now on.
        guard let topology = accepted ?? current.wanted else {
            if context.votes != nil { context.markTopologyVerified() }
            return backoff.reset()
        }
        var next = current
        next.request.phase = .accept
        // The reason for another node's proposal is unknown.
        if accepted != nil { next.request.awaitsLeases = true }
        next.request.votes.accepted = RegisterVotes.Proposal(
            ballot: current.request.votes.promised, topology: topology)
        next.id = context.nextID()
        next.replies = [:]
        round = next
        sendRequests(context)
    }

    private mutating func backOff(_ context: NodeContext) {
        round = nil
        let random = FastHash.fold(context.nextID(), context.clock.origin)
        let range = UInt64(backoff.next().wholeMilliseconds)
        backoffEnd = context.now.instant + .milliseconds(10 + Int64(random % range))
    }
}
