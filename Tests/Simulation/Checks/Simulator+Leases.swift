import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// Checks of the membership leases of a cache (rule M7).
extension Simulator {
    /// Excuses the loss of a member's records only if it has dropped them for a new lease, and
    /// requires a restart or a change of the topology as the reason for that.
    func checkLease(
        after event: LogEvent, on machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        let context = process.node.context
        if event.name == "membership-expired" {
            process.leaseEnd = (context.bootEpoch, context.epoch)
        }
        guard event.name == "membership-renewed", let topology = context.topology else { return }
        guard event.fields.first?.value == .flag(false) else {
            return count("lease that keeps the records")
        }
        checker.recordCrash(machine.index)
        guard let end = process.leaseEnd, end == (context.bootEpoch, context.epoch) else { return }
        count("lease that drops the records")
        let hasSameBoots = topology.council.allSatisfy { voter in
            self.machine(of: voter)?.process?.node.context.bootEpoch
                == topology.member(voter)?.bootEpoch
        }
        if hasSameBoots {
            violations.append("\(machine.name) drops its records, but no voter has restarted (M7)")
        }
    }
}
