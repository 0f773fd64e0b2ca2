import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// The check that eviction spares a key which is read all the time (rule E2).
extension Simulator {
    private static let unreadValueSize = 4 << 10

    /// Gives a node a request that no history records, and the time to complete it.
    func runUnchecked(_ request: Request, at machine: SimulatedMachine) {
        let id = RequestID(session: SimulatedOperator.session, number: 0)
        drive(machine.index) { $0.handle(.request(request, id, deadline: nil), at: $1) }
        run(until: now + Self.second / 100)
    }

    /// Overfills the memory of a healthy cluster with values that are never read, and reads one key
    /// after each write. That key may go only if little else can be evicted.
    func checkPopularKey(readAt level: GrepvineConsistency, through machine: SimulatedMachine) {
        let key: GrepvineKey = "{popular}"
        guard let limit = plan.evictingMemory, let topology = machine.process?.node.topology
        else { return }
        let owners = topology.owners(of: Partition(of: key)).compactMap(self.machine(of:))
        let value = (0..<Self.unreadValueSize).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        func isHeld(_ key: GrepvineKey) -> Bool {
            owners.allSatisfy { $0.process?.node.store.find(key)?.isTombstone == false }
        }
        func submit(_ request: Request) { runUnchecked(request, at: machine) }
        func write(_ key: GrepvineKey) {
            submit(.set(key, value: value, .bytes, .after(.seconds(3600)), .quorum))
        }
        write(key)
        for _ in 0..<20 { submit(.get(key, level, atLeast: nil)) }
        guard isHeld(key) else { return }
        let unread = (0..<limit / Self.unreadValueSize * 5 / 4).map {
            GrepvineKey("{popular}\($0)")
        }
        for next in unread where isHeld(key) {
            write(next)
            submit(.get(key, level, atLeast: nil))
        }
        let survivors = unread.count(where: isHeld)
        if isHeld(key) {
            if survivors < unread.count { count("popular key that outlasted others") }
        } else if survivors * Self.unreadValueSize >= limit / 4 {
            violations.append(
                "a key that was read all the time was evicted before \(survivors) unread keys (E2)")
        }
    }
}
