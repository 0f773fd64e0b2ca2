package import Grepvine
import GrepvineDistCore

/// Detects evictions during a bulk write by comparing the members' counters before and after it.
package struct EvictionCheck: Sendable {
    struct Sample: Sendable {
        /// False if the policy is known to be `noeviction`. The other fields are then empty.
        var mayEvict = true
        var counts: [NodeID: Int] = [:]
        var topologyFailure: String?
        /// Why a member's counter is missing.
        var failures: [NodeID: String] = [:]
        var bootEpochs: [NodeID: UInt64] = [:]
        /// The members that the cluster does not reach either.
        var down: Set<NodeID> = []

        /// Describes the evictions since `before`, or why they are unknown; nil if there were none.
        func problem(since before: Sample) -> String? {
            guard mayEvict else { return nil }
            // A restart resets a counter, so a lower one also shows evictions.
            for (id, count) in counts where count > 0 && count != before.counts[id] {
                return "the cluster evicted keys meanwhile, so some of those written may be gone;"
                    + " give the nodes more memory (max-memory)"
            }
            let unknown = "cannot tell whether the cluster evicted keys meanwhile"
            if let topologyFailure { return "\(unknown): \(topologyFailure)" }
            // A member that was down throughout has received no writes.
            for (id, cause) in failures where !down.contains(id) || before.counts[id] != nil {
                return "\(unknown): \(cause)"
            }
            for id in before.counts.keys
            where counts[id] == nil || bootEpochs[id] != before.bootEpochs[id] {
                return "\(unknown): a member has restarted or left"
            }
            return nil
        }
    }

    private let client: GrepvineClient
    private let console: Console
    private let before: Sample

    package init(_ client: GrepvineClient, _ console: Console) async {
        before = await Self.sample(client, after: nil)
        self.client = client
        self.console = console
    }

    /// Returns why keys that were written since the check began may be gone; nil if none is.
    func problem() async -> String? {
        await Self.sample(client, after: before).problem(since: before)
    }

    /// Reports evictions after a command that has otherwise succeeded, and returns its exit code.
    package func finish(_ code: ExitCode) async -> ExitCode {
        guard code == .success, let reason = await problem() else { return code }
        console.warn("incomplete: \(reason)")
        return .partial
    }

    private static func sample(_ client: GrepvineClient, after earlier: Sample?) async -> Sample {
        let topology: Topology
        do throws(GrepvineError) {
            topology = try await client.topology()
        } catch {
            guard earlier?.mayEvict != false else { return Sample(mayEvict: false) }
            return Sample(topologyFailure: error.cause)
        }
        if topology.settings.values["eviction"] == "noeviction", earlier?.counts.isEmpty != false {
            return Sample(mayEvict: false)
        }
        var result = Sample()
        for member in topology.members {
            // A single node may advertise a loopback address.
            let address: GrepvineAddress? = topology.members.count == 1 ? nil : member.address
            do throws(GrepvineError) {
                result.counts[member.id] = try await client.health(of: address).evictions
            } catch {
                result.failures[member.id] = "\(member.name): \(error.cause)"
            }
        }
        // Without this list, no member is excused as down.
        for status in (try? await client.memberStatuses()) ?? [] {
            result.bootEpochs[status.id] = status.bootEpoch
            if status.liveness != .alive { result.down.insert(status.id) }
        }
        return result
    }
}
