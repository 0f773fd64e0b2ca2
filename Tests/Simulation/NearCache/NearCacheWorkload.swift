import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// The clients' near caches, driven as the Swift client's event loop drives them.
final class NearCacheWorkload {
    private unowned let simulator: Simulator
    /// The near caches of the first clients, by client number.
    private var clients: [SimulatedNearCache] = []
    /// The connections of the near caches, including closed ones, by session.
    private(set) var links: [UInt64: SimulatedTrackingLink] = [:]
    private var checker = NearCacheChecker()

    init(_ simulator: Simulator) { self.simulator = simulator }

    private var instant: Instant { Instant(nanoseconds: simulator.now) }

    /// Gives a near cache to the first two clients. The first may also coordinate its own writes.
    func begin() {
        guard simulator.plan.hasNearCaches else { return }
        for client in 0..<2 {
            clients.append(
                SimulatedNearCache(
                    client: client, machines: simulator.plan.nodes, &simulator.random))
            simulator.queue.add(.nearCache(.turn(client: client)), at: simulator.now)
        }
    }

    func dispatch(_ event: NearCacheEvent) {
        switch event {
        case .turn(let client): takeTurn(clients[client])
        case .request(let request, let number, let link): serve(request, number, on: link)
        case .response(_, _, _, let link) where clients[link.client].backlog != nil,
            .reset(let link) where clients[link.client].backlog != nil:
            clients[link.client].backlog?.append(event)
        case .response(let response, let number, let time, let link):
            if link.isOpen { receive(response, number, at: time, on: link) }
        case .reset(let link): close(link)
        }
    }

    /// Passes the end of an ordinary call to the checker and to its client's near cache.
    ///
    /// - Parameter response: Nil if the call was abandoned.
    func complete(_ call: ClientCall, _ response: Response?) {
        guard !clients.isEmpty, let request = call.request,
            let effect = NearCacheEffect(request), let key = effect.key
        else { return }
        if let version = response.flatMap(request.acknowledgedVersion) {
            checker.acknowledge(version, of: key, by: call.client, at: instant)
        } else if case .get(_, let level, _, _) = request, level != .one,
            case .entry(let entry?) = response
        {
            checker.observe(entry.version, of: key, by: call.client)
        }
        guard call.client < clients.count,
            !plantedBugs.contains(.cachedOwnWrites) || request.isReadOnly
        else { return }
        clients[call.client].cache.complete(effect, response: response)
    }

    /// Reads a key that has missed, from its owner or the client's proxy.
    private func fill(_ key: GrepvineKey, in client: SimulatedNearCache) {
        guard client.cache.wantsFill(of: key, at: instant), let link = link(for: key, of: client)
        else { return }
        client.lastRequest += 1
        let number = client.lastRequest
        // The linearizability check leaves out reads at ONE, and would be slow with so many more.
        let read = HistoryChecker.Operation(.get, key, .one, usesMinVersion: true)
        link.reads[number] = (key, simulator.checker.invoke(read, at: simulator.expiryCheckTime))
        client.cache.beginFill(
            of: key, atLeast: nil, request: number, on: link.session, at: instant)
        simulator.log { "c\(client.client) tracks \(key) at n\(link.machine)" }
        transmit(.request(.trackedGet(key), number: number, link), on: link)
    }

    /// Repeats the polls whose request or response may have been lost.
    private func repeatOverduePolls(of client: SimulatedNearCache) {
        for link in client.links
        where link.poll.request != nil && link.poll.sentAt + .milliseconds(700) < instant {
            poll(on: link)
        }
    }

    /// Sends a node's response on a near cache's connection.
    func reply(
        _ response: Response, _ number: UInt64, on link: SimulatedTrackingLink,
        from process: SimulatedProcess
    ) {
        let time = process.node.context.clockForClients.wall
        transmit(.response(response, number: number, time, link), on: link)
    }

    private var plantedBugs: PlantedBugs { simulator.machines[0].configuration.plantedBugs }

    /// After a pause the lookups come first, because a caller can run before the event loop does.
    private func takeTurn(_ client: SimulatedNearCache) {
        let missed = checkHits(of: client)
        let backlog = client.backlog ?? []
        client.backlog = nil
        for event in backlog { dispatch(event) }
        guard simulator.areClientsEnabled else { return }
        for _ in 0..<min(2, missed.count) { fill(simulator.random.pick(missed), in: client) }
        repeatOverduePolls(of: client)
        var delay = Int64.random(in: 1...60, using: &simulator.random) * 1_000_000
        if simulator.areFaultsEnabled, simulator.random.oneIn(150) {
            simulator.log { "c\(client.client) is paused" }
            simulator.count("pause of a near cache")
            client.backlog = []
            delay *= 50
        } else if simulator.areFaultsEnabled, simulator.random.oneIn(150), !client.links.isEmpty {
            close(simulator.random.pick(client.links))
        }
        simulator.queue.add(.nearCache(.turn(client: client.client)), at: simulator.now + delay)
    }

    private func link(for key: GrepvineKey, of client: SimulatedNearCache) -> SimulatedTrackingLink?
    {
        if client.usesProxy, let link = client.links.first { return link }
        var candidates = simulator.machines.filter { $0.process != nil }
        // The topology of any node, which may be stale.
        if !client.usesProxy,
            let topology = candidates.randomElement(using: &simulator.random)?.process?.node
                .topology
        {
            let owners = topology.owners(of: Partition(of: key)).compactMap(simulator.machine(of:))
            candidates = owners.filter { $0.process != nil }
        }
        guard let machine = candidates.randomElement(using: &simulator.random) else { return nil }
        if let link = client.links.first(where: { $0.machine == machine.index }) { return link }
        simulator.lastSessionID += 1
        let link = SimulatedTrackingLink(
            client: client.client, session: simulator.lastSessionID, machine: machine.index,
            boot: machine.boot)
        links[link.session] = link
        client.links.append(link)
        return link
    }

    private func serve(_ request: Request?, _ number: UInt64, on link: SimulatedTrackingLink) {
        let machine = simulator.machines[link.machine]
        guard machine.boot == link.boot, machine.process != nil else {
            return transmit(.reset(link), on: link)
        }
        let id = RequestID(session: link.session, number: number)
        simulator.drive(link.machine) { node, moment in
            guard let request else { return node.handle(.sessionClosed(id.session), at: moment) }
            node.handle(.request(request, id, deadline: nil), at: moment)
        }
    }

    private func receive(
        _ response: Response, _ number: UInt64, at time: GrepvineTime,
        on link: SimulatedTrackingLink
    ) {
        if link.poll.request == number { return apply(response, from: link) }
        guard let (key, call) = link.reads.removeValue(forKey: number) else { return }
        let client = clients[link.client]
        simulator.log {
            "c\(link.client) \(key) from n\(link.machine) ← \(Simulator.summary(response))"
        }
        client.cache.endFill(of: key, request: number, response: response, clusterTime: time)
        client.cache.complete(.reads(key), response: response)
        switch response {
        case .tracked(let entry), .entry(let entry):
            simulator.checker.checkRead(call, found: entry, at: simulator.wall)
            checker.observe(entry?.version ?? .zero, of: key, by: link.client)
        default: break
        }
        if case .tracked = response, link.poll.request == nil { poll(on: link) }
    }

    private func apply(_ response: Response, from link: SimulatedTrackingLink) {
        var update = link.poll.end(response, at: instant)
        simulator.log {
            "c\(link.client) from n\(link.machine): drop"
                + " \(update.dropsAll ? "all" : "\(update.keys)"),"
                + " current \((instant - update.currentAt).wholeMilliseconds) ms ago"
        }
        if plantedBugs.contains(.lostInvalidations), simulator.areFaultsEnabled { update.keys = [] }
        if plantedBugs.contains(.confirmationsOnArrival) { update.currentAt = instant }
        if plantedBugs.contains(.needlessInvalidations) { update.dropsAll = true }
        clients[link.client].cache.apply(update, from: link.session)
        if case .invalidations = response { poll(on: link) }
    }

    private func poll(on link: SimulatedTrackingLink) {
        clients[link.client].lastRequest += 1
        let number = clients[link.client].lastRequest
        let request = link.poll.begin(request: number, at: instant)
        transmit(.request(request, number: number, link), on: link)
    }

    private func close(_ link: SimulatedTrackingLink) {
        guard link.isOpen else { return }
        simulator.log { "c\(link.client) disconnects from n\(link.machine)" }
        link.isOpen = false
        clients[link.client].links.removeAll { $0 === link }
        clients[link.client].cache.disconnect(link.session)
        simulator.queue.add(
            .nearCache(.request(nil, number: 0, link)), at: max(simulator.now, link.lastArrival) + 1
        )
    }

    private func transmit(_ event: NearCacheEvent, on link: SimulatedTrackingLink) {
        let home = clients[link.client].home
        let (source, target) = event.machine == nil ? (link.machine, home) : (home, link.machine)
        guard link.isOpen, let copy = simulator.network.copies(from: source, to: target).first
        else { return }
        link.lastArrival = max(simulator.now + copy.delay, link.lastArrival + 1)
        simulator.queue.add(.nearCache(event), at: link.lastArrival)
    }
}

/// Checks that near caches are never too stale (rule N1), and that they are useful once the cluster
/// is calm.
extension NearCacheWorkload {
    /// Looks up every key, checks each hit, and returns the keys that missed.
    @discardableResult
    private func checkHits(of client: SimulatedNearCache) -> [GrepvineKey] {
        var missed: [GrepvineKey] = []
        for key in simulator.workloadKeys {
            guard let hit = client.lookup(key, at: instant) else {
                missed.append(key)
                continue
            }
            guard let fault = fault(of: hit, key, in: client) else { continue }
            simulator.violations.append(
                "the near cache of c\(client.client) returned \(fault) (N1)")
            simulator.log { simulator.violations[simulator.violations.count - 1] }
            client.cache.complete(.writes(key), response: nil)
        }
        return missed
    }

    private var isClusterTimeLagging: Bool {
        simulator.machinesInService.contains { machine in
            guard var time = machine.process?.node.context.time, time.isKnown else {
                return false
            }
            return time.corrected(simulator.clocks(of: machine)).wall + simulator.checker.skew
                < simulator.wall
        }
    }

    private func fault(of hit: StoredEntry?, _ key: GrepvineKey, in client: SimulatedNearCache)
        -> String?
    {
        if simulator.blackouts > 0, isClusterTimeLagging { checker.timeLaggedAt = instant }
        let floor = checker.floor(
            of: key, for: client.client, maxStaleness: client.maxStaleness, at: instant)
        if let expiry = hit?.expiry, expiry + simulator.checker.skew < simulator.wall,
            expiry + simulator.checker.skew < simulator.expiryCheckTime,
            checker.timeLaggedAt.map({ instant - $0 > client.maxStaleness }) ?? true
        {
            return "a value of \(key) that expired at \(expiry.milliseconds)"
        }
        if let hit, hit.version >= floor.version {
            checker.observe(hit.version, of: key, by: client.client)
            return nil
        }
        if hit == nil, simulator.checker.mayBeAbsent(key, since: floor.version, at: simulator.wall)
        {
            return nil
        }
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
    func check(around body: () -> Void) {
        guard !clients.isEmpty else { return body() }
        for _ in 0..<3 {
            for client in clients {
                repeatOverduePolls(of: client)
                for key in checkHits(of: client) { fill(key, in: client) }
            }
            simulator.run(until: simulator.now + Simulator.second / 5)
        }
        for client in clients where client.fitsAllKeys {
            let missed = checkHits(of: client)
            guard missed.count * 2 > simulator.workloadKeys.count else { continue }
            simulator.violations.append(
                "the near cache of c\(client.client) lacks \(missed) after the faults")
        }
        let cached = clients.map(lastingKeys)
        // Reads can make a full node restore a value, and evict another for it.
        let evictable = clients.map { client in
            simulator.workloadKeys.filter { key in
                simulator.plan.isDisposable && client.lookup(key, at: instant)??.version != nil
            }
        }
        body()
        for (client, (keys, evictable)) in zip(clients, zip(cached, evictable)) {
            let name = "the near cache of c\(client.client)"
            let lost = checkHits(of: client).filter { key in
                keys.contains(key) && !(evictable.contains(key) && simulator.mayBeEvicted(key))
            }
            if !lost.isEmpty {
                simulator.violations.append("\(name) lost the unchanged keys \(lost)")
            }
            simulator.count("unchanged key kept in a near cache", times: keys.count - lost.count)
        }
        if let key = cached.joined().first { checkPromptInvalidation(of: key) }
        for statistics in clients.map(\.cache.statistics) {
            simulator.count("near cache hit", times: statistics.hits)
            simulator.count("near cache invalidation", times: statistics.invalidations)
            simulator.count("near cache eviction", times: statistics.evictions)
            simulator.count("unconfirmed key in a near cache", times: statistics.unconfirmedMisses)
        }
    }

    /// The cached keys that have no expiry. A key that is cached as absent has one while an owner
    /// still stores its value, which that owner may serve until its own clock reaches the expiry.
    private func lastingKeys(of client: SimulatedNearCache) -> [GrepvineKey] {
        simulator.workloadKeys.filter { key in
            guard let hit = client.lookup(key, at: instant) else { return false }
            if let hit { return hit.expiry == nil }
            return !simulator.machinesInService.contains { machine in
                guard let record = machine.process?.node.store.find(key) else { return false }
                return record.kind == .value && record.expiry != nil
            }
        }
    }

    private func checkPromptInvalidation(of key: GrepvineKey) {
        let before = simulator.acknowledgedWrites[key]?.version
        let write = HistoryChecker.Kind.set(value: Array("\(key) changed".utf8), expiry: nil)
        simulator.call(
            .init(write, key, .all), of: clients.count,
            at: simulator.random.pick(simulator.machinesInService))
        simulator.run(until: simulator.now + Simulator.second / 20)
        guard simulator.acknowledgedWrites[key]?.version != before else { return }
        for client in clients where client.lookup(key, at: instant) != nil {
            simulator.violations.append(
                "the near cache of c\(client.client) kept \(key) 50 ms after a write")
        }
    }
}
