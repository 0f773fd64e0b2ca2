import Grepvine
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineReports
import GrepvineTools

/// An estimate of the data that nodes evict because a cluster setting changes.
enum EvictionForecast {
    /// Returns the most bytes that one of the members that answer would evict.
    static func bytes(setting name: String, to value: String, _ client: GrepvineClient) async throws
        -> Int
    {
        let canonical = ClusterSetting.all.first { $0.name == name }?.validated(value)
        // The policy deletes spilled values.
        if name == "eviction", canonical == "s3fifo" {
            guard try await client.topology().settings.values[name] != canonical else { return 0 }
            return try await ClusterHealth.query(client).nodes.compactMap(\.health?.excessBytes)
                .max() ?? 0
        }
        let range = name == "replicas" ? ClusterSetting.replicasRange : ClusterSetting.weightRange
        guard name == "replicas" || name.hasPrefix("weight."), let number = Int(value),
            range.contains(number)
        else { return 0 }
        // Without eviction, the cluster refuses a rebalance for which it has no space.
        let topology = try await client.topology()
        guard topology.settings.values["eviction"] ?? "noeviction" != "noeviction" else { return 0 }
        var weights: [String: Int] = [:]
        for member in topology.members { weights[member.weightSetting] = Int(member.weight) }
        let before = shares(of: weights, replicas: Int(topology.replicas))
        if weights[name] != nil { weights[name] = number }
        let after = shares(
            of: weights, replicas: name == "replicas" ? number : Int(topology.replicas))
        var excess = 0.0
        for node in try await ClusterHealth.query(client).nodes {
            guard let health = node.health, let start = health.evictionStart,
                let member = topology.members.first(where: { $0.id == node.member.id }),
                let old = before[member.weightSetting], let new = after[member.weightSetting],
                new > old * 1.001
            else { continue }
            let needed: Double = Double(health.memory) * new / old
            let evictable: Double = Double(health.evictableBytes) * new / old
            excess = max(excess, min(evictable, needed - Double(start)))
        }
        return Int(exactly: excess.rounded()) ?? .max
    }

    /// Returns the fraction of all keys that each process stores, ignoring zones.
    static func shares(of weights: [String: Int], replicas: Int) -> [String: Double] {
        var copies = Double(replicas)
        var total = weights.values.reduce(0, +)
        var shares: [String: Double] = [:]
        for (name, weight) in weights.sorted(by: { $0.value > $1.value }) {
            let share: Double = min(1, copies * Double(weight) / Double(total))
            shares[name] = share
            copies -= share
            total -= weight
        }
        return shares
    }
}

extension Member {
    /// The name of the member's weight in `config set`.
    var weightSetting: String { "weight." + (process.isEmpty ? name : process) }
}
