import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// Drives the followers: they poll, pause, disconnect, and resume at other nodes.
extension Simulator {
    func beginFollowers() {
        guard plan.hasFollowers else { return }
        for number in 0..<2 {
            let delay = random.oneIn(2) ? 0 : Int64.random(in: 0...4 * Self.second, using: &random)
            add(.random(number: number, workload: workload, &random), after: delay)
        }
    }

    /// Adds a follower that connects after `delay` nanoseconds.
    func add(_ follower: SimulatedFollower, after delay: Int64) {
        log { "\(follower.name) has \(follower.query)" }
        followers.append(follower)
        queue.add(.follower(.connect(follower: follower.number)), at: now + delay)
    }

    /// Disconnects all followers until `resumeFollowers`. They keep their cursors.
    func suspendFollowers() {
        for follower in followers {
            (follower.isEnabled, follower.nextAbsenceAt) = (false, nil)
            disconnect(follower, for: 0)
        }
    }

    func resumeFollowers() {
        for follower in followers {
            follower.isEnabled = true
            connect(follower)
        }
    }

    func dispatch(_ event: FollowerEvent) {
        switch event {
        case .connect(let follower): connect(followers[follower])
        case .poll(let connection):
            guard isOpen(connection), let stream = connection.stream else { return }
            send(.changesNext(stream: stream), on: connection)
        case .request(let request, let number, let connection):
            let id = RequestID(session: connection.session, number: number)
            drive(connection.machine, boot: connection.boot) { node, moment in
                let event = request.map { NodeEvent.request($0, id, deadline: nil) }
                node.handle(event ?? .sessionClosed(id.session), at: moment)
            }
        case .response(let response, let number, let connection):
            if isOpen(connection) { receive(response, number, on: connection) }
        case .timeout(let connection):
            guard isOpen(connection) else { return }
            let deadline = (connection.waitingSince ?? now) + clientTimeout
            guard deadline <= now else { return queue.add(.follower(event), at: deadline) }
            count("timeout of a follower")
            disconnect(followers[connection.follower], for: 0)
        }
    }

    /// Breaks the followers' connections to a node that has crashed or stopped.
    func disconnectFollowers(from machine: Int) {
        for follower in followers {
            follower.machinesWithoutHistory.insert(machine)
            if follower.connection?.machine == machine { disconnect(follower, for: 1_000_000) }
        }
    }

    private func isOpen(_ connection: FollowerConnection) -> Bool {
        followers[connection.follower].connection === connection
    }

    private func connect(_ follower: SimulatedFollower) {
        guard follower.isEnabled, follower.connection == nil else { return }
        let running = machines.filter { $0.process != nil }
        guard let machine = running.randomElement(using: &random) else {
            return queue.add(.follower(.connect(follower: follower.number)), at: now + Self.second)
        }
        lastSessionID += 1
        let connection = FollowerConnection(
            follower: follower.number, session: lastSessionID, to: machine,
            isExposedToFaults: !isFinalPhase)
        (follower.connection, followerConnections[connection.session]) = (connection, connection)
        connection.earlierWrites = acknowledgedWrites
        var query = follower.query
        if let cursor = follower.cursor {
            query.start = .cursor(cursor)
            count("resumption of a follower")
        } else {
            (follower.copy, connection.isListing) = (FollowerCopy(), query.start == .existing)
            follower.machinesWithoutHistory = Set(
                machinesInService.filter { !$0.isRecovered }.map(\.index))
        }
        if follower.nextAbsenceAt != nil { scheduleAbsence(of: follower, after: 0) }
        log {
            let start = follower.cursor == nil ? "\(query.start)" : "its cursor"
            return "\(follower.name) opens a stream at \(machine.name) from \(start)"
        }
        send(.changes(query), on: connection)
        queue.add(.follower(.timeout(connection)), at: now + clientTimeout)
    }

    private func send(_ request: Request, on connection: FollowerConnection) {
        connection.requestCount += 1
        connection.waitingSince = now
        let event = FollowerEvent.request(request, number: connection.requestCount, connection)
        queue.add(.follower(event), at: now + clientLatency())
    }

    /// Closes the follower's connection, and opens another after `delay` nanoseconds.
    private func disconnect(_ follower: SimulatedFollower, for delay: Int64) {
        guard let connection = follower.connection.take() else { return }
        log { "\(follower.name) disconnects from n\(connection.machine)" }
        // The end of the connection arrives after every request that was sent on it.
        queue.add(.follower(.request(nil, number: 0, connection)), at: now + 1_000_000)
        queue.add(.follower(.connect(follower: follower.number)), at: now + delay)
    }

    private func receive(_ response: Response, _ number: UInt64, on connection: FollowerConnection)
    {
        let follower = followers[connection.follower]
        guard number == connection.requestCount, connection.waitingSince.take() != nil else {
            return reportViolation(by: follower, "got a second response to request \(number)")
        }
        guard case .changes(let batch) = response else {
            log { "\(follower.name) ← \(Self.summary(response))" }
            count("failed request of a follower")
            if case .failure(let failure) = response, !connection.isExposedToFaults {
                reportViolation(by: follower, "failed in a healthy cluster: \(failure)")
            }
            return disconnect(follower, for: Self.second / 5)
        }
        var delay = Int64.random(in: 0...follower.maxThinkTime, using: &random)
        var disconnects = false
        if let time = follower.nextAbsenceAt, time <= now {
            delay = Int64.random(in: 0...follower.maxAbsence, using: &random)
            scheduleAbsence(of: follower, after: delay)
            disconnects = !random.oneIn(3)
            // The connection may also break before the batch has arrived.
            if disconnects, random.oneIn(2) { return disconnect(follower, for: delay) }
        }
        guard apply(batch, on: connection) else {
            (follower.cursor, follower.query.start) = (nil, .existing)
            return disconnect(follower, for: Self.second / 5)
        }
        guard !disconnects else { return disconnect(follower, for: delay) }
        queue.add(.follower(.poll(connection)), at: now + delay)
    }

    private func scheduleAbsence(of follower: SimulatedFollower, after delay: Int64) {
        let uptime = Int64.random(in: 0...follower.maxUptime, using: &random)
        follower.nextAbsenceAt = now + delay + uptime
    }
}
