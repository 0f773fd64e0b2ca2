import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// Builds the text replies of INFO, CLUSTER INFO and CLUSTER NODES.
enum InfoReport {
    /// Returns the requested INFO sections, or the default sections if none is named.
    ///
    /// - Parameter scope: The keys that the client may see, if those are not all. The report then
    ///   has no figures that depend on other keys.
    static func info(
        _ node: Node, _ commandStats: CommandMonitoring, sections: [String], scope: KeyScope? = nil
    ) -> String {
        var all = [
            ("server", server(node)), ("clients", clients(node)),
            ("memory", (scope == nil ? memory(node) : "") + memoryLimit(node)),
            ("persistence", persistence), ("cpu", cpu(node)),
            ("stats", stats(node, commandStats)), ("replication", replication(node)),
            ("cluster", cluster(node)), ("keyspace", keyspace(node, scope)),
            ("grepvine", grepvine(node) + (scope == nil ? load(node) : "")),
            ("commandstats", commands(node, commandStats)),
        ]
        if scope != nil { all.removeAll { ["cpu", "stats", "commandstats"].contains($0.0) } }
        let wantsAll = sections.contains { ["all", "everything"].contains($0) }
        let wantsDefault = sections.isEmpty || sections.contains("default")
        return all.filter {
            wantsAll || wantsDefault && $0.0 != "commandstats" || sections.contains($0.0)
        }
        .map { "# \(title(of: $0.0))\r\n\($0.1)" }
        .joined(separator: "\r\n")
    }

    /// Capitalises a section name exactly as Redis does, because monitoring tools match on it.
    private static func title(of section: String) -> String {
        section == "cpu" ? "CPU" : section.prefix(1).uppercased() + section.dropFirst()
    }

    private static func lines(_ fields: KeyValuePairs<String, Any>) -> String {
        fields.map { "\($0.key):\($0.value)\r\n" }.joined()
    }

    private static func server(_ node: Node) -> String {
        let uptime = max(0, (node.now.instant - node.started).wholeMilliseconds / 1000)
        let mode = node.configuration.respMode == .cluster ? "cluster" : "standalone"
        return lines([
            "redis_version": ServerVersion.redisVersion, "server_name": "grepvine",
            "grepvine_version": ServerVersion.version,
            "redis_mode": mode, "server_mode": mode, "os": node.metrics.process.operatingSystem,
            "arch_bits": Int.bitWidth, "process_id": node.metrics.process.id,
            "run_id": node.id.redisID, "tcp_port": node.configuration.respPort,
            "server_time_usec": node.now.wall.milliseconds * 1000, "uptime_in_seconds": uptime,
            "uptime_in_days": uptime / 86_400, "config_file": "",
        ])
    }

    private static func clients(_ node: Node) -> String {
        lines([
            "connected_clients": node.metrics.openConnections - node.metrics.peerConnections,
            "maxclients": node.metrics.process.clientLimit, "blocked_clients": node.blockedClients,
            "tracking_clients": node.trackingClientCount,
            "tracking_total_keys": node.trackedKeyCount,
        ])
    }

    private static func memory(_ node: Node) -> String {
        let store = node.store.statistics
        return lines([
            "used_memory": store.allocatedBytes,
            "used_memory_human": humanReadable(store.allocatedBytes),
            "used_memory_rss": node.metrics.residentBytes,
            "used_memory_peak": node.metrics.process.peakResidentBytes,
            "used_memory_peak_human": humanReadable(node.metrics.process.peakResidentBytes),
            "used_memory_dataset": store.liveBytes, "used_memory_dead": store.deadBytes,
            "used_memory_index": store.indexBytes, "used_memory_lua": "0",
            "mem_fragmentation_ratio": ratio(node.metrics.residentBytes, store.allocatedBytes),
            "mem_segments": store.segments, "mem_clients_normal": node.clientMemoryBytes,
            "data_stored_bytes": store.storedBytes, "data_original_bytes": store.originalBytes,
            "compressed_values": store.compression.values,
        ])
    }

    private static func memoryLimit(_ node: Node) -> String {
        lines([
            "maxmemory": node.configuration.limits.maxMemory ?? 0,
            "maxmemory_human": humanReadable(node.configuration.limits.maxMemory ?? 0),
            "maxmemory_policy": node.configuration.limits.eviction.rawValue,
        ])
    }

    private static func ratio(_ resident: Int, _ allocated: Int) -> String {
        "\(Double(resident * 100 / max(1, allocated)) / 100)"
    }

    /// Constant values for the RDB and AOF fields, which do not apply here but which monitoring
    /// tools expect.
    private static let persistence = lines([
        "loading": "0", "rdb_changes_since_last_save": "0", "rdb_bgsave_in_progress": "0",
        "rdb_last_save_time": "0", "rdb_last_bgsave_status": "ok", "rdb_last_bgsave_time_sec": "-1",
        "rdb_current_bgsave_time_sec": "-1", "aof_enabled": "0", "aof_rewrite_in_progress": "0",
        "aof_rewrite_scheduled": "0", "aof_last_rewrite_time_sec": "-1",
        "aof_current_rewrite_time_sec": "-1", "aof_last_bgrewrite_status": "ok",
        "aof_last_write_status": "ok",
    ])

    /// Constant values for the replication fields, because no node is a Redis-style replica of
    /// another.
    private static func replication(_ node: Node) -> String {
        lines([
            "role": "master", "connected_slaves": "0", "master_failover_state": "no-failover",
            "master_replid": node.id.redisID, "master_repl_offset": "0",
            "repl_backlog_active": "0", "repl_backlog_size": "0",
            "repl_backlog_first_byte_offset": "0", "repl_backlog_histlen": "0",
        ])
    }

    /// Formats a size like Redis's `*_human` fields, for example `1.50M`.
    private static func humanReadable(_ bytes: Int) -> String {
        var size = Double(bytes)
        var unit = 0
        while size >= 1024, unit < 4 {
            size /= 1024
            unit += 1
        }
        guard unit > 0 else { return "\(bytes)B" }
        let number = Int64((size * 100).rounded()).fixedPoint(decimals: 2)
        return number + ["K", "M", "G", "T"][unit - 1]
    }

    /// Returns the counters of INFO's stats section since the node started. CONFIG RESETSTAT saves
    /// them as a baseline.
    static func counters(_ node: Node) -> [String: UInt64] {
        let metrics = node.metrics
        let store = node.store.statistics
        return [
            "connections": metrics.connections, "commands": metrics.requests,
            "input": metrics.process.bytesReceived, "output": metrics.process.bytesSent,
            "rejected": metrics.connectionsRejected, "expired": UInt64(store.expiredKeys),
            "evicted": UInt64(store.evictions.total), "hits": metrics.reads.hits,
            "misses": metrics.reads.misses, "evictedClients": metrics.evictedClients,
        ]
    }

    private static func stats(_ node: Node, _ commandStats: CommandMonitoring) -> String {
        let metrics = node.metrics
        let counters = counters(node)
        func count(_ name: String) -> String {
            String((counters[name] ?? 0) - (commandStats.countersAtReset[name] ?? 0))
        }
        return lines([
            "total_connections_received": count("connections"),
            "total_commands_processed": count("commands"),
            "instantaneous_ops_per_sec": metrics.process.requestsPerSecond,
            "total_net_input_bytes": count("input"), "total_net_output_bytes": count("output"),
            "instantaneous_input_kbps": kilobytes(metrics.process.receivedPerSecond),
            "instantaneous_output_kbps": kilobytes(metrics.process.sentPerSecond),
            "rejected_connections": count("rejected"), "expired_keys": count("expired"),
            "evicted_keys": count("evicted"), "keyspace_hits": count("hits"),
            "keyspace_misses": count("misses"), "evicted_clients": count("evictedClients"),
            "recent_hit_ratio": fraction(node.recentReads.hitRatio),
            "recent_evicted_miss_ratio": fraction(node.recentReads.evictedMissRatio),
            "pubsub_channels": node.pubSub.subscriptions.channelCount,
            "pubsub_patterns": node.pubSub.subscriptions.patternCount, "sync_full": "0",
            "sync_partial_ok": "0", "sync_partial_err": "0", "latest_fork_usec": "0",
            "migrate_cached_sockets": "0",
        ])
    }

    /// Formats an undefined ratio as zero, like Redis, because monitoring tools expect a number.
    private static func fraction(_ ratio: Double) -> String {
        (Int64(exactly: (ratio * 10_000).rounded()) ?? 0).fixedPoint(decimals: 4)
    }

    private static func kilobytes(_ bytes: UInt64) -> String {
        "\(Double(bytes * 100 / 1024) / 100)"
    }

    private static func cpu(_ node: Node) -> String {
        let process = node.metrics.process
        return lines([
            "used_cpu_sys": "\(process.systemSeconds)", "used_cpu_user": "\(process.userSeconds)",
            "used_cpu_sys_children": "0.0", "used_cpu_user_children": "0.0",
        ])
    }

    /// Builds the commandstats section. `usec` is the time from reading the commands to writing
    /// their replies, not CPU time.
    private static func commands(_ node: Node, _ commandStats: CommandMonitoring) -> String {
        var text = ""
        for spec in RESPCommandSpec.table {
            let (calls, latency) = commandStats.usage(of: spec.number, node)
            guard calls > 0 else { continue }
            let mean = Double(latency.sum / 10 / Int128(calls)) / 100
            text +=
                "cmdstat_\(spec.name):calls=\(calls),usec=\(latency.sum / 1000),"
                + "usec_per_call=\(mean),rejected_calls=0,failed_calls=0\r\n"
        }
        return text
    }

    private static func cluster(_ node: Node) -> String {
        "cluster_enabled:\(node.configuration.respMode == .cluster ? 1 : 0)\r\n"
    }

    /// Lists the databases that have keys. Those that `scope` covers only in part are left out.
    private static func keyspace(_ node: Node, _ scope: KeyScope?) -> String {
        var databases = node.reportedDatabaseSizes
        if let scope {
            databases = databases.filter { scope.covers(DatabaseSet(database: $0.key)) }
        }
        return databases.filter { $0.value.keys > 0 }.sorted { $0.key < $1.key }
            .map { "db\($0):keys=\($1.keys),expires=\($1.expiring),avg_ttl=0\r\n" }.joined()
    }

    private static func grepvine(_ node: Node) -> String {
        lines([
            "node_id": "\(node.id)", "node_name": node.configuration.name,
            "cluster_name": node.configuration.cluster, "epoch": node.topology?.epoch ?? 0,
            "members": node.topology?.members.count ?? 0,
            "protocol": ProtocolVersion.betweenNodes.upperBound,
            "read_consistency": node.configuration.readConsistency.rawValue,
            "write_consistency": node.configuration.writeConsistency.rawValue,
            "recovering_partitions": node.recoveringPartitionCount,
        ])
    }

    private static func load(_ node: Node) -> String {
        lines([
            "tombstones": node.store.statistics.tombstones, "overloaded": node.metrics.overloaded,
        ])
    }

    /// Builds the reply to CLUSTER INFO. The state is `ok` if every slot has enough reachable
    /// replicas for reads and writes.
    static func clusterInfo(_ node: Node) -> String {
        let view = RedisClusterView(node)
        let masters = Set(view.ranges.compactMap(\.master)).count
        let served = Partition.all.count { node.isServed($0) } * Int(Partition.slots)
        let epoch = node.topology?.epoch ?? 0
        return lines([
            "cluster_enabled": "1", "cluster_state": served == Slot.count ? "ok" : "fail",
            "cluster_slots_assigned": view.ranges.isEmpty ? 0 : Slot.count,
            "cluster_slots_ok": served, "cluster_slots_pfail": "0",
            "cluster_slots_fail": view.ranges.isEmpty ? 0 : Slot.count - served,
            "cluster_known_nodes": view.endpoints.count, "cluster_size": masters,
            "cluster_current_epoch": epoch, "cluster_my_epoch": epoch,
        ])
    }

    /// Builds the reply to CLUSTER NODES: one line per member, with the slots that it is the master
    /// of.
    static func clusterNodes(_ node: Node, reachedAt host: String?) -> String {
        guard let topology = node.topology else { return "" }
        let view = RedisClusterView(node, reachedAt: host)
        // Clients expect a line with the flag `myself`, also from a node that has left.
        var own = ""
        if topology.member(node.id) == nil {
            let (address, port) = node.ownEndpoint
            own =
                "\(node.id.redisID) \(address.host):\(port)@\(address.port) myself,master - 0 0"
                + " \(topology.epoch) connected\n"
        }
        let members = topology.members.enumerated().map { index, member in
            let (address, respPort, availability) = view.endpoints[index]
            let isDown = availability == .unavailable
            let flags = member.id == node.id ? "myself,master" : isDown ? "master,fail" : "master"
            let slots = view.ranges(of: index).map { range in
                range.first == range.last
                    ? " \(range.first.number)" : " \(range.first.number)-\(range.last.number)"
            }
            return "\(member.id.redisID) \(address.host):\(respPort)@\(address.port) \(flags)"
                + " - 0 0 \(topology.epoch) \(isDown ? "disconnected" : "connected")"
                + slots.joined() + "\n"
        }
        return members.joined() + own
    }
}
