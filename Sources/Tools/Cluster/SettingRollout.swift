package import Grepvine
package import GrepvineDistCore
import GrepvineGossip
package import GrepvineJSON
import GrepvineReports

/// The result of a change of the cluster settings: which members have applied the new version.
package struct SettingRollout: Sendable {
    /// The paragraph that explains `wait` and `exitCode` in the help of a command.
    package static let help =
        "Waits until each live member has applied the change. Exit code 3 means that one has not"
        + " confirmed it within --timeout; the change stays in effect."

    package let name: String
    /// The topology that contains the change.
    package let topology: Topology
    private var applied: Set<NodeID> = []
    /// The members that are dead or stopped. They apply the change when they return.
    private var down: Set<NodeID> = []

    package init(name: String, topology: Topology) {
        self.name = name
        self.topology = topology
    }

    /// The names of the live members that have not confirmed the change.
    package var pending: [String] { names { !applied.contains($0) && !down.contains($0) } }

    package var exitCode: ExitCode { pending.isEmpty ? .success : .partial }

    private func names(where isIncluded: (NodeID) -> Bool) -> [String] {
        topology.members.filter { isIncluded($0.id) }.map(\.name).sorted()
    }

    /// Polls the members until all live ones have applied the change, or the time is up.
    package mutating func wait(_ client: GrepvineClient, timeout: Duration) async {
        let deadline = ContinuousClock.now + timeout
        while true {
            if let memberList = try? await MemberList.fetch(client) {
                let waiting = memberList.members.filter { !applied.contains($0.id) }
                down = Set(waiting.filter { !$0.liveness.isLive }.map(\.id))
                for member in waiting where member.liveness.isLive {
                    let reports = try? await client.settings(
                        of: memberList.address(of: member), timeout: min(timeout, .seconds(1)))
                    guard let version = reports?.settingsVersion else { continue }
                    if version >= topology.settings.version { applied.insert(member.id) }
                }
            }
            guard !pending.isEmpty, ContinuousClock.now < deadline,
                (try? await Task.sleep(for: .milliseconds(50))) != nil
            else { return }
        }
    }

    package func text(value: String) -> String {
        var text =
            "\(name) is \(value) in settings version \(topology.settings.version),"
            + " applied by \(applied.count) of \(topology.members.count.counted("member"))\n"
        for member in names(where: down.contains) {
            text += "  \(member) is down, and applies it when it returns\n"
        }
        for member in pending { text += "  \(member) has not confirmed it\n" }
        guard topology.remainingMoves > 0 else { return text }
        return text + topology.remainingMoves.counted("move is", "moves are")
            + " left; see grepvine topology --wait\n"
    }

    package func writeProgress(to json: inout JSONWriter) {
        json.member("version", Int(clamping: topology.settings.version))
        json.member("applied", names(where: applied.contains))
        json.member("down", names(where: down.contains))
        json.member("pending", pending)
    }
}
