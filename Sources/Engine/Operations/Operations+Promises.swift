import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// This node as one of the owners that operations ask for promises (C2).
extension Operations {
    /// The operation writes nothing: its promises end everywhere.
    mutating func endPromise(_ ballot: Version?, on key: Key, _ ground: inout Ground) {
        guard let ballot else { return }
        let partition = Partition(of: key)
        let message = PromiseOverMessage(ballot, on: key)
        for owner in ground.topology?.owners(of: partition) ?? [] where owner != ground.id {
            _ = ground.send(message, ground.nextID(), to: owner)
        }
        ground.releasePromise(ballot, on: key, partition)
    }

    /// Operations that seem to be given up leave promises behind. The owner that leads the key
    /// writes it once more as it is. What a program had decided is done first.
    mutating func endOldPromises(_ ground: inout Ground) {
        guard !ground.promises.isEmpty, ground.isSoleOwner || ground.time.isKnown else { return }
        let old = ground.promises.overdue(
            since: ground.now.instant - ground.timeouts.retry * 2, now: ground.now.instant)
        for program in old.programs { decide(program, &ground) }
        for key in old.keys where lines[key]?.round == nil {
            ground.metrics.promisesEnded += 1
            settle(key, asker: .none, &ground)
        }
    }
}
