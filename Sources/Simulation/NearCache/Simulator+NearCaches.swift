import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// Drives the clients' near caches as the Swift client's event loop does.
extension Simulator {
    /// Gives a near cache to the first two clients. The first may also coordinate its own writes.
    func beginNearCaches() {
        guard plan.hasNearCaches else { return }
        for client in 0..<2 {
            nearCaches.append(SimulatedNearCache(client: client, machines: plan.nodes, &random))
            queue.add(.nearCache(.turn(client: client)), at: now)
        }
    }

    func dispatch(_ event: NearCacheEvent) {
        switch event {
        case .turn(let client): takeTurn(nearCaches[client])
        case .request(let request, let number, let link): serve(request, number, on: link)
        case .response(_, _, _, let link) where nearCaches[link.client].backlog != nil,
            .reset(let link) where nearCaches[link.client].backlog != nil:
            nearCaches[link.client].backlog?.append(event)
        case .response(let response, let number, let time, let link):
            if link.isOpen { receive(response, number, at: time, on: link) }
        case .reset(let link): close(link)
        }
    }

    /// Passes the end of an ordinary call to the checker and to its client's near cache.
    ///
    /// - Parameter response: Nil if the call was abandoned.
    func completeInNearCaches(_ call: ClientCall, _ response: Response?) {
        guard !nearCaches.isEmpty, let request = call.request,
            let effect = NearCacheEffect(request), let key = effect.key
        else { return }
        if let version = response.flatMap(request.acknowledgedVersion) {
            nearCacheChecker.acknowledge(version, of: key, by: call.client, at: instant)
        } else if case .get(_, let level, _) = request, level != .one,
            case .entry(let entry?) = response
        {
            nearCacheChecker.observe(entry.version, of: key, by: call.client)
        }
        guard call.client < nearCaches.count, plantedBug != .cachedOwnWrites || request.isRead
        else { return }
        nearCaches[call.client].cache.complete(effect, response: response)
    }

    /// Reads a key that has missed, from its owner or the client's proxy.
    func fill(_ key: Key, in client: SimulatedNearCache) {
        guard client.cache.wantsFill(of: key, at: instant), let link = link(for: key, of: client)
        else { return }
        client.lastRequest += 1
        let number = client.lastRequest
        // The linearizability check leaves out reads at ONE, and would be slow with so many more.
        let read = HistoryChecker.Operation(.get, key, .one, usesMinVersion: true)
        link.reads[number] = (key, checker.invoke(read, at: expiryCheckTime))
        client.cache.beginFill(
            of: key, atLeast: nil, request: number, on: link.session, at: instant)
        log { "c\(client.client) tracks \(key) at n\(link.machine)" }
        transmit(.request(.trackedGet(key), number: number, link), on: link)
    }

    /// Repeats the polls whose request or response may have been lost.
    func repeatOverduePolls(of client: SimulatedNearCache) {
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

    var instant: Instant { Instant(nanoseconds: now) }

    private var plantedBug: NodeConfiguration.PlantedBug? { machines[0].configuration.plantedBug }

    /// After a pause the lookups come first, because a caller can run before the event loop does.
    private func takeTurn(_ client: SimulatedNearCache) {
        let missed = checkHits(of: client)
        let backlog = client.backlog ?? []
        client.backlog = nil
        for event in backlog { dispatch(event) }
        guard areClientsEnabled else { return }
        for _ in 0..<min(2, missed.count) { fill(random.pick(missed), in: client) }
        repeatOverduePolls(of: client)
        var delay = Int64.random(in: 1...60, using: &random) * 1_000_000
        if areFaultsEnabled, random.oneIn(150) {
            log { "c\(client.client) is paused" }
            count("pause of a near cache")
            (client.backlog, delay) = ([], delay * 50)
        } else if areFaultsEnabled, random.oneIn(150), !client.links.isEmpty {
            close(random.pick(client.links))
        }
        queue.add(.nearCache(.turn(client: client.client)), at: now + delay)
    }

    private func link(for key: Key, of client: SimulatedNearCache) -> SimulatedTrackingLink? {
        if client.usesProxy, let link = client.links.first { return link }
        var candidates = machines.filter { $0.process != nil }
        // The topology of any node, which may be stale.
        if !client.usesProxy,
            let topology = candidates.randomElement(using: &random)?.process?.node.topology
        {
            let owners = topology.owners(of: Partition(of: key)).compactMap(machine(of:))
            candidates = owners.filter { $0.process != nil }
        }
        guard let machine = candidates.randomElement(using: &random) else { return nil }
        if let link = client.links.first(where: { $0.machine == machine.index }) { return link }
        lastSessionID += 1
        let link = SimulatedTrackingLink(
            client: client.client, session: lastSessionID, machine: machine.index,
            boot: machine.boot)
        trackingLinks[link.session] = link
        client.links.append(link)
        return link
    }

    private func serve(_ request: Request?, _ number: UInt64, on link: SimulatedTrackingLink) {
        let machine = machines[link.machine]
        guard machine.boot == link.boot, machine.process != nil else {
            return transmit(.reset(link), on: link)
        }
        let id = RequestID(session: link.session, number: number)
        drive(link.machine) { node, moment in
            guard let request else { return node.handle(.sessionClosed(id.session), at: moment) }
            node.handle(.request(request, id, deadline: nil), at: moment)
        }
    }

    private func receive(
        _ response: Response, _ number: UInt64, at time: WallTime, on link: SimulatedTrackingLink
    ) {
        if link.poll.request == number { return apply(response, from: link) }
        guard let (key, call) = link.reads.removeValue(forKey: number) else { return }
        let client = nearCaches[link.client]
        log { "c\(link.client) \(key) from n\(link.machine) ← \(Self.summary(response))" }
        client.cache.endFill(of: key, request: number, response: response, clusterTime: time)
        client.cache.complete(.reads(key), response: response)
        switch response {
        case .tracked(let entry), .entry(let entry):
            checker.checkRead(call, found: entry, at: wall)
            nearCacheChecker.observe(entry?.version ?? .zero, of: key, by: link.client)
        default: break
        }
        if case .tracked = response, link.poll.request == nil { poll(on: link) }
    }

    private func apply(_ response: Response, from link: SimulatedTrackingLink) {
        var update = link.poll.end(response, at: instant)
        log {
            "c\(link.client) from n\(link.machine): drop"
                + " \(update.dropsAll ? "all" : "\(update.keys)"),"
                + " current \((instant - update.currentAt).wholeMilliseconds) ms ago"
        }
        switch plantedBug {
        case .lostInvalidations where areFaultsEnabled: update.keys = []
        case .confirmationsOnArrival: update.currentAt = instant
        case .needlessInvalidations: update.dropsAll = true
        default: break
        }
        nearCaches[link.client].cache.apply(update, from: link.session)
        if case .invalidations = response { poll(on: link) }
    }

    private func poll(on link: SimulatedTrackingLink) {
        nearCaches[link.client].lastRequest += 1
        let number = nearCaches[link.client].lastRequest
        let request = link.poll.begin(request: number, at: instant)
        transmit(.request(request, number: number, link), on: link)
    }

    private func close(_ link: SimulatedTrackingLink) {
        guard link.isOpen else { return }
        log { "c\(link.client) disconnects from n\(link.machine)" }
        link.isOpen = false
        nearCaches[link.client].links.removeAll { $0 === link }
        nearCaches[link.client].cache.disconnect(link.session)
        queue.add(.nearCache(.request(nil, number: 0, link)), at: max(now, link.lastArrival) + 1)
    }

    private func transmit(_ event: NearCacheEvent, on link: SimulatedTrackingLink) {
        let home = nearCaches[link.client].home
        let (source, target) = event.machine == nil ? (link.machine, home) : (home, link.machine)
        guard link.isOpen, let copy = network.copies(from: source, to: target).first else { return }
        link.lastArrival = max(now + copy.delay, link.lastArrival + 1)
        queue.add(.nearCache(event), at: link.lastArrival)
    }
}
