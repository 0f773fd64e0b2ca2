package import Grepvine
package import GrepvineDistCore
package import GrepvineReports

extension Command {
    package static let status = Command(
        "status", summary: "Check the health of the cluster.",
        details: [
            "Queries every member. Exit code 1 means that the cluster is unhealthy; the"
                + " first lines of the output list the problems.",
            "A cluster is healthy when all members are alive and responding, have recovered"
                + " their partitions, can accept writes, and report no other problem. Such"
                + " problems include missed writes that a member has yet to fetch, unequal memory"
                + " limits, outdated cluster settings, an expired certificate, and a second"
                + " cluster with the same name.",
            "Each partition must also have as many replicas as the members can hold, so the"
                + " cluster is unhealthy until a removal has restored them. A rebalance that only"
                + " moves replicas, a node that waits to join and other warnings do not change the"
                + " exit code.",
        ]
    ) { invocation in
        let health = try await invocation.cluster.use { client in
            do throws(GrepvineError) {
                return try await ClusterHealth.query(client)
            } catch {
                guard error.code == .notReady else { throw error }
                return ClusterHealth(problems: [error.message])
            }
        }
        invocation.print(health.text(invocation.layout), json: health.json)
        return health.isHealthy ? .success : .negative
    }
}

extension ClusterHealth {
    /// - Parameter timeout: The limit for each request to a member; nil for the client's own.
    package static func query(_ client: GrepvineClient, timeout: Duration? = nil)
        async throws(GrepvineError) -> ClusterHealth
    {
        let memberList = try await MemberList.fetch(client)
        let nodes = await withTaskGroup(of: (Int, MemberHealth).self) { group in
            for (index, member) in memberList.members.enumerated() {
                let address = memberList.address(of: member)
                group.addTask { (index, await query(member, at: address, client, timeout)) }
            }
            var nodes: [(Int, MemberHealth)] = []
            for await node in group { nodes.append(node) }
            return nodes.sorted { $0.0 < $1.0 }.map(\.1)
        }
        // A caller who may not ask learns that, instead of being told that all nodes have failed.
        if nodes.allSatisfy({ $0.health == nil }) {
            do { _ = try await client.health() } catch {
                if error.code == .permissionDenied { throw error }
            }
        }
        return ClusterHealth(memberList, nodes)
    }

    private static func query(
        _ member: MemberStatus, at address: GrepvineAddress?, _ client: GrepvineClient,
        _ timeout: Duration?
    ) async
        -> MemberHealth
    {
        var node = MemberHealth(member: member)
        guard node.isWorthAsking else { return node }
        do throws(GrepvineError) {
            node.health = try await client.health(of: address, timeout: timeout)
            node.repair = try await client.repair(of: address, timeout: timeout)
            node.settings = try await client.settings(of: address, timeout: timeout)
        } catch {
            // Only administrators may read the settings.
            if error.code != .permissionDenied || node.repair == nil {
                node.failure = error.message
            }
        }
        return node
    }
}
