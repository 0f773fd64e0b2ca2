import GrepvineDistCore
import GrepvineEngine

/// Checks that near caches are never too stale (rule N1), and that they are useful once the cluster
/// is calm.
extension Simulator {
    /// Looks up every key, checks each hit, and returns the keys that missed.
    @discardableResult
    func checkHits(of client: SimulatedNearCache) -> [Key] {
        var missed: [Key] = []
        for key in workloadKeys {
            guard let hit = client.lookup(key, at: instant) else {
                missed.append(key)
                continue
            }
            guard let fault = fault(of: hit, key, in: client) else { continue }
            violations.append("the near cache of c\(client.client) returned \(fault) (N1)")
            log { violations[violations.count - 1] }
            client.cache.complete(.writes(key), response: nil)
        }
        return missed
    }

    private var isClusterTimeLagging: Bool {
        machinesInService.contains { machine in
            guard let process = machine.process, process.node.knowsClusterTime else { return false }
            return process.node.wall(at: clocks(of: machine)) + checker.skew < wall
        }
    }

    private func fault(of hit: Entry?, _ key: Key, in client: SimulatedNearCache) -> String? {
        if blackouts > 0, isClusterTimeLagging { nearCacheChecker.timeLaggedAt = instant }
        let floor = nearCacheChecker.floor(
            of: key, for: client.client, maxStaleness: client.maxStaleness, at: instant)
        if let expiry = hit?.expiry, expiry + checker.skew < wall,
            expiry + checker.skew < expiryCheckTime,
            nearCacheChecker.timeLaggedAt.map({ instant - $0 > client.maxStaleness }) ?? true
        {
            return "a value of \(key) that expired at \(expiry.milliseconds)"
        }
        if let hit, hit.version >= floor.version {
            nearCacheChecker.observe(hit.version, of: key, by: client.client)
            return nil
        }
        if hit == nil, checker.mayBeAbsent(key, since: floor.version, at: wall) { return nil }
        let result = "\(hit.map { "\($0.version)" } ?? "no value") for \(key)"
        guard let time = floor.acknowledgedAt else {
            return "\(result), but the client itself has seen \(floor.version)"
        }
        return "\(result), but \(floor.version) was acknowledged"
            + " \((instant - time).wholeMilliseconds) ms ago, and the bound is"
            + " \(client.maxStaleness.wholeMilliseconds) ms"
    }

    /// Fills the near caches, and runs `body`, which must write nothing. The keys that do not
    /// expire must stay cached meanwhile, and a write must then invalidate one of them promptly.
    func withCalmNearCaches(_ body: () -> Void) {
        guard !nearCaches.isEmpty else { return body() }
        for _ in 0..<3 {
            for client in nearCaches {
                repeatOverduePolls(of: client)
                for key in checkHits(of: client) { fill(key, in: client) }
            }
            run(until: now + Self.second / 5)
        }
        for client in nearCaches where client.fitsAllKeys {
            let missed = checkHits(of: client)
            guard missed.count * 2 > workloadKeys.count else { continue }
            violations.append(
                "the near cache of c\(client.client) lacks \(missed) after the faults")
        }
        let cached = nearCaches.map(lastingKeys)
        body()
        for (client, keys) in zip(nearCaches, cached) {
            let name = "the near cache of c\(client.client)"
            let lost = checkHits(of: client).filter(keys.contains)
            if !lost.isEmpty { violations.append("\(name) lost the unchanged keys \(lost)") }
            count("unchanged key kept in a near cache", times: keys.count - lost.count)
        }
        if let key = cached.joined().first { checkPromptInvalidation(of: key) }
        for statistics in nearCaches.map(\.cache.statistics) {
            count("near cache hit", times: statistics.hits)
            count("near cache invalidation", times: statistics.invalidations)
            count("near cache eviction", times: statistics.evictions)
            count("unconfirmed key in a near cache", times: statistics.unconfirmedMisses)
        }
    }

    /// The cached keys that have no expiry.
    private func lastingKeys(of client: SimulatedNearCache) -> [Key] {
        workloadKeys.filter { key in
            client.lookup(key, at: instant).map { $0?.expiry == nil } ?? false
        }
    }

    private func checkPromptInvalidation(of key: Key) {
        let before = acknowledgedWrites[key]?.version
        let write = HistoryChecker.Kind.set(value: Array("\(key) changed".utf8), expiry: nil)
        call(.init(write, key, .all), of: nearCaches.count, at: random.pick(machinesInService))
        run(until: now + Self.second / 20)
        guard acknowledgedWrites[key]?.version != before else { return }
        for client in nearCaches where client.lookup(key, at: instant) != nil {
            violations.append("the near cache of c\(client.client) kept \(key) 50 ms after a write")
        }
    }
}
