import GrepvineClient
import GrepvineDistCore

/// Detects evictions during a bulk write by comparing the members' counters before and after it.
struct EvictionCheck: Sendable {
    private struct Sample: Sendable {
        var counts: [NodeID: Int] = [:]
        /// Why the counter of a member that may evict is missing.
        var failure: Failure?
    }

    private let client: Client
    private let console: Console
    private let before: Sample

    init(_ client: Client, _ console: Console) async {
        before = await Self.sample(client)
        (self.client, self.console) = (client, console)
    }

    /// Describes the evictions since the check began; nil if none is known. Prints a warning if a
    /// counter cannot be read.
    func problem() async -> String? {
        let after = await Self.sample(client)
        // A restart resets a counter, so a lower one also shows evictions.
        for (id, count) in after.counts where count > 0 && count != before.counts[id] {
            return "the cluster evicted keys meanwhile, so some of those written may be gone;"
                + " give the nodes more memory (max-memory)"
        }
        if let failure = after.failure {
            console.printMessage(
                "grepvine: warning: cannot tell whether keys were evicted: \(failure.cause)")
        }
        return nil
    }

    /// Reports evictions after a command that has otherwise succeeded, and returns its exit code.
    func finish(_ code: ExitCode) async -> ExitCode {
        guard code == .success, let reason = await problem() else { return code }
        console.printMessage("grepvine: incomplete: \(reason)")
        return .partial
    }

    private static func sample(_ client: Client) async -> Sample {
        var result = Sample()
        let topology: Topology
        do throws(Failure) {
            topology = try await client.topology()
        } catch {
            result.failure = error
            return result
        }
        guard topology.settings.values["eviction"] != "noeviction" else { return result }
        for member in topology.members {
            // A single node may advertise a loopback address.
            let address: Address? = topology.members.count == 1 ? nil : member.address
            do throws(Failure) {
                result.counts[member.id] = try await client.health(of: address).evictions
            } catch {
                result.failure = error
            }
        }
        return result
    }
}
