import Grepvine
import GrepvineDistCore
import GrepvineReports

extension MemberList {
    /// Asks any seed or, if that fails because the seeds have left the cluster or are down, the
    /// members of an earlier list.
    static func fetch(_ client: GrepvineClient, after earlier: MemberList? = nil)
        async throws(GrepvineError)
        -> MemberList
    {
        do {
            return MemberList(try await client.topology(), try await client.memberStatuses())
        } catch {
            for member in earlier?.members ?? [] {
                if let topology = try? await client.topology(of: member.address),
                    let statuses = try? await client.memberStatuses(of: member.address)
                {
                    return MemberList(topology, statuses)
                }
            }
            throw GrepvineError(callError: error)
        }
    }

    /// The address at which to query a member; nil to use the node that the client is connected to.
    /// A single node that listens on all interfaces advertises a loopback address, which is wrong
    /// on any other machine.
    func address(of member: MemberStatus) -> GrepvineAddress? {
        topology.members.count == 1 && nonMembers.isEmpty ? nil : member.address
    }

    /// One warning for each live node that gossips with the cluster but is not a member.
    var warnings: [String] {
        nonMembers.map {
            "skipped \($0.name) at \($0.address), which is not a member of the cluster"
        }
    }
}

/// Limits progress messages to one per second and suppresses repeats.
struct ProgressThrottle {
    private var last = ""
    private var next = Duration.zero

    /// Returns `text` if it has changed and is due to be shown. `elapsed` is the time since the
    /// start.
    mutating func textIfDue(_ text: String, at elapsed: Duration) -> String? {
        guard text != last, elapsed >= next else { return nil }
        last = text
        next = elapsed + .seconds(1)
        return text
    }
}
